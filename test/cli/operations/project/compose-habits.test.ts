// Tests what users get who type commands out of habit from Docker Compose: the result that they expect, or an
// explanation.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { NodeMetrics } from "#core/model/world.ts";
import { until } from "#test/api/serving.ts";
import { template } from "#test/fakes/world-model.ts";
import { project } from "./deployed-project.ts";

describe("habits from Docker Compose", () => {
  const WEB = "services: { web: { image: web:v1, ports: ['127.0.0.1:8090:80', '81'] } }";

  test("the CLI accepts Docker Compose's names for commands and flags, and its command groups accept short names", async () => {
    const { davit, running, client, root } = await project();
    const lines = ["scale web=2", "service ps web db", "rollout history web", "job history report", "compose ps", "ls"];
    for (const line of [...lines, "config -q", "deploy --pull missing db", "compose -p shop up -d --pull=always db"])
      expect([line, await davit(line)]).toMatchObject([line, { code: 0 }]);
    expect(await running()).toMatchObject({ shop_web: 2 });
    expect((await davit("config --services")).stdout).toBe("web\ndb\nagent\nreport\n");
    expect((await davit("scale web=1", { cwd: root })).code).toBe(3);
    const [before] = await client("GET /v1/tasks", { service: "shop_db" });
    expect((await davit("deploy --force-recreate db")).code).toBe(0);
    expect(await client("GET /v1/tasks", { service: "shop_db" })).not.toMatchObject([{ id: before?.id }]);
  });

  test("`deploy`, `ps` and `service ls` show a service's published ports, and `ps` names the services that are stopped", async () => {
    const { davit } = await project(WEB);
    for (const line of ["ps", "service ls"]) expect((await davit(line)).stdout).toContain("127.0.0.1:8090→80 30000→81");
    expect((await davit("stop")).stderr).toMatch(/^ {2}✓ shop_web {2}stopped/m);
    expect((await davit("ps")).stderr).toContain("stopped: shop_web; davit start");
    expect((await davit("stack ls")).stdout).toContain("(1 stopped)");
    expect((await davit("deploy")).stderr).toContain("shop_web is published on every node: 127.0.0.1:8090→80");
  });

  test("`deploy` does not claim that a port with a host's address is published on every node", async () => {
    const { davit } = await project(WEB.replace("127.0.0.1", "192.0.2.1"));
    await davit("stop");
    expect((await davit("deploy")).stderr).toContain("on a node only if it has that address: 192.0.2.1:8090→80\n");
  });

  test("in a cluster with edge nodes, `deploy` does not claim that a port is published on all of them", async () => {
    const { davit, backend } = await project(WEB);
    backend.model.edgeNode("pi1", "shop");
    await davit("stop");
    expect((await davit("deploy")).stderr).toContain("on every node of the main site and of the sites where it runs:");
  });

  test("a lost edge node shows no usage, its task still counts as wanted, and `exec` names the node", async () => {
    const { davit, backend } = await project(WEB);
    const pi1 = backend.model.edgeNode("pi1", "shop");
    const constraints = [{ attribute: "node.edge", operator: "==", value: "true" }] as const;
    backend.model.deploy("till", { kind: "global" }, template({ placement: { ...template().placement, constraints } }));
    backend.model.run(20_000);
    backend.model.measured.set(pi1, { cpuFraction: 0.5, memoryUsedBytes: 1 } as NodeMetrics);
    await davit("node label pi1 a=a");
    expect((await davit("node ls")).stdout).toContain("50 %");
    backend.model.lose(pi1);
    // A change empties the API's cache.
    await davit("node label pi1 a=b");
    expect((await davit("node ls")).stdout).not.toContain("50 %");
    expect((await davit("service ls")).stdout).toMatch(/till +global +0\/1 /);
    expect((await davit("exec till true")).stderr).toContain("till runs only on nodes that are lost: pi1");
  });

  test("the progress output of `davit restart` reports only the new task as healthy, and repeats no line", async () => {
    const { davit } = await project("services: { db: { image: db:v1, volumes: [data:/data] } }\nvolumes: { data: {} }");
    const lines = (await davit("restart")).stderr.split("\n");
    expect(lines).toEqual([...new Set(lines)]);
    expect(lines.filter((line) => line.includes("healthy"))).toEqual([
      expect.stringMatching(/✓ shop_db {2}1 of 1 healthy on n\d /),
    ]);
  });

  test("`davit restart` restarts a dependency before the services that need it, whatever their names are", async () => {
    const needsDb = "{ image: web:v1, depends_on: { db: { condition: service_healthy } } }";
    const { davit } = await project(`services: { app: ${needsDb}, db: { image: db:v1 }, web: ${needsDb} }`);
    const { stdout, stderr } = await davit("restart");
    expect(stdout.match(/shop_\w+/g)).toEqual(["shop_db", "shop_app", "shop_web"]);
    expect(stderr.match(/✓ shop_\w+/g)?.[0]).toBe("✓ shop_db");
  });

  test("a service named in `davit deploy` is deployed even if its profile is inactive, and a later plain deploy leaves it alone", async () => {
    const { davit, running } = await project(
      "services: { web: { image: web:v1 }, db: { image: db:v1, profiles: [tools] } }",
    );
    await davit("deploy db");
    expect(await running()).toEqual({ shop_db: 1, shop_web: 1 });
    expect((await davit("deploy")).stderr).toContain("shop_db: left as deployed");
    expect(await running()).toEqual({ shop_db: 1, shop_web: 1 });
  });

  test("a different project with the same stack name asks before replacing the stack, and its `davit down -v` keeps the earlier project's volumes", async () => {
    const { davit, cwd, running, client } = await project();
    writeFileSync(
      join(cwd, "compose.yaml"),
      "services: { b: { image: b:v1, volumes: [own:/data] } }\nvolumes: { own: {} }",
    );
    expect(await davit("deploy", { answers: ["n"] })).toMatchObject({
      code: 4,
      stderr: expect.stringContaining("shop_db"),
    });
    expect(await running()).toMatchObject({ shop_db: 1 });
    expect(await davit("deploy --yes")).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("no service in common"),
    });
    expect((await davit("down -v --dry-run")).stdout).toContain("- volume shop_own");
    expect(await running()).toEqual({ shop_b: 1 });
    expect((await davit("down -v --detach")).stderr).toContain("these volumes stay: shop_data");
    expect(await client("GET /v1/volumes")).toMatchObject([{ name: "shop_data" }]);
  });

  test("`davit down -v` in another project with the same stack name and volume name removes nothing", async () => {
    const { davit, cwd, running } = await project();
    writeFileSync(
      join(cwd, "compose.yaml"),
      "services: { b: { image: b:v1, volumes: [data:/d] } }\nvolumes: { data: {} }",
    );
    expect((await davit("down -v -y --detach")).stderr).toContain("may belong to another project");
    expect(await running()).toMatchObject({ shop_db: 1 });
  });

  test.each([
    ["data:/d", "x-davit.copies: 2", "write it as a mapping: x-davit: { copies: … }"],
    ["./data:/d", "x-davit: { copies: 2 }", "shop_data asks for a second copy, but no service mounts it"],
    ["./data:/d", "x-davit: { backup: { repository: /b } }", "shop_data asks for backups, but no service mounts it"],
  ])("a deployment warns that the mount %s is not protected by %s", async (mount, setting, warning) => {
    const { davit, cwd } = await project();
    const file = `services: { db: { image: db:v1, volumes: [${mount}] } }\nvolumes: { data: { ${setting} } }`;
    writeFileSync(join(cwd, "compose.yaml"), file);
    expect((await davit("deploy --dry-run")).stderr).toContain(warning);
  });

  test("`davit down -v` keeps the template of per-replica volumes that the file no longer has", async () => {
    const { davit, cwd } = await project(
      "services: { db: { image: db:v1, volumes: [data:/d] } }\nvolumes: { data: { x-davit: { per_replica: true } } }",
    );
    writeFileSync(join(cwd, "compose.yaml"), "services: { db: { image: db:v1 } }");
    const { stdout, stderr } = await davit("down -v --detach");
    expect(stdout).not.toContain("- volume");
    expect(stderr).toContain("shop_data.1");
  });

  test("a cancelled run of a scheduled job does not fail the next deployment", async () => {
    const { davit, backend } = await project(
      "services: { report: { image: r:v1, x-davit: { schedule: '0 3 1 6 *' } } }",
    );
    await davit("job run shop_report --detach");
    backend.run(1_000);
    await davit("job cancel shop_report");
    expect(await davit("deploy")).toMatchObject({ code: 0, stderr: expect.stringContaining("cancelled") });
  });

  test("`davit down -v` keeps a volume that the Compose file marks as external, even before that file is deployed", async () => {
    const { davit, cwd, client } = await project();
    writeFileSync(
      join(cwd, "compose.yaml"),
      "services: { db: { image: db:v1, volumes: [data:/data] } }\nvolumes: { data: { external: true, name: shop_data } }",
    );
    expect((await davit("down -v --detach")).stderr).toContain("these volumes stay: shop_data");
    expect(await client("GET /v1/volumes")).toMatchObject([{ name: "shop_data" }]);
  });

  test("a service that has exited is shown as completed, and `start` runs it again", async () => {
    const { davit, client, backend, running } = await project("services: { db: { image: db:v1, restart: 'no' } }");
    backend.run(20_000);
    for (const { id } of backend.model.state.task.values())
      backend.model.status(id, { state: "complete", exhausted: true, exitCode: 0 });
    expect((await davit("deploy")).stderr).toMatch(/shop_db +completed +davit start shop_db runs it again/);
    expect(await client("GET /v1/stacks")).toMatchObject([{ state: "healthy", completed: 1 }]);
    expect(await davit("start db")).toMatchObject({ code: 0, stdout: "starting shop_db\n" });
    expect(await running()).toEqual({ shop_db: 1 });
  });

  test("the CLI stops waiting for a first deployment as soon as a task fails and will never be restarted", async () => {
    const { davit, backend, client, cwd } = await project(WEB);
    writeFileSync(join(cwd, "compose.yaml"), "services: { once: { image: once:v1, restart: 'no' } }");
    backend.model.broken.add("once:v1");
    await davit("deploy -d once");
    backend.run(1_000);
    for (const { id } of await client("GET /v1/tasks", { service: "shop_once" }))
      backend.model.status(asId(id), { state: "failed", exhausted: true, exitCode: 1 });
    expect(await davit("deploy once")).toMatchObject({ code: 6, stderr: expect.stringContaining("is not restarted") });
  });

  test("`davit restart` warns that it does not apply changes made to the Compose file", async () => {
    const { davit, cwd } = await project(WEB);
    writeFileSync(join(cwd, "a.conf"), "one");
    writeFileSync(join(cwd, "compose.yaml"), "services: { web: { image: web:v1, volumes: ['./a.conf:/a.conf:ro'] } }");
    await davit("deploy");
    expect((await davit("restart")).stderr).not.toContain("warning");
    writeFileSync(join(cwd, "a.conf"), "two");
    expect((await davit("restart")).stderr).toContain("shop_web keeps the old content");
  });

  test("when deploying several services fails, the CLI suggests `stack rollback`, which never returns to a failed version", async () => {
    const { davit, backend, versions } = await project(
      "services: { web: { image: 'web:${WEB:-v1}', deploy: { update_config: { failure_action: pause } } }, db: { image: 'db:${DB:-v1}' } }",
    );
    backend.run(20_000);
    backend.model.broken.add("web:bad");
    expect(await davit("deploy", { env: { WEB: "bad", DB: "v2" } })).toMatchObject({
      code: 6,
      stderr: expect.stringContaining("or run davit stack rollback shop"),
    });
    await davit("deploy", { env: { WEB: "v3", DB: "v2" } });
    expect((await davit("rollout history web")).stdout).toContain("its update failed");
    expect((await davit("stack rollback --yes")).code).toBe(0);
    expect(await versions()).toEqual({ shop_web: 1, shop_db: 1 });
  });

  test("after two failed deployments, `service rollback` returns to the version that worked", async () => {
    const { davit, backend } = await project("services: { web: { image: 'web:${WEB:-v1}' } }");
    backend.run(20_000);
    for (const tag of ["bad", "worse"]) {
      backend.model.broken.add(`web:${tag}`);
      await davit("deploy", { env: { WEB: tag } });
    }
    expect(await davit("service rollback web")).toMatchObject({ code: 0, stdout: "shop_web returns to version 1\n" });
  });

  test("`logs -f --tail` limits the earlier lines of existing tasks, but shows all lines of tasks that start later", async () => {
    const { davit, backend, client } = await project(WEB);
    const tails: unknown[] = [];
    backend.logsOf = (_id, query) => (tails.push(query.get("tail")), { lines: [] });
    const abort = new AbortController();
    const reading = Array.fromAsync(client.logs({ stack: "shop", follow: true, tail: 0 }, abort.signal)).catch(
      () => [],
    );
    await until(() => tails.length === 1);
    await davit("restart");
    abort.abort();
    await reading;
    // The first request follows the running task's log from its end.
    expect(tails).toEqual(["10000", null]);
  });
});

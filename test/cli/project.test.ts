// Tests the commands that work as in Docker Compose, in a project's folder and with short service names.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { wakeServices } from "../../src/core/commands/idle-scaling.ts";
import { readUpOptions } from "../../src/coordinator/options.ts";
import { asId } from "../../src/core/model/ids.ts";
import type { NodeMetrics } from "../../src/core/model/world.ts";
import { serve, until } from "../api/serving.ts";
import { template } from "../fakes/world-model.ts";
import { Harness, type HarnessOptions } from "./harness.ts";

const COMPOSE = `
services:
  web:
    image: web:\${WEB:-v1}
    deploy: { replicas: 3 }
    depends_on: { db: { condition: service_started, restart: true } }
    ports: ["8080:80"]
    x-davit: { ingress: [{ host: shop.example.com }] }
  db:
    image: db:\${DB:-v1}
    volumes: [data:/data]
  agent:
    image: agent:v1
    deploy: { mode: global }
  report:
    image: report:v1
    x-davit: { schedule: "* * * * *" }
volumes: { data: {} }
`;

async function project(compose = COMPOSE) {
  const serving = await serve();
  const { backend, client } = serving;
  backend.model.node("n1");
  backend.model.node("n2");
  const root = mkdtempSync(join(tmpdir(), "davit-project-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const cwd = join(root, "shop");
  mkdirSync(join(cwd, "src"), { recursive: true });
  writeFileSync(join(cwd, "compose.yaml"), compose);
  /** Runs a command line while the cluster works. */
  const davit = async (line: string, options: HarnessOptions = {}) => {
    const cli = new Harness({ client, cwd, ...options });
    let code: number | undefined;
    void cli.run(...line.split(" ")).then((result) => (code = result));
    await until(() => (backend.run(500), code !== undefined), Infinity);
    return { code, stdout: cli.stdout, stderr: cli.stderr, asked: cli.asked };
  };
  const running = async (): Promise<Record<string, number>> =>
    Object.fromEntries((await client("GET /v1/services")).map(({ name, running: count }) => [name, count]));
  const versions = async (): Promise<Record<string, number>> =>
    Object.fromEntries((await client("GET /v1/services")).map(({ name, version }) => [name, version]));
  expect(await davit("deploy")).toMatchObject({ code: 0 });
  return { ...serving, root, cwd, davit, running, versions };
}

describe("finding the stack", () => {
  test("the CLI determines the stack from the current folder, a parent folder, a flag or an environment variable", async () => {
    const { davit, root, cwd } = await project();
    const cases: [string, HarnessOptions][] = [
      ["ps web", {}],
      ["ps web", { cwd: join(cwd, "src") }],
      ["ps -p shop web", { cwd: root }],
      ["-p shop ps web", { cwd: root }],
      ["-f shop/compose.yaml ps web", { cwd: root }],
      ["--project-directory=shop ps web", { cwd: root }],
      ["ps web", { cwd: root, env: { COMPOSE_PROJECT_NAME: "shop" } }],
      ["ps web", { cwd: root, env: { COMPOSE_FILE: "shop/compose.yaml" } }],
      ["ps shop_web", { cwd: root }],
    ];
    for (const [line, options] of cases)
      expect([line, (await davit(line, options)).stdout.match(/shop_\w+/g)]).toEqual([line, Array(3).fill("shop_web")]);
    expect((await davit("deploy --dry-run", { cwd: join(cwd, "src") })).stdout).toContain("shop: nothing to change");
  });

  test("`davit ps` lists the whole cluster when given no arguments, and a single stack when given that stack's name", async () => {
    const { davit } = await project("services: { web: { image: web:v1 } }");
    await davit("--project-name blog deploy");
    expect((await davit("ps")).stdout.match(/\w+_web/g)).toEqual(["blog_web", "shop_web"]);
    expect((await davit("ps blog")).stdout.match(/\w+_web/g)).toEqual(["blog_web"]);
  });

  test("a command that is given an unknown name changes nothing and lists the names that exist", async () => {
    const { davit, root, running } = await project();
    expect(await davit("stop db wbe")).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("its services are agent, db"),
    });
    expect(await davit("stop", { cwd: root })).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("--project-name"),
    });
    expect((await davit("stop -p blog shop_web")).stderr).toContain("stack blog is not deployed");
    expect(await running()).toMatchObject({ shop_db: 1, shop_web: 3 });
  });

  test("an error in the Compose file blocks commands on its stack only if the stack's name cannot be determined", async () => {
    const { davit, cwd } = await project();
    writeFileSync(join(cwd, "compose.yaml"), "services: { web: { imgae: '${MISSING:?}' } }");
    expect((await davit("ps web")).code).toBe(0);
    writeFileSync(join(cwd, "compose.yaml"), "name: ${MISSING:?}\nservices: {}");
    expect(await davit("down")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("cannot read the stack's name"),
    });
  });

  test("flags that only Docker Compose has are refused by name, with an alternative", async () => {
    const { davit } = await project();
    expect((await davit("stop -t 5")).stderr).toContain(
      "davit stop does not support -t\n  hint: set stop_grace_period",
    );
    expect((await davit("stats --no-stream")).stderr).toContain("hint: use --once");
    expect((await davit("deploy --scale=web=2")).stderr).toContain("does not support --scale");
    expect(() => readUpOptions(["-d", "--build"], {})).toThrow(
      expect.objectContaining({ hint: "to start a Compose file, run davit deploy -d --build" }),
    );
  });
});

describe("davit stop and start", () => {
  test("`davit start` restores, in dependency order, the replicas, global tasks and schedules that `davit stop` ended", async () => {
    const { davit, running, backend, client } = await project();
    await davit("service scale shop_web=4");
    const stopped = await davit("stop");
    expect(stopped).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^stopping shop_web\n.*stopping shop_db/s),
    });
    const runs = (await client("GET /v1/jobs/{ref}", { ref: "shop_report" })).runs.length;
    backend.run(180_000);
    expect(await running()).toEqual({ shop_agent: 0, shop_db: 0, shop_report: 0, shop_web: 0 });
    expect((await client("GET /v1/jobs/{ref}", { ref: "shop_report" })).runs).toHaveLength(runs);
    expect((await client("GET /v1/services")).filter(({ problem }) => problem !== undefined)).toEqual([]);
    expect((await davit("job run shop_report")).stderr).toContain("it is stopped");
    expect((await davit("ps -a web")).stdout.match(/shop_web/g)).toHaveLength(4);
    expect(await davit("start")).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/shop_db.*starting shop_web\n$/s),
    });
    expect(await running()).toMatchObject({ shop_agent: 2, shop_db: 1, shop_web: 4 });
    backend.run(61_000);
    expect((await client("GET /v1/jobs/{ref}", { ref: "shop_report" })).runs.length).toBeGreaterThan(runs);
  });

  test("a connection does not wake a scaled-to-zero service that the user has stopped", async () => {
    const { davit, backend, running } = await project(
      "services: { web: { image: web:v1, expose: [80], x-davit: { scale: { min: 0, idle: 1m } } } }",
    );
    const { state } = backend.model;
    for (const service of state.service.values()) state.service.set(service.id, { ...service, idleReplicas: 0 });
    await davit("stop web");
    expect(
      wakeServices(
        state,
        [...state.service.values()].map(({ id }) => id),
        "n1",
      ).changes,
    ).toEqual([]);
    await davit("start web");
    expect(await running()).toEqual({ shop_web: 1 });
  });

  test.each(["deploy", "restart web", "service scale shop_web=3"])(
    "a stopped service is started again by %s",
    async (line) => {
      const { davit, running } = await project();
      await davit("stop web");
      expect((await davit(line)).code).toBe(0);
      expect(await running()).toMatchObject({ shop_web: 3 });
    },
  );

  test("a suspended job stays suspended after `stop` and `start`", async () => {
    const { davit } = await project();
    for (const line of ["job suspend shop_report", "stop report", "start report"]) await davit(line);
    expect((await davit("job ls")).stdout).toContain("suspended");
  });

  test("`restart` replaces the tasks of all services, and runs no job", async () => {
    const { davit, client } = await project();
    const before = (await client("GET /v1/tasks", { service: "shop_db" }))[0]?.id;
    expect(await davit("restart")).toMatchObject({ code: 0, stderr: expect.stringContaining("shop_report is a job") });
    expect((await client("GET /v1/tasks", { service: "shop_db" }))[0]?.id).not.toBe(before);
    expect((await davit("restart web report")).code).toBe(4);
  });
});

describe("davit down", () => {
  test("`davit down -v` keeps a volume that the file no longer has, although a mounted folder has the same name", async () => {
    const app = "services:\n  app: { image: app:v1, volumes: [./data:/data] }\n";
    const { davit, cwd } = await project(
      `${app}  cache: { image: db:v1, volumes: [data:/data] }\nvolumes: { data: {} }\n`,
    );
    writeFileSync(join(cwd, "compose.yaml"), app);
    const { stdout, stderr } = await davit("down -v --detach");
    expect(stdout).toContain("- volume shop_data-");
    expect(stderr).toContain("these volumes stay: shop_data");
  });

  test("on a terminal, `davit down` asks for confirmation and names the data that it will delete", async () => {
    const { davit, running } = await project();
    expect(await davit("down -v", { answers: ["n"] })).toMatchObject({
      code: 1,
      asked: ["Remove stack shop (4 services), and delete the data of shop_data? [y/N] "],
    });
    expect(await davit("down agent", { answers: ["y"] })).toMatchObject({
      code: 0,
      asked: ["Remove shop_agent? [y/N] "],
    });
    expect(Object.keys(await running())).toEqual(["shop_db", "shop_report", "shop_web"]);
  });

  test("in a script, `davit down` does not ask for confirmation, and keeps the volumes unless -v is given", async () => {
    const { davit, client } = await project();
    expect((await davit("down --remove-orphans")).code).toBe(0);
    expect(await client("GET /v1/services")).toEqual([]);
    expect(await client("GET /v1/volumes")).toHaveLength(1);
    expect((await davit("down -v --detach")).stdout).toContain("- volume shop_data");
  });
});

describe("davit deploy SERVICE", () => {
  test("deploying only named services does not change, remove, start or restart any other service", async () => {
    const { davit, client, cwd } = await project();
    await davit("stop agent");
    const others = async () =>
      (await client("GET /v1/services")).filter(({ name }) => name !== "shop_db").map(({ index }) => index);
    const before = await others();
    writeFileSync(join(cwd, "compose.yaml"), COMPOSE.replace(/ {2}report:.*(?=volumes)/s, ""));
    const result = await davit("deploy --no-deps db", { env: { WEB: "v2", DB: "v2" } });
    expect(result).toMatchObject({ code: 0, stdout: expect.stringContaining("shop: 1 change\n") });
    expect(await others()).toEqual(before);
  });

  test("deploying a named service includes the services that must complete before it, unless --no-deps is given", async () => {
    const { davit, cwd } = await project();
    const services = `
      api: { image: api:v1, depends_on: { seed: { condition: service_completed_successfully } } }
      seed: { image: api:v1, depends_on: { migrate: { condition: service_completed_successfully } } }
      migrate: { image: api:v1, depends_on: [cache] }
      cache: { image: cache:v1 }`;
    writeFileSync(join(cwd, "compose.yaml"), `services:${services}`);
    const planned = async (line: string) => (await davit(line)).stdout.match(/(?<=service shop_)\w+/g)?.sort();
    expect(await planned("deploy --dry-run api")).toEqual(["api", "migrate", "seed"]);
    expect(await planned("deploy --dry-run --no-deps api")).toEqual(["api"]);
  });

  test("deploying only named services warns about a missing dependency, and refuses an unknown service or a port that another service uses", async () => {
    const { davit, cwd } = await project();
    await davit("down db");
    const result = await davit("deploy -d web");
    expect(result).toMatchObject({
      code: 0,
      stderr:
        "warning: shop_web depends on shop_db, which is not deployed; to deploy both, run 'davit deploy' without service names\n",
    });
    expect((await davit("deploy wep")).stderr).toContain("no service 'wep'; did you mean web?");
    writeFileSync(join(cwd, "compose.yaml"), "services: { api: { image: api:v1, ports: ['8080:80'] } }");
    expect(await davit("deploy api")).toMatchObject({ code: 4, stderr: expect.stringContaining("shop_web") });
  });
});

describe("davit stack rollback", () => {
  test("`stack rollback` reverts only the services of the last deployment, and a second rollback says that they are already rolled back", async () => {
    const { davit, versions } = await project();
    expect((await davit("stack rollback")).code).toBe(4);
    await davit("service update --image agent:v2 shop_agent");
    await davit("deploy web db", { env: { WEB: "v2", DB: "v2" } });
    expect((await davit("stack rollback --dry-run shop")).stdout).toContain("version 2 → 1, image db:v2 → db:v1");
    expect(await versions()).toMatchObject({ shop_db: 2 });
    expect((await davit("stack rollback")).code).toBe(0);
    expect(await versions()).toEqual({ shop_agent: 2, shop_db: 1, shop_report: 1, shop_web: 1 });
    expect((await davit("stack rollback")).stderr).toContain("already rolled back");
  });

  test("`rollout history` marks the version that runs, not one that could not start", async () => {
    const { davit, cwd } = await project("services: { web: { image: web:v1 } }");
    const deploy = "{ update_config: { order: start-first }, placement: { constraints: [node.labels.zone==none] } }";
    writeFileSync(join(cwd, "compose.yaml"), `services: { web: { image: web:v2, deploy: ${deploy} } }`);
    await davit("deploy");
    expect((await davit("rollout history shop_web")).stdout).toMatch(/\n {2}2 .*\n\* 1 /);
  });
});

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

  test("a service named in `davit deploy` is deployed even if its profile is inactive, and a later plain deploy says why it removes the service", async () => {
    const { davit, running } = await project(
      "services: { web: { image: web:v1 }, db: { image: db:v1, profiles: [tools] } }",
    );
    await davit("deploy db");
    expect(await running()).toEqual({ shop_db: 1, shop_web: 1 });
    expect((await davit("deploy")).stderr).toContain(
      "removes shop_db, because its profile is not active; --profile tools",
    );
  });

  test("a different project with the same stack name asks before replacing the stack, and its `davit down -v` keeps the earlier project's volumes", async () => {
    const { davit, cwd, running, client } = await project();
    writeFileSync(
      join(cwd, "compose.yaml"),
      "services: { b: { image: b:v1, volumes: [own:/data] } }\nvolumes: { own: {} }",
    );
    expect(await davit("deploy", { answers: ["n"] })).toMatchObject({
      code: 1,
      asked: [expect.stringContaining("shop_db")],
    });
    expect(await running()).toMatchObject({ shop_db: 1 });
    expect(await davit("deploy")).toMatchObject({ code: 0, stderr: expect.stringContaining("no service in common") });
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
    expect(await davit("stack rollback")).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("version 2 of shop_web is skipped"),
    });
    expect(await versions()).toMatchObject({ shop_web: 1 });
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
    await until(() => tails.length === 2);
    await davit("restart");
    abort.abort();
    await reading;
    // The first two requests find the end of the running task's log, and follow it from there.
    expect(tails).toEqual(["1", "10000", null]);
  });
});

test("`job cancel` ends the active run and stops its task", async () => {
  const { davit, running } = await project(
    "services: { seed: { image: seed:v1, x-davit: { schedule: '0 0 1 1 *' } } }",
  );
  expect((await davit("job cancel shop_seed")).stderr).toContain("it has no active run");
  await davit("job run --detach shop_seed");
  expect((await davit("job cancel --run 7 shop_seed")).stderr).toContain("run 7 is not active");
  expect(await davit("job cancel shop_seed")).toMatchObject({ code: 0, stdout: "cancelling run 1 of shop_seed\n" });
  expect((await davit("job history shop_seed")).stdout).toMatch(/1 +cancelled .* by request/);
  expect(await running()).toEqual({ shop_seed: 0 });
});

test("a cancelled `job run` suggests starting a new run, and rolling back a job warns about services that wait for the job", async () => {
  const { davit, client, backend, cwd } = await project(
    "services: { seed: { image: 'seed:${TAG:-v1}', x-davit: { schedule: '0 0 1 1 *' } } }",
  );
  const cli = new Harness({ client, cwd });
  const waiting = cli.run("job", "run", "seed");
  await until(() => cli.hasProgress, 30_000);
  backend.run(100);
  expect((await davit("job cancel seed")).stderr).toContain("shop_seed: cancelled");
  expect([await waiting, cli.stderr]).toEqual([6, expect.stringContaining("hint: davit job run shop_seed starts")]);
  await davit("deploy -d", { env: { TAG: "v2" } });
  expect((await davit("service rollback --detach seed")).stderr).toContain(
    "davit stack rollback shop rolls them back too",
  );
});

test("`davit logs` merges the lines of all services in time order, even after the services were stopped", async () => {
  const { davit, backend, client } = await project("services: { a: { image: a:v1 }, b: { image: b:v1 } }");
  const line = (second: number) =>
    ({ stream: "stdout", at: `2026-01-01T00:00:0${second}Z`, text: `line ${second}`, attempt: 1 }) as const;
  const [first] = await client("GET /v1/tasks");
  backend.logsOf = (id) => ({ lines: id === first?.id ? [line(1), line(3)] : [line(2)] });
  await davit("stop");
  expect((await davit("logs --tail all")).stdout).toMatch(
    /^shop_a.1@n\d \| line 1\nshop_b.1@n\d \| line 2\nshop_a.1@n\d \| line 3\n$/,
  );
  expect((await davit("logs -n5 --no-log-prefix --no-color b")).stdout).toBe("line 2\n");
  expect((await davit("service logs shop_b -n5 --no-log-prefix --no-color --all")).stdout).toBe("line 2\n");
});

test("an ingress route without a port uses the service's only port", async () => {
  const { client } = await project();
  expect((await client("GET /v1/services/{ref}", { ref: "shop_web" })).spec.ingress).toMatchObject([{ port: 80 }]);
});

test("the Compose-style commands require a token that may change the stack, and appear in the audit log", async () => {
  const { davit, clientOf, backend } = await project();
  await davit("deploy", { env: { WEB: "v2" } });
  const lines = ["stop -d web", "start -d web", "stack rollback -d", "job cancel shop_report", "deploy -d web", "down"];
  for (const client of [await clientOf("viewer"), await clientOf("deployer", "blog")])
    for (const line of lines)
      expect([line, (await davit(line, { client })).stderr]).toEqual([
        line,
        expect.stringContaining("permission denied"),
      ]);
  const client = await clientOf("deployer", "shop");
  for (const line of lines.slice(0, 3)) expect((await davit(line, { client })).code).toBe(0);
  const actions = backend.entries.filter(({ actor }) => actor === "deployer 3").map(({ action }) => action);
  expect(actions).toEqual(["service.stop", "service.start", "stack.rollback"]);
});

test("on a terminal, `davit logs` keeps a line's colours but no other escape sequence, and a pipe gets the line unchanged", async () => {
  const { davit, backend } = await project("services: { a: { image: a:v1 } }");
  const text = "\u001b]0;title\u0007\u001b[2J\u009b2J\r\u001b[1;38;5;9mred\u001b[0m";
  backend.logsOf = () => ({ lines: [{ stream: "stdout", at: "2026-01-01T00:00:00Z", text, attempt: 1 }] });
  const shown = await davit("logs --no-log-prefix", { isTerminal: true });
  expect(shown.stdout).toBe("\u001b[1;38;5;9mred\u001b[0m\n");
  expect((await davit("logs --no-log-prefix")).stdout).toBe(`${text}\n`);
});

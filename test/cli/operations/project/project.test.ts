// Tests the commands that act on the stack of a project's folder, with short service names.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { readUpOptions } from "#coordinator/base/options.ts";
import { wakeServices } from "#core/commands/services/idle-scaling.ts";
import { until } from "#test/api/serving.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";
import { COMPOSE, project } from "./deployed-project.ts";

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
      expect.objectContaining({ hint: "to start a Compose file, run `davit deploy -d --build`" }),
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
      code: 4,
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
        "warning: shop_web depends on shop_db, which is not deployed; to deploy both, run davit deploy without service names\n",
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

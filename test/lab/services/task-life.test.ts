// Tests on Docker 20.10 (n1) and 28 (n2) that starts, health checks and updates harm neither data nor migrations.

import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { fetchPage, LabStack, type ServiceText } from "../harness/stack.ts";

type Services = Readonly<Record<string, ServiceText>>;

const WAIT_MS = 120_000;
const lab = testLab();
const WEB = { image: `${lab.registry}/web:v1`, stop_grace_period: "1s" };
const POSTGRES = `${lab.registry}/apps:postgres-1`;
const AFTER_MIGRATION = { ...WEB, depends_on: { migrate: { condition: "service_completed_successfully" } } };
const AFTER_DB = { depends_on: { db: { condition: "service_healthy" } } };
const WITH_DATA = { ...WEB, volumes: ["data:/data"] };
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready", "docker28"] });
  await pushImages(lab, POSTGRES);
});
afterAll(() => cluster.down());

const davit = (...argv: readonly string[]): Promise<string> => cluster.coordinator.must(argv);
const status = async (): Promise<string> => (await cluster.coordinator.cli(["status"])).stdout;
const exec = async (service: string, script: string): Promise<string> =>
  (await davit("service", "exec", service, "--", "sh", "-c", script)).trim();
const on = (node: string): ServiceText => ({ deploy: { placement: { constraints: [`node.hostname == ${node}`] } } });

test.concurrent("an update may need over a minute to listen, and fails at its deadline if it never does", async () => {
  const stack = new LabStack(cluster, "slow");
  const web = (delay: string, deadline = "10m"): Services => ({
    web: {
      ...WEB,
      ports: ["8300:8080"],
      environment: { WEB_START_DELAY: delay },
      "x-davit": { update: { progress_deadline: deadline } },
    },
  });
  await stack.mustDeploy(web("0"));
  await stack.mustDeploy(web("70"));
  const { exitCode, stderr } = await stack.deploy(web("9999", "20s"));
  expect([exitCode, stderr]).toEqual([6, expect.stringContaining("no progress for 20 s")]);
});

test.concurrent("a server always waits for the port of its image, a worker only once, and a migration never", async () => {
  const stack = new LabStack(cluster, "queue");
  for (const VERSION of ["1", "2"]) {
    const environment = { VERSION, API: "http://api:8080" };
    const running = (...command: readonly string[]): ServiceText => ({ ...WEB, command, environment });
    await stack.mustDeploy({
      migrate: running("sleep", "2"),
      worker: { ...running("sleep", "1000"), depends_on: { migrate: { condition: "service_completed_successfully" } } },
      api: running("sh", "-c", "sleep 5; exec httpd -f -p 8080 -h /www"),
    });
  }
  const events = (await davit("events", "--since", "1h", "--json")).split("\n");
  const waits = events.flatMap((line) => /"queue_(\w+)\.1 on [^"]*waits until it listens/.exec(line)?.[1] ?? []);
  expect(waits.toSorted()).toEqual(["api", "api", "worker"]);
});

test.concurrent("a replica keeps its host name over an exit, a stop, an update, a move and a removal", async () => {
  const stack = new LabStack(cluster, "named");
  const db = {
    ...WITH_DATA,
    command: ["sh", "-c", "touch /data/$$(hostname); exec /bin/serve"],
    deploy: { update_config: { monitor: "10m" } },
  };
  await stack.mustDeploy({ db }, ["data"]);
  await davit("service", "restart", "named_db");
  const [task = expect.fail()] = await stack.tasks("db");
  await lab.on(task.node ?? "", `docker kill ${task.containerId}`);
  await waitUntil("status sees the recovery", WAIT_MS, async () => (await status()).includes("healthy again"));
  await davit("stop", "-p", "named");
  await davit("start", "-p", "named");
  await stack.mustDeploy({ db: { ...db, image: stack.image("v2") } }, ["data"]);
  await davit("volume", "move", "named_data", task.node === "n1" ? "n2" : "n1");
  await davit("stack", "rm", "named");
  await stack.mustDeploy({ db }, ["data"]);
  expect(await exec("named_db", "ls /data")).toBe("named-db-1");
});

test.concurrent("a sidecar's data and an image's VOLUME keep the host name, and Docker's socket keeps the ID", async () => {
  const stack = new LabStack(cluster, "kinds");
  await stack.mustDeploy(
    {
      main: WEB,
      side: { ...WITH_DATA, network_mode: "service:main", environment: { WEB_PORT: "81" } },
      db: { image: POSTGRES },
      tool: { ...WEB, ...on("n1"), volumes: ["/srv/tool:/data", "/var/run/docker.sock:/var/run/docker.sock"] },
    },
    ["data"],
  );
  expect([await exec("kinds_side", "hostname"), await exec("kinds_db", "hostname")]).toEqual([
    "kinds-main-1",
    "kinds-db-1",
  ]);
  expect(await lab.on("n1", `docker inspect -f '{{.Name}}' ${await exec("kinds_tool", "hostname")}`)).toContain(
    "kinds_tool",
  );
});

test.concurrent("a task with data outlasts its failing first checks, but its update fails at the deadline", async () => {
  const stack = new LabStack(cluster, "import");
  const db = {
    ...WITH_DATA,
    healthcheck: { test: "test -e /tmp/done", interval: "1s", retries: 1 },
    "x-davit": { update: { progress_deadline: "30s" } },
  };
  let output = "";
  const deployment = stack.deploy({ db }, [], ["data"], (text) => (output += text));
  await waitUntil("status says what it waits for", WAIT_MS, async () =>
    /import_db\.1: health check fails.*not restarted because it has data/.test(await status()),
  );
  await waitUntil("the deployment says why it is late", WAIT_MS, () => output.includes("because it has data"));
  await exec("import_db", "touch /tmp/done");
  const { exitCode, stderr } = await deployment;
  expect([exitCode, stderr]).toEqual([0, expect.stringContaining("not restarted because it has data")]);
  expect(await stack.tasks("db")).toMatchObject([{ attempt: 1 }]);
  expect((await stack.deploy({ db: { ...db, image: stack.image("v2") } }, [], ["data"])).exitCode).toBe(6);
});

test.concurrent.each([
  ["n1", ["CMD", "no-such-program"]],
  ["n2", ["CMD", "no-such-program"]],
  ["n1", ["CMD-SHELL", "no-such-program"]],
])("on %s, a first deployment with data fails if the image lacks the program of %j", async (node, check) => {
  const stack = new LabStack(cluster, `typo${node}${check.join().length}`);
  const db = { ...WITH_DATA, ...on(node), healthcheck: { test: check, interval: "1s", retries: 1 } };
  const { exitCode, stderr } = await stack.deploy({ db, web: { ...WEB, ...AFTER_DB } }, [], ["data"]);
  expect([exitCode, stderr]).toEqual([6, expect.stringContaining("names a program that the image lacks")]);
  expect(await stack.tasks("db")).toMatchObject([{ attempt: 1, state: "running" }]);
});

for (const [index, node] of ["n1", "n2"].entries())
  test.concurrent(`on ${node}, checks miss a temporary server, and an image's check delays no traffic`, async () => {
    const stack = new LabStack(cluster, `checks${node}`);
    const seed = "echo 'select pg_sleep(5)' >/docker-entrypoint-initdb.d/seed.sql; exec start-postgres postgres";
    await stack.mustDeploy({
      db: {
        image: POSTGRES,
        ...on(node),
        command: ["sh", "-c", seed],
        healthcheck: { test: "pg_isready -U app", interval: "1m" },
      },
      migrate: { image: POSTGRES, ...AFTER_DB, restart: "no", command: "psql -h db -U app -c 'select 1'" },
      web: { ...AFTER_MIGRATION, ...on(node), image: stack.image("checked"), ports: [`${8_310 + index}:8080`] },
    });
    expect(await fetchPage(cluster, node, 8_310 + index)).toContain("version=checked");
  });

function release(script: string, more: ServiceText = {}): Services {
  return {
    migrate: { ...WITH_DATA, command: ["sh", "-c", script], ...more },
    web: { ...AFTER_MIGRATION, ...WITH_DATA },
  };
}

test.concurrent("a second deployment lets a running migration finish", async () => {
  const stack = new LabStack(cluster, "twice");
  const numbered = (n: number): Services => release(`until test -e /data/go; do sleep 1; done; echo ${n} >>/data/log`);
  await stack.deploy(numbered(1), ["--detach"], ["data"]);
  await stack.untilHealthy("migrate", 1);
  let output = "";
  const second = stack.deploy(numbered(2), [], ["data"], (text) => (output += text));
  await waitUntil("the update waits", WAIT_MS, async () =>
    (await davit("rollout", "ls", "--json")).includes("earlier run"),
  );
  await waitUntil("the deployment says why it is late", WAIT_MS, () => output.includes("earlier run"));
  const [task = expect.fail()] = await stack.tasks("migrate");
  await lab.on(task.node ?? "", `docker exec -d ${task.containerId} touch /data/go`);
  const { exitCode, stderr } = await second;
  expect([exitCode, stderr]).toEqual([0, expect.stringContaining("earlier run")]);
  expect(await exec("twice_web", "cat /data/log")).toBe("1\n2");
});

test.concurrent("a migration is repeated as its restart policy asks, and not after its deployment has failed", async () => {
  const stack = new LabStack(cluster, "again");
  const flaky = (file: string): Services =>
    release(`echo x >>${file}; test $$(grep -c x ${file}) -gt 3`, { restart: "on-failure" });
  await stack.mustDeploy(flaky("/data/first"), ["data"]);
  const { exitCode, stderr } = await stack.deploy(
    release("echo ran >>/data/log; echo no such table; exit 1"),
    [],
    ["data"],
  );
  expect([exitCode, stderr]).toEqual([6, expect.stringContaining("no such table")]);
  await stack.untilReason("migrate", /it gets no further attempt/);
  await stack.mustDeploy(flaky("/data/update"), ["data"]);
  expect(await exec("again_web", "cat /data/log")).toBe("ran");
});

test.concurrent("an update does not wait for an unchanged dependency that is unhealthy", async () => {
  const stack = new LabStack(cluster, "sick");
  const db = {
    ...WITH_DATA,
    healthcheck: { test: "test ! -e /data/sick", interval: "2s" },
    deploy: { update_config: { monitor: "0s" } },
  };
  await stack.mustDeploy({ db, web: { ...WEB, ...AFTER_DB } }, ["data"]);
  await exec("sick_db", "touch /data/sick");
  await stack.untilReason("db", /may be recovering its data/);
  const { exitCode, stderr } = await stack.deploy(
    { db, web: { ...WEB, ...AFTER_DB, image: stack.image("v2") } },
    ["web"],
    ["data"],
  );
  expect(exitCode, stderr).toBe(0);
});

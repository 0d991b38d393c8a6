// Tests how GET /v1/status, the watch stream and `davit status` show the cluster's problems.

import { expect, onTestFinished, test } from "vitest";
import { createColorizer } from "#cli/render/color.ts";
import { renderControllers } from "#cli/render/status.ts";
import { readEvents, type ServerEvent } from "#client/sse.ts";
import { createTransport } from "#client/transport.ts";
import type { WatchState } from "#contract/cluster/watch.ts";
import { getStatus } from "#contract/monitoring/status.ts";
import { Harness } from "#test/cli/harness.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { populateCluster } from "../populate-cluster.ts";
import { collect, deploy, serve, type Serving, until } from "../serving.ts";

/** Serves a cluster in which n2 is lost, shop_web crashes, and no node has the label that blog_db needs. */
async function serveWithProblems(): Promise<Serving & { readonly clock: FakeClock }> {
  const clock = new FakeClock();
  const serving = await serve({ clock });
  const { backend, client } = serving;
  backend.model.node("n1");
  backend.model.lose(backend.model.node("n2"));
  backend.model.broken.add("web:v1");
  const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
  const placement = { constraints, spreadOver: [], maxPerNode: 0, platforms: [] };
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
  await deploy(
    client,
    stackOf("blog", [serviceOf("blog", "db", { replicas: 1, image: "db:1", template: { placement } })]),
  );
  backend.run(1_000);
  return { ...serving, clock };
}

async function watchProblems({ url }: Serving, token: string): Promise<() => WatchState["problems"][]> {
  const abort = new AbortController();
  onTestFinished(() => abort.abort());
  const transport = createTransport({ kind: "url", url, token }, {});
  const message = await transport.stream({ method: "GET", path: "/v1/watch", signal: abort.signal });
  const { got } = collect<ServerEvent>(readEvents(message, abort.signal));
  await until(() => got.length > 0);
  return () => got.filter(({ event }) => event === "state").map(({ data }) => (data as WatchState).problems);
}

test("the cluster status lists node problems before service problems, and gives the cause of a service problem in a separate field", async () => {
  const { client } = await serveWithProblems();
  const status = await client("GET /v1/status");
  expect(getStatus.answer.parse(status)).toEqual(status);
  expect(status.problems).toMatchObject([
    { kind: "node_down", subject: { kind: "node", name: "n2" }, presence: "lost" },
    { kind: "service_degraded", subject: { name: "blog_db", stack: "blog" }, cause: "placement" },
    { kind: "service_degraded", subject: { name: "shop_web" }, cause: "exit", taskId: expect.any(String) as unknown },
  ]);
  const { nodes } = await client("GET /v1/services/{ref}/explain", { ref: "blog_db" });
  expect(nodes.map(({ missingLabel }) => missingLabel)).toEqual([{ name: "disk", value: "ssd" }, undefined]);
});

test("the cluster status lists a job as a problem while no node can run it, and also after a failed run", async () => {
  const { client, backend } = await serve();
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  await deploy(client, stackOf("shop", [{ ...serviceOf("shop", "seed", { mode }), job: JOB }]));
  backend.run(1_000);
  expect((await client("GET /v1/status")).problems).toMatchObject([{ kind: "job_blocked", cause: "placement" }]);
  backend.model.node("n1");
  backend.model.planUntilIdle();
  for (const { id } of backend.model.state.task.values())
    backend.model.status(id, { state: "failed", reason: "exit code 3", exhausted: true });
  backend.model.planUntilIdle();
  expect((await client("GET /v1/status")).problems).toMatchObject([{ kind: "job_failed", run: 1 }]);
});

test("the cluster status reports a job when one long run causes three scheduled runs to be skipped, and again when that run fails", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  const job = { ...JOB, schedule: { cron: "*/10 * * * * *", timezone: "UTC" } };
  await deploy(client, stackOf("shop", [{ ...serviceOf("shop", "dump", { mode }), job }]));
  backend.run(25_000);
  expect((await client("GET /v1/status")).problems).toEqual([]);
  backend.run(20_000);
  expect((await client("GET /v1/status")).problems).toMatchObject([{ kind: "job_runs_skipped", run: 1 }]);
  for (const { id } of backend.model.state.task.values())
    backend.model.status(id, { state: "failed", reason: "exit code 3", exhausted: true });
  backend.model.planUntilIdle();
  expect((await client("GET /v1/status")).problems).toMatchObject([{ kind: "job_failed", run: 1 }]);
  backend.run(22_000);
  const { problems } = await client("GET /v1/status");
  expect(problems, "while the next run is active").toMatchObject([{ kind: "job_failed", run: 1 }]);
});

test("the cluster status reports a job when each of its last three runs was replaced by the next run before finishing", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  const job = { ...JOB, overlap: "replace", schedule: { cron: "*/10 * * * * *", timezone: "UTC" } } as const;
  await deploy(client, stackOf("shop", [{ ...serviceOf("shop", "dump", { mode }), job }]));
  backend.run(25_000);
  expect((await client("GET /v1/status")).problems).toEqual([]);
  backend.run(20_000);
  expect((await client("GET /v1/status")).problems).toMatchObject([{ kind: "job_runs_cancelled" }]);
});

test("the cluster status reports a job after a single skipped run if the active run has lasted over an hour", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  const job = { ...JOB, schedule: { cron: "0 */2 * * *", timezone: "UTC" } };
  await deploy(client, stackOf("shop", [{ ...serviceOf("shop", "dump", { mode }), job }]));
  const kinds = [];
  for (let tick = 0; tick < 3; tick++) {
    backend.run(2_000);
    kinds.push((await client("GET /v1/status")).problems.map(({ kind }) => kind));
    backend.model.nowMs += 7_200_000;
  }
  expect(kinds).toEqual([[], [], ["job_runs_skipped"]]);
});

test("the cluster status shows a warning for a day after an automatic rollback, and while a service is in maintenance mode", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  backend.model.broken.add("web:bad");
  const web = serviceOf("shop", "web");
  await deploy(client, stackOf("shop", [{ ...web, update: { ...web.update, failureAction: "rollback" } }]));
  backend.run(20_000);
  await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "web:bad" } });
  backend.run(30_000);
  const taskId = [...backend.model.state.task.values()].find(({ specVersion }) => specVersion === 2)?.id;
  expect((await client("GET /v1/status")).problems).toMatchObject([
    {
      kind: "service_rolled_back",
      severity: "warning",
      taskId,
      remedy: expect.stringContaining(`logs shop_web --task ${taskId?.slice(0, 12)}`) as unknown,
      reason: expect.stringContaining("(image web:bad)") as unknown,
    },
  ]);
  backend.model.nowMs += 86_400_000;
  const { service } = backend.model.state;
  for (const record of service.values()) service.set(record.id, { ...record, maintenance: true });
  expect((await client("GET /v1/status")).problems).toMatchObject([{ kind: "service_in_maintenance" }]);
});

test("the cluster status lists an uploaded certificate as a problem starting two weeks before it expires", async () => {
  const serving = await serve();
  await populateCluster(serving);
  const { client, backend } = serving;
  const kinds = async (): Promise<string[]> => (await client("GET /v1/status")).problems.map(({ kind }) => kind);
  const expiresMs = backend.model.state.certificate.get("mine")?.notAfterMs ?? expect.fail("no certificate");
  backend.model.nowMs = expiresMs - 15 * 86_400_000;
  expect(await kinds()).not.toContain("certificate_expiring");
  backend.model.nowMs = expiresMs - 13 * 86_400_000;
  expect(await kinds()).toContain("certificate_expiring");
});

test("davit status warns when the cluster has no nodes, even if it has no other problems", async () => {
  const { client, backend } = await serve();
  const [empty, joined] = [new Harness({ client }), new Harness({ client })];
  expect(await empty.run("status")).toBe(0);
  expect(empty.stderr).toContain("this cluster has no nodes");
  backend.model.node("n1");
  backend.run(1_000);
  expect(await joined.run("status")).toBe(0);
  expect([joined.stdout, joined.stderr]).toEqual(["no problems\n", ""]);
});

test("when a job's data is on a drained node, the hint in the cluster status names that node", async () => {
  const { client, backend } = await serve();
  const node = backend.model.node("n1");
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  const store = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
  await deploy(client, stackOf("shop", [store]));
  backend.run(10_000);
  backend.model.availability(node, "drain");
  const dump = { ...serviceOf("shop", "dump", { mode, volume: "shop_data" }), job: JOB };
  await deploy(client, stackOf("shop", [store, dump]));
  backend.run(10_000);
  const problem = (await client("GET /v1/status")).problems.find(({ kind }) => kind === "job_blocked");
  expect(problem?.remedy).toContain("davit node activate n1");
});

test("when a restored coordinator adopts a service that it found on the nodes, the cluster status warns until that service is deployed again", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web")]));
  backend.run(20_000);
  const { serviceVersion } = backend.model.state;
  for (const record of serviceVersion.values()) serviceVersion.set(record.id, { ...record, isRebuiltFromTasks: true });
  expect((await client("GET /v1/status")).problems).toMatchObject([{ kind: "service_adopted" }]);
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { labels: { new: "yes" } })]));
  backend.run(20_000);
  expect((await client("GET /v1/status")).problems).toEqual([]);
});

test("while failover is suspended, the cluster status reports an unresponsive node as an error", async () => {
  const { client, backend } = await serve();
  backend.model.presence.set(backend.model.node("n1"), "silent");
  backend.model.failoverSuspended = true;
  expect((await client("GET /v1/status")).problems).toMatchObject([
    { kind: "node_down", severity: "error", summary: "is silent, and failover is suspended" },
  ]);
});

test("with a token limited to one stack, the cluster status shows only that stack's problems and omits the coordinator's controllers", async () => {
  const { clientOf } = await serveWithProblems();
  const client = await clientOf("deployer", "shop");
  expect(await client("GET /v1/status")).toMatchObject({
    stack: "shop",
    problems: [{ subject: { name: "shop_web" } }],
    controllers: [],
  });
  const cli = new Harness({ client: await clientOf("deployer", "other") });
  expect(await cli.run("status", "--verbose")).toBe(0);
  expect(cli.stdout).toBe("no problems in stack other\n");
  expect(cli.stderr).toContain("cannot see the controllers");
});

test("the watch stream reports that a problem is resolved, but not to a token that is limited to another stack", async () => {
  const serving = await serveWithProblems();
  const { client, backend, clock, tokenOf } = serving;
  const { problems } = await client("GET /v1/status");
  const viewer = await watchProblems(serving, await tokenOf("viewer"));
  const limited = await watchProblems(serving, await tokenOf("deployer", "shop"));
  await client("DELETE /v1/stacks/{name}", { name: "blog" });
  backend.notifyChange();
  await clock.advance(250);
  await until(() => viewer().length === 2 && limited().length === 2);
  expect(viewer()).toEqual([
    { set: problems, removed: [] },
    { set: [], removed: [problems[1]?.id] },
  ]);
  expect(limited()).toEqual([{ set: [problems[2]], removed: [] }, undefined]);
});

test("davit status prints each problem with its reason and a hint, and lists the coordinator's controllers only with --verbose", async () => {
  const { client } = await serveWithProblems();
  const printed = async (...flags: string[]): Promise<string> => {
    const cli = new Harness({ client });
    expect(await cli.run("status", ...flags)).toBe(0);
    return cli.stdout;
  };
  expect(await printed()).toMatchInlineSnapshot(`
    "3 problems

    error: node n2 is lost
      remedy: Start the host of n2, or run \`systemctl restart davit-agent\` on it. If it is gone for good, install a fresh system, and run davit node add --name n2 root@10.0.0.12

    error: service blog_db does not run
      reason: blog_db.1: 1 node is down; 1 node lacks label disk=ssd
      remedy: Give a node the label disk=ssd (davit node label NODE disk=ssd), or deploy the service without this constraint.

    error: service shop_web does not run
      reason: shop_web.1: exit code 1
      remedy: Read the logs (davit service logs shop_web), then correct the service's image, command or settings.
    "
  `);
  expect(await printed("--verbose")).toMatch(/\n\nCONTROLLER +STATE +LAST RUN +RESULT\n\S+/);
  expect(JSON.parse(await printed("--json"))).toEqual(await client("GET /v1/status"));
});

test("the controller table in davit status shows when each controller last ran and why it failed", () => {
  const at = new Date(0).toISOString();
  const controllers = [
    { name: "images", state: "idle", failures: 0 },
    { name: "planner", state: "running", failures: 0, lastRun: { at, ok: true } },
    { name: "keys", state: "idle", failures: 4, lastRun: { at, ok: false, error: "the disk\nis full" } },
  ] as const;
  expect(renderControllers(controllers, 5_000, createColorizer(false))).toMatchInlineSnapshot(`
    "CONTROLLER  STATE    LAST RUN  RESULT
    images      idle     -         -
    planner     running  5 s       ok
    keys        idle     5 s       failed 4 times: the disk is full"
  `);
});

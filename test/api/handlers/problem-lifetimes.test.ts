// Tests when the problems of GET /v1/status begin and end, and which node they name as their cause. Notifications
// depend on both.

import { expect, onTestFinished, test } from "vitest";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { DiskFullError } from "#core/base/errors.ts";
import { withFailureHistory } from "#core/facts/services/crash-loops.ts";
import type { Task, TaskStatus } from "#core/model/records.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { settle } from "#test/fakes/fake-clock.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { deploy, serve, type Serving } from "../serving.ts";

const [MINUTE_MS, DAY_MS] = [60_000, 86_400_000];

async function problemsOf({ client }: Serving): Promise<readonly ClusterProblem[]> {
  return (await client("GET /v1/status")).problems;
}

/** Serves a cluster with the node n1, on which these services run. */
async function serveShop(...services: readonly ServiceSpec[]): Promise<Serving> {
  const serving = await serve();
  serving.backend.model.node("n1");
  await deploy(serving.client, stackOf("shop", services));
  serving.backend.run(20_000);
  return serving;
}

function liveTask({ backend }: Serving): Task {
  return [...backend.model.state.task.values()].find(({ desired }) => desired === "running") ?? expect.fail("no task");
}

/** Stores an agent's report about the only live task, as the coordinator does. */
function report(serving: Serving, changes: Partial<TaskStatus>): void {
  const { state, nowMs } = serving.backend.model;
  const { id } = liveTask(serving);
  const reported = { id, state: "running", attempt: 1, reason: "", exhausted: false, stateAtMs: nowMs } as const;
  state.taskStatus.set(id, withFailureHistory(state.taskStatus.get(id), { ...reported, ...changes }, nowMs));
}

const WEB = serviceOf("shop", "web", { replicas: 1 });
const CRASH = { state: "failed", reason: "exit code 3" } as const;

test.each([
  [10_000, 3 * MINUTE_MS],
  [5 * MINUTE_MS, 10 * MINUTE_MS],
])(
  "a task that crashes every %i ms is reported as a single problem with the last exit code, until the task has run for %i ms",
  async (intervalMs, recoveryMs) => {
    const serving = await serveShop(WEB);
    const { model } = serving.backend;
    const seen: unknown[] = [];
    for (let attempt = 1; attempt <= 6; attempt++) {
      model.nowMs += intervalMs;
      if (attempt > 3) seen.push(await problemsOf(serving));
      report(serving, { ...CRASH, attempt });
      if (attempt >= 3) seen.push(await problemsOf(serving));
      report(serving, { attempt: attempt + 1, healthy: true });
    }
    const problem = {
      id: `service_degraded:${liveTask(serving).serviceId}`,
      summary: "keeps crashing",
      reason: "shop_web.1: it has failed repeatedly. Last failure: exit code 3",
      isCrashLoop: true,
    };
    expect(seen).toMatchObject(Array.from({ length: 7 }, () => [problem]));
    model.nowMs += recoveryMs - 1_000;
    expect(await problemsOf(serving)).toHaveLength(1);
    model.nowMs += 1_000;
    expect(await problemsOf(serving)).toEqual([]);
  },
);

test("the remedy for a crash loop names the rollback for a day after an update", async () => {
  const serving = await serveShop(WEB);
  const crash = async () => {
    const first = (serving.backend.model.state.taskStatus.get(liveTask(serving).id)?.attempt ?? 0) + 1;
    for (const attempt of [first, first + 1, first + 2]) report(serving, { ...CRASH, attempt });
    return (await problemsOf(serving)).find(({ summary }) => summary === "keeps crashing")?.remedy;
  };
  await deploy(serving.client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1, image: "web:v2" })]));
  serving.backend.run(20_000);
  expect(await crash()).toContain("roll back: `davit service rollback shop_web`");
  serving.backend.model.nowMs += DAY_MS;
  expect(await crash()).not.toContain("rollback");
});

test("a crash loop is still reported as a problem while a task that has no attempts left is being replaced", async () => {
  const serving = await serveShop(WEB);
  const { model } = serving.backend;
  const { id } = liveTask(serving);
  for (const attempt of [1, 2, 3]) report(serving, { ...CRASH, attempt, exhausted: attempt === 3 });
  model.planUntilIdle();
  expect(await problemsOf(serving), "while the slot is empty").toMatchObject([{ isCrashLoop: true }]);
  serving.backend.run(20_000);
  expect(liveTask(serving).id).not.toBe(id);
  expect(await problemsOf(serving), "while the replacement runs").toMatchObject([{ isCrashLoop: true }]);
});

test("a running task is not reported as crash-looping because of crashes that were days apart or failed image pulls", async () => {
  const serving = await serveShop(WEB);
  for (const attempt of [1, 2, 3, 4]) {
    serving.backend.model.nowMs += DAY_MS;
    report(serving, { ...CRASH, attempt });
  }
  for (const attempt of [5, 6, 7])
    report(serving, { state: "rejected", reason: "image web:v1: timeout", failureCause: "image_pull", attempt });
  report(serving, { attempt: 8, healthy: true });
  expect(await problemsOf(serving)).toEqual([]);
});

test("a task that neither fails nor becomes healthy counts as starting, and as too slow after ten minutes", async () => {
  const serving = await serveShop(WEB);
  report(serving, { state: "preparing" });
  serving.backend.model.nowMs += 9 * MINUTE_MS;
  expect(await problemsOf(serving)).toMatchObject([{ kind: "service_starting", severity: "warning" }]);
  serving.backend.model.nowMs += 2 * MINUTE_MS;
  expect(await problemsOf(serving)).toMatchObject([{ cause: "slow_start", summary: "is not healthy yet" }]);
});

test("a failed and paused update is reported as a problem until it is rolled back", async () => {
  const serving = await serveShop(serviceOf("shop", "web"));
  const { client, backend } = serving;
  backend.model.broken.add("web:bad");
  await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "web:bad" } });
  backend.run(30_000);
  expect(await problemsOf(serving)).toMatchObject([
    { hasFailedUpdate: true, summary: expect.stringContaining("a failed update") as unknown },
  ]);
  await client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} });
  backend.run(30_000);
  expect(await problemsOf(serving)).toEqual([]);
});

test("a failed job is still reported as a problem while its next run cannot start", async () => {
  const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
  const job = { ...JOB, schedule: { cron: "*/10 * * * * *", timezone: "UTC" } };
  const serving = await serveShop({ ...serviceOf("shop", "dump", { mode }), job });
  report(serving, { ...CRASH, exhausted: true });
  serving.backend.model.missing.add("web:v1");
  serving.backend.run(12_000);
  expect((await problemsOf(serving)).map(({ kind }) => kind)).toEqual(["job_blocked", "job_failed"]);
});

test("a service's reported problem gives a lost node as the cause if the service waits for that node, but not if the service fails by itself", async () => {
  const constraints = [{ attribute: "node.hostname", operator: "==", value: "n1" }] as const;
  const placement = { constraints, spreadOver: [], maxPerNode: 0, platforms: [] };
  const services = [
    serviceOf("shop", "db", { replicas: 1, volume: "shop_data" }),
    serviceOf("shop", "pinned", { replicas: 30, template: { placement } }),
    serviceOf("shop", "web", { replicas: 1, image: "web:bad" }),
  ];
  const serving = await serveShop(...services);
  const { model } = serving.backend;
  const [lostNode = expect.fail("no node")] = model.state.node.values();
  model.broken.add("web:bad");
  for (const name of ["n2", "n3"]) model.node(name);
  model.lose(lostNode.id);
  serving.backend.run(20_000);
  const cause = { id: lostNode.id, name: "n1" };
  expect((await problemsOf(serving)).map(({ subject, causedByNode }) => [subject.name, causedByNode])).toEqual([
    ["n1", undefined],
    ["shop_db", cause],
    ["shop_pinned", cause],
    ["shop_web", undefined],
  ]);
  expect((await problemsOf(serving))[2]?.remedy).toContain("Repair the node n1");
});

test("a token is reported as a problem from two weeks before its expiry until it is revoked, unless it was created with a short lifetime", async () => {
  const serving = await serveShop(WEB);
  const { client, backend } = serving;
  await client("POST /v1/tokens", { body: { name: "ci", role: "deployer", stack: "shop" } });
  backend.model.nowMs += 75 * DAY_MS;
  await client("POST /v1/tokens", { body: { name: "guest", role: "viewer", expiresInSeconds: 3_600 } });
  expect(await problemsOf(serving)).toEqual([]);
  backend.model.nowMs += 2 * DAY_MS;
  const [expiring] = await problemsOf(serving);
  expect(expiring).toMatchObject({ kind: "token_expiring", subject: { kind: "token", name: "ci" } });
  expect(expiring?.remedy).toContain("davit token create ci.v2 --role deployer --stack shop");
  backend.model.nowMs += 14 * DAY_MS;
  expect(await problemsOf(serving)).toMatchObject([{ id: expiring?.id, summary: "has expired" }]);
  await client("DELETE /v1/tokens/{ref}", { ref: "ci" });
  expect(await problemsOf(serving)).toEqual([]);
});

test("the suggested command for replacing an expiring stack-confined token creates a token that is also confined", async () => {
  const serving = await serveShop(WEB);
  await serving.client("POST /v1/tokens", { body: { name: "ci", role: "deployer", stack: "pr*", confined: true } });
  serving.backend.model.nowMs += 80 * DAY_MS;
  expect((await problemsOf(serving))[0]?.remedy).toContain("create ci.v2 --role deployer --stack 'pr*' --confined");
});

test("the coordinator's disk is reported as a problem when it is nearly full or a write fails, until space is freed", async () => {
  const serving = await serveShop(WEB);
  const { client, backend } = serving;
  const { storageController, disk, file } = backend;
  storageController.start();
  onTestFinished(() => storageController.stop());
  const kindsAfterCheck = async (): Promise<readonly string[]> => {
    storageController.wake();
    await settle();
    return (await problemsOf(serving)).map(({ kind }) => kind);
  };
  expect(await kindsAfterCheck()).toEqual([]);
  disk.freeBytes = disk.totalBytes / 10;
  expect(await kindsAfterCheck()).toEqual(["coordinator_disk_low"]);
  file.onSubmit = () => {
    throw new DiskFullError("the disk is full");
  };
  await expect(client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 2 } })).rejects.toThrow(
    "the disk is full",
  );
  expect(await kindsAfterCheck()).toEqual(["coordinator_store_failing", "coordinator_disk_low"]);
  file.onSubmit = () => undefined;
  disk.freeBytes = 0;
  await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 2 } });
  expect(await kindsAfterCheck(), "after a small write has fitted").toContain("coordinator_store_failing");
  disk.freeBytes = disk.totalBytes / 2;
  expect(await kindsAfterCheck()).toEqual([]);
});

test("when a service's constraints exclude the node with its data, the service's problem is not attributed to the lost node that the constraints require", async () => {
  const constraints = [{ attribute: "node.hostname", operator: "==", value: "n1" }] as const;
  const placement = { constraints, spreadOver: [], maxPerNode: 0, platforms: [] };
  const serving = await serveShop(
    serviceOf("shop", "db", { replicas: 1, volume: "shop_data", template: { placement } }),
  );
  const { model } = serving.backend;
  const [lostNode = expect.fail("no node")] = model.state.node.values();
  const [restoreTarget] = [model.node("n2"), model.node("n3")];
  model.lose(lostNode.id);
  for (const pin of allLists(model.state.volumePin))
    model.state.volumePin.set(pin.id, pinFrom({ ...pin, nodeIds: [restoreTarget] }));
  serving.backend.run(20_000);
  const problem = (await problemsOf(serving)).find(({ kind }) => kind === "service_degraded");
  expect(problem?.causedByNode).toBeUndefined();
  expect(problem?.remedy).toContain("shop_data is on n2, which the service's constraints exclude");
});

test("a crash loop is not attributed to the task's node while Docker does not answer on that node", async () => {
  const serving = await serveShop(WEB);
  const { nodeStatus } = serving.backend.model.state;
  for (const attempt of [1, 2, 3]) report(serving, { ...CRASH, attempt });
  for (const status of nodeStatus.values())
    nodeStatus.set(status.id, { ...status, conditions: { engine: { reason: "Docker does not answer" } } });
  const problem = (await problemsOf(serving)).find(({ kind }) => kind === "service_degraded");
  expect([problem?.summary, problem?.causedByNode]).toEqual(["keeps crashing", undefined]);
});

test("the remedy for a failed task that is never restarted names the command that starts it again", async () => {
  const restart = { ...WEB.template.restart, condition: "none" } as const;
  const serving = await serveShop(serviceOf("shop", "web", { replicas: 1, template: { restart } }));
  report(serving, { ...CRASH, exhausted: true });
  serving.backend.run(1_000);
  expect((await problemsOf(serving))[0]?.remedy).toContain("davit service restart shop_web");
});

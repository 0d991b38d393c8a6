// Tests the problem that a service reports: why it does not run, and a hint on what to do.

import { expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { serviceViews } from "#api/views/services/service-views.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { asId } from "#core/base/ids.ts";
import { withoutIdleReplicas } from "#core/model/scale.ts";
import { advanceTask } from "#test/fakes/model-agents.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB, template, UNTIL_DONE, WorldModel } from "#test/fakes/world-model.ts";
import { deploy, serve } from "../serving.ts";

const one = { kind: "replicated", replicas: 1 } as const;

function deployed(changes: Parameters<typeof template>[0] = {}): WorldModel {
  const model = new WorldModel();
  model.node("n1");
  model.volume("data");
  model.deploy("web", one, template(changes));
  return model;
}

function problemIn(model: WorldModel): ServiceView["problem"] {
  return serviceViews(model.world(), model.nowMs)[0]?.problem;
}

test("a service reports no problem at any point of a successful start and update", () => {
  const model = deployed({ volume: "data" });
  model.run(12_000, () => expect(problemIn(model)).toBeUndefined());
  model.deploy("web", one, template({ volume: "data", image: "web:v2" }));
  model.run(12_000, () => expect(problemIn(model)).toBeUndefined());
});

test("a service whose task waits on its node for a volume on hold has a problem", () => {
  const model = deployed({ volume: "data" });
  model.planUntilIdle();
  const { id } = model.live("web")[0] ?? expect.fail("no task");
  model.status(id, { state: "ready", reason: "waits because another node may have newer data of volume data" });
  expect(problemIn(model)).toBeUndefined();
  for (const pin of allLists(model.state.volumePin))
    model.state.volumePin.set(
      pin.id,
      pinFrom({ ...pin, conflict: { kind: "diverged", nodes: ["n1", "n2"], lineages: [] } }),
    );
  expect(problemIn(model)).toMatchObject({ taskId: id, hint: expect.stringContaining("davit volume use data") });
});

test.each([
  [
    { state: "rejected", reason: "image web:v1 was not found", failureCause: "image_unknown" },
    "change the service's image",
    "image",
  ],
  [{ state: "rejected", reason: "port 80/tcp is taken on n1" }, "cannot start the container", "container_start"],
  [
    { state: "rejected", reason: "iptables: No chain/target/match by that name.", failureCause: "container_runtime" },
    "restart docker",
    "container_start",
  ],
  [{ state: "running", healthy: false, reason: "unhealthy: status 500" }, "health check", "health_check"],
  [
    { state: "preparing", attempt: 2, reason: "unhealthy: status 500", failureCause: "health_check" },
    "health check",
    "health_check",
  ],
  [{ state: "running", healthy: true, reason: "nothing listens on port 81" }, "cannot be reached", "not_listening"],
  [{ state: "rejected", reason: "other words", failureCause: "image_pull" }, "change the service's image", "image"],
  [{ state: "failed", reason: "other words", failureCause: "health_check" }, "health check", "health_check"],
  [{ state: "failed", reason: "unhealthy food", failureCause: "exit" }, "davit service logs web", "exit"],
  [{ state: "failed", reason: "exit code 1" }, "davit service logs web", "exit"],
] as const)(
  "a service whose task has the status %j reports that task, its reason and a hint",
  (status, hint, cause) => {
    const model = deployed();
    model.planUntilIdle();
    const { id } = model.live("web")[0] ?? expect.fail("no task");
    model.status(id, status);
    expect(problemIn(model)).toEqual({
      cause,
      reason: `web.1: ${status.reason}`,
      hint: expect.stringContaining(hint),
      taskId: id,
    });
  },
);

test("a service that no node can run reports what the nodes lack", () => {
  const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
  const model = deployed({ placement: { constraints, spreadOver: [], maxPerNode: 0, platforms: [] } });
  model.run(1_000);
  expect(problemIn(model)?.reason).toBe("web.1: 1 node lacks label disk=ssd");
});

test("when a service's data is on a lost node, the reported problem suggests bringing that node back", () => {
  const model = deployed({ volume: "data" });
  model.run(12_000);
  model.lose(asId("n1"));
  model.run(1_000);
  expect(problemIn(model)?.hint).toContain("bring the node back");
});

test.each([
  ["runs", undefined],
  ["fails", "web.1: exit code 1"],
])(
  "when a lost node's task is replaced and the replacement %s, the service's reported problem depends only on the replacement",
  (_, reason) => {
    const model = deployed();
    model.run(12_000);
    for (const name of ["n2", "n3"]) model.node(name);
    if (reason !== undefined) model.broken.add("web:v1");
    model.lose(asId("n1"));
    model.run(12_000);
    expect(problemIn(model)?.reason).toBe(reason);
  },
);

test("when an update fails, the service's problem suggests a rollback, and rolling back clears the problem", () => {
  const model = deployed();
  model.run(12_000);
  model.broken.add("web:v2");
  model.deploy("web", one, template({ image: "web:v2" }));
  model.run(12_000);
  expect(problemIn(model)?.hint).toContain("roll back");
  model.rollBack("web", 1);
  model.run(12_000);
  expect(problemIn(model)).toBeUndefined();
});

test.each(["service", "job"])(
  "a service that waits for a dependency (a %s) reports a problem only once that dependency has failed",
  async (kind) => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    const after = (name: string, service: string, condition: "service_healthy" | "service_completed_successfully") => ({
      ...serviceOf("shop", name),
      dependsOn: [{ service, condition, required: true, restart: false }],
    });
    const image = "first:v1";
    const isJob = kind === "job";
    const first = isJob
      ? { ...serviceOf("shop", "a", { image, mode: { kind: "global-job" } }), job: JOB }
      : serviceOf("shop", "a", { image });
    await deploy(
      client,
      stackOf("shop", [
        first,
        after("b", "shop_a", isJob ? "service_completed_successfully" : "service_healthy"),
        after("c", "shop_b", "service_healthy"),
      ]),
    );
    const reasons = (): unknown =>
      serviceViews(backend.world(), backend.nowMs())
        .slice(1)
        .map(({ problem }) => problem?.reason.split(":")[0]);
    backend.model.planUntilIdle();
    expect(reasons()).toEqual([undefined, undefined]);
    for (const { id, nodeId } of backend.model.state.task.values())
      if (nodeId !== undefined) backend.model.status(id, { state: "failed", reason: "exit code 1", exhausted: isJob });
    backend.model.planUntilIdle();
    expect(reasons()).toEqual(["waiting for its dependency shop_a", "waiting for its dependency shop_b"]);
  },
);

const PORT = { target: 80, published: { from: 8080, to: 8080 }, protocol: "tcp", mode: "host" } as const;
const STOPPED = "it was stopped outside davit, for example with docker stop (SIGTERM, exit code 0)";
const ON_EDGE = {
  constraints: [{ attribute: "node.labels.edge", operator: "==", value: "yes" }],
  spreadOver: [],
  maxPerNode: 0,
  platforms: [],
} as const;

function changeStatus(model: WorldModel, changes: Parameters<WorldModel["status"]>[1]): void {
  for (const { id } of model.live("web")) model.status(id, changes);
  model.planUntilIdle();
}

function removeLabels(model: WorldModel): void {
  for (const node of model.state.node.values()) model.state.node.set(node.id, { ...node, labels: {} });
  model.run(12_000);
}

function fallAsleep(model: WorldModel): void {
  model.run(12_000);
  for (const service of model.state.service.values())
    model.state.service.set(service.id, { ...service, idleReplicas: 0 });
  model.run(12_000, () => expect(problemIn(model)).toBeUndefined());
}

function stopDocker(model: WorldModel): void {
  const conditions = { engine: { reason: "Docker does not answer" } };
  for (const status of model.state.nodeStatus.values())
    model.state.nodeStatus.set(status.id, { ...status, conditions });
}

test.each([
  ["has a port", [PORT], "", "ended"],
  ["was stopped from outside", [], STOPPED, "ended"],
  ["has no port and ended by itself", [], "", undefined],
])(
  "a completed task is reported as a problem only if it has a port or was stopped from outside (case: the task %s)",
  (_, ports, reason, cause) => {
    const model = deployed({ ports, restart: UNTIL_DONE });
    model.run(12_000);
    changeStatus(model, {
      state: "complete",
      exitCode: 0,
      exhausted: true,
      reason,
      ...(reason === STOPPED && { failureCause: "external_stop" }),
    });
    expect(problemIn(model)?.cause).toBe(cause);
    if (cause === undefined) return;
    expect(problemIn(model)?.hint).toContain("davit service restart web");
    expect(progressView(model.world(), "web", false).message).toContain("davit service restart web");
  },
);

test("a global service reports a problem when no node has the required label any more, but reports none while starting", () => {
  const model = new WorldModel();
  model.node("n1", { edge: "yes" });
  model.node("n2");
  model.deploy("web", { kind: "global" }, template({ placement: ON_EDGE }));
  expect(problemIn(model)).toBeUndefined();
  model.run(12_000, () => expect(problemIn(model)).toBeUndefined());
  removeLabels(model);
  expect(problemIn(model)).toMatchObject({
    cause: "placement",
    reason: "2 nodes lack label edge=yes",
    missingLabel: { name: "edge", value: "yes" },
  });
});

test.each([
  ["is drained", (model: WorldModel) => model.availability(asId("n1"), "drain"), "davit node activate n1"],
  ["is lost", (model: WorldModel) => model.lose(asId("n1")), "davit volume forget data"],
  ["has no Docker", stopDocker, "restart Docker on n1"],
])(
  "a service that is scaled to zero reports the same problem and hint before and after waking (case: the node with its data %s)",
  (_, fail, hint) => {
    const model = deployed({ volume: "data" });
    fallAsleep(model);
    model.node("n2");
    fail(model);
    model.run(1_000);
    const expected = {
      cause: "placement",
      reason: expect.stringContaining("its data is on n1") as unknown,
      hint: expect.stringContaining(hint) as unknown,
    };
    expect(problemIn(model)).toMatchObject(expected);
    for (const service of model.state.service.values())
      model.state.service.set(service.id, withoutIdleReplicas(service));
    model.run(1_000);
    expect(problemIn(model)).toMatchObject(expected);
  },
);

test("a service that was scaled to zero for being idle reports a problem when no node has its required label, unless its replica count is 0", () => {
  const model = new WorldModel();
  model.node("n1", { edge: "yes" });
  model.deploy("web", one, template({ placement: ON_EDGE }));
  fallAsleep(model);
  removeLabels(model);
  expect(problemIn(model)?.missingLabel).toEqual({ name: "edge", value: "yes" });
  model.scale("web", 0);
  model.run(1_000);
  expect(problemIn(model)).toBeUndefined();
});

test("a service that uses all of its node's capacity reports no problem while it scales to zero", () => {
  const limits = { cpus: 0, memoryBytes: 0, pids: 0 };
  const model = deployed({ resources: { limits, reservations: { cpus: 3, memoryBytes: 0, generic: {} } } });
  fallAsleep(model);
  expect(model.live("web")).toEqual([]);
});

test("when a service's data is on a lost node, the reported problem does not suggest confirming that the node is dead", () => {
  const model = deployed({ volume: "data" });
  model.run(12_000);
  model.lose(asId("n1"));
  model.run(1_000);
  expect(problemIn(model)?.hint).toContain("davit volume forget data");
  expect(problemIn(model)?.hint).not.toContain("dead");
});

test.each([
  [2, undefined],
  [4, "exit"],
])(
  "a healthy task is reported as a problem for three minutes only if it needed many attempts (attempt: %i, problem cause: %s)",
  (attempt, cause) => {
    const model = deployed();
    model.run(12_000);
    changeStatus(model, { attempt });
    model.nowMs += 170_000;
    expect(problemIn(model)?.cause).toBe(cause);
    model.nowMs += 10_000;
    expect(problemIn(model)).toBeUndefined();
  },
);

test("a service reports a problem when its update cannot stop the old task because Docker does not respond", () => {
  const model = deployed();
  model.run(12_000);
  model.node("n2");
  const status = model.state.nodeStatus.get("n1") ?? expect.fail("no node");
  model.state.nodeStatus.set("n1", { ...status, conditions: { engine: { reason: "Docker does not answer" } } });
  model.planUntilIdle();
  expect(problemIn(model)).toBeUndefined();
  model.deploy("web", one, template({ image: "web:v2" }));
  // Only the agent of n2 works.
  for (let step = 0; step < 30; step++) {
    model.planUntilIdle();
    for (const task of model.live("web")) if (task.nodeId === "n2") advanceTask(model, task);
    model.nowMs += 1_000;
  }
  model.planUntilIdle();
  expect(problemIn(model)).toMatchObject({ cause: "replacement_blocked", hint: "start or restart Docker on n1" });
});

test("when a volume's data was deleted with its node, the hint suggests using the volume's replica on another node", () => {
  const model = deployed({ volume: "data" });
  model.run(12_000);
  const n2 = model.node("n2");
  model.availability(asId("n1"), "drain");
  model.run(30_000);
  model.availability(n2, "pause");
  const [{ id } = expect.fail("no volume")] = model.state.volume.values();
  model.state.volumePin.set(id, pinFrom({ id, nodeIds: [], staleNodeIds: [n2], wasResetToEmpty: true }));
  model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: n2, snapshotAtMs: model.nowMs });
  model.run(12_000);
  expect(problemIn(model)?.hint).toContain("run `davit volume promote data` (the second copy on n2");
});

test("when the node with a service's data is confirmed dead, the hint suggests the volume replica with its age, and an empty volume as a last resort", () => {
  const model = deployed({ volume: "data" });
  model.run(12_000);
  model.node("n2");
  const node = model.state.node.get("n1") ?? expect.fail("no node");
  model.state.node.set(node.id, { ...node, confirmedDeadAtMs: model.nowMs });
  model.run(12_000);
  expect(problemIn(model)?.hint).toContain(
    "run `davit volume forget data` (the services then start without their data: davit knows of no second copy",
  );
  const [{ id } = expect.fail("no volume")] = model.state.volume.values();
  model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: asId("n2"), snapshotAtMs: model.nowMs - 180_000 });
  expect(problemIn(model)?.hint).toContain(
    "run `davit volume promote data` (the second copy on n2, 3 min old). As a last resort, run `davit volume forget data`",
  );
});

test("when a dead node has two volumes of a service, the hint names one command for both", () => {
  const model = new WorldModel();
  model.node("n1");
  const mounts = ["data", "dumps"].flatMap((volume) => {
    model.volume(volume);
    return template({ volume }).container.mounts.map((mount) => ({ ...mount, target: `/${volume}` }));
  });
  model.deploy("db", one, { ...template(), container: { ...template().container, mounts } });
  model.run(12_000);
  const node = model.state.node.get("n1") ?? expect.fail("no node");
  model.state.node.set(node.id, { ...node, confirmedDeadAtMs: model.nowMs });
  model.run(12_000);
  expect(problemIn(model)?.hint).toMatch(/Otherwise run `davit volume forget data dumps` \([^.]*$/);
});

test("a service whose pushed image is missing is told to push it again", () => {
  const model = deployed({ image: "davit.invalid/web:1" });
  model.planUntilIdle();
  const { id } = model.live("web")[0] ?? expect.fail("no task");
  model.status(id, { state: "rejected", reason: "the coordinator does not have it", failureCause: "image_pull" });
  expect(problemIn(model)?.hint).toContain("push it again");
});

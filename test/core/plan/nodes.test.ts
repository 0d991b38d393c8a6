// Tests what happens to tasks when nodes are lost, return, are silent, are drained or are removed. Most tests end by
// checking that planning again changes nothing.

import { describe, expect, test } from "vitest";
import { asId, type NodeId } from "#core/base/ids.ts";
import { template, UNTIL_DONE, WorldModel } from "#test/fakes/world-model.ts";

const three = { kind: "replicated", replicas: 3 } as const;
const [N1, N2, N3] = [asId<"node">("n1"), asId<"node">("n2"), asId<"node">("n3")];

function running(from = template()): WorldModel {
  const world = new WorldModel();
  for (const name of ["n1", "n2", "n3"]) world.node(name, { disk: "ssd" });
  world.deploy("web", three, from);
  world.run(12_000);
  return world;
}

function nodesOf(world: WorldModel): readonly (NodeId | undefined)[] {
  return world
    .running("web")
    .map((task) => task.nodeId)
    .sort();
}

function silence(world: WorldModel): void {
  for (const id of [N1, N2, N3]) world.presence.set(id, "silent");
}

describe("coordinator start", () => {
  test("after the coordinator starts, the scheduler changes nothing until at least one node has responded", () => {
    const world = running();
    silence(world);
    expect(world.plan()).toEqual([]);
  });

  test("after a coordinator start, a node that was lost before is not treated as having returned", () => {
    const world = running();
    world.lose(N2);
    world.run(3_000);
    const live = world.live("web").map((task) => task.id);
    silence(world);
    expect(world.plan()).toEqual([]);
    world.presence.set(N1, "ready").set(N3, "ready");
    world.run(3_000);
    expect(world.live("web").map((task) => task.id)).toEqual(live);
  });

  test("a drain stops no task while the nodes that could run its replacement are not responding", () => {
    const world = running();
    world.availability(N1, "drain");
    silence(world);
    world.presence.set(N1, "ready");
    world.run(5_000);
    expect(nodesOf(world)).toContain(N1);
    for (const id of [N2, N3]) world.presence.set(id, "ready");
    world.run(10_000);
    expect(nodesOf(world)).toHaveLength(3);
    expect(nodesOf(world)).not.toContain(N1);
    expect(world.plan()).toEqual([]);
  });
});

test("when a node is lost repeatedly while a task is starting there, replacement tasks do not pile up on that node", () => {
  const world = new WorldModel();
  world.node("n1");
  world.deploy("web", { kind: "replicated", replicas: 1 }, template());
  world.planUntilIdle();
  const originals = world.live("web").map(({ id }) => id);
  for (let losses = 0; losses < 3; losses++) {
    world.lose(N1);
    world.planUntilIdle();
    world.reconnect(N1);
    world.planUntilIdle();
  }
  expect(world.live("web").map(({ id }) => id)).toEqual(originals);
});

describe("suspended failover", () => {
  test("tasks of a lost node are not replaced while failover is suspended, and are replaced when it resumes", () => {
    const world = running();
    world.failoverSuspended = true;
    world.lose(N2);
    world.run(10_000);
    expect(world.live("web").length).toBe(3);
    world.failoverSuspended = false;
    world.run(5_000);
    expect(nodesOf(world)).toHaveLength(3);
    expect(nodesOf(world)).not.toContain(N2);
  });
});

describe("planned task stops", () => {
  function withRoutes(): WorldModel {
    const world = running();
    world.routesGeneration = 7;
    for (const id of [N1, N2, N3]) world.progress.set(id, { routesApplied: 7, assignmentsApplied: 0 });
    world.scale("web", 2);
    world.planUntilIdle();
    return world;
  }

  test("on a scale-down, a task stops only after every node has stopped routing traffic to it", () => {
    const world = withRoutes();
    expect(world.tasks("web").filter((task) => task.deregistration !== undefined)).toHaveLength(1);
    for (const id of [N1, N2]) world.progress.set(id, { routesApplied: 8, assignmentsApplied: 0 });
    world.planUntilIdle();
    expect(world.tasks("web").every((task) => task.desired === "running")).toBe(true);
    world.progress.set(N3, { routesApplied: 8, assignmentsApplied: 0 });
    world.planUntilIdle();
    expect(world.tasks("web").filter((task) => task.desired !== "running")).toHaveLength(1);
    expect(world.plan()).toEqual([]);
  });

  test("on a scale-down, a task waits at most ten seconds for nodes to stop routing to it, and the scheduler sets a timer for that limit", () => {
    const world = withRoutes();
    expect(world.wakeAtMs).toBe(world.nowMs + 10_000);
    for (const id of [N1, N2]) world.progress.set(id, { routesApplied: 8, assignmentsApplied: 0 });
    world.nowMs += 9_999;
    expect(world.plan()).toEqual([]);
    world.nowMs += 1;
    world.planUntilIdle();
    expect(world.tasks("web").filter((task) => task.desired !== "running")).toHaveLength(1);
  });
});

describe("nodes", () => {
  test("the tasks of a node that is confirmed dead are replaced immediately and permanently", () => {
    const world = running();
    world.lose(N2);
    const record = world.state.node.get(N2);
    if (record === undefined) expect.fail("no node");
    world.state.node.set(N2, { ...record, confirmedDeadAtMs: world.nowMs });
    world.run(3_000);
    expect(world.live("web").some((task) => task.nodeId === N2)).toBe(false);
    expect(nodesOf(world)).toHaveLength(3);
    expect(world.plan()).toEqual([]);
  });

  test("all tasks of a removed node are replaced on other nodes", () => {
    const world = running();
    world.state.node.delete(N3);
    world.state.nodeStatus.delete(N3);
    world.presence.delete(N3);
    world.run(5_000);
    expect(world.live("web").some((task) => task.nodeId === N3)).toBe(false);
    expect(nodesOf(world)).toHaveLength(3);
    expect(world.plan()).toEqual([]);
  });

  test("a task whose node loses a required label is moved, and its replacement starts first", () => {
    const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
    const world = running(template({ placement: { constraints, spreadOver: [], maxPerNode: 0, platforms: [] } }));
    const record = world.state.node.get(N1);
    if (record === undefined) expect.fail("no node");
    world.state.node.set(N1, { ...record, labels: {} });
    world.run(10_000, () => expect(world.running("web").length).toBeGreaterThanOrEqual(3));
    expect(nodesOf(world)).not.toContain(N1);
    expect(world.plan()).toEqual([]);
  });

  test("a paused node keeps its tasks and gets no new ones", () => {
    const world = running();
    world.availability(N1, "pause");
    world.scale("web", 6);
    world.run(5_000);
    expect(nodesOf(world).filter((id) => id === N1)).toHaveLength(1);
    expect(world.running("web")).toHaveLength(6);
    expect(world.plan()).toEqual([]);
  });

  test("a drain stops a task that fits on no other node, and the replacement task reports why it waits", () => {
    const ports = [{ target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "host" }] as const;
    const world = running(template({ ports }));
    world.availability(N1, "drain");
    world.run(5_000);
    expect(nodesOf(world)).toEqual([N2, N3]);
    expect(world.live("web").find((task) => task.nodeId === undefined)?.waitReason).toBe(
      "2 nodes have port 80/tcp taken by another task of the service; 1 node is draining",
    );
    expect(world.plan()).toEqual([]);
  });

  test("when a task's volume is on a drained node, the task waits with that reason and runs there again once the node is activated", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2"]) world.node(name);
    world.volume("data");
    world.deploy("store", { kind: "replicated", replicas: 1 }, template({ volume: "data" }));
    world.run(8_000);
    world.availability(N1, "drain");
    world.run(5_000);
    expect(world.running("store")).toEqual([]);
    expect(world.live("store")[0]?.waitReason).toBe("volume data: its data is on n1, which is draining");
    world.availability(N1, "active");
    world.run(5_000);
    expect(world.running("store").map((task) => task.nodeId)).toEqual([N1]);
    expect(world.plan()).toEqual([]);
  });

  test("when a service is removed while its node is lost, its task is deleted once the node returns", () => {
    const world = running();
    world.lose(N2);
    world.state.service.delete("web");
    world.run(5_000);
    expect(world.tasks("web").map((task) => `${task.nodeId} ${task.desired}`)).toEqual(["n2 remove"]);
    world.reconnect(N2);
    world.run(2_000);
    expect(world.tasks("web")).toEqual([]);
    expect(world.state.serviceVersion.size).toBe(0);
    expect(world.plan()).toEqual([]);
  });
});

describe("restart policies", () => {
  test("a failed task with restart condition none is not replaced", () => {
    const restart = { condition: "none", delayMs: 1_000, maxAttempts: 0, windowMs: 0 } as const;
    const world = running(template({ restart }));
    const [task] = world.live("web");
    if (task === undefined) expect.fail("no task");
    world.status(task.id, { state: "failed", exhausted: true });
    world.run(60_000);
    expect(world.live("web").map((one) => one.id)).toContain(task.id);
    expect(world.plan()).toEqual([]);
  });

  test("with restart condition `any`, a task that exits successfully and has no attempts left is replaced", () => {
    const world = running();
    const [task] = world.live("web");
    if (task === undefined) expect.fail("no task");
    world.status(task.id, { state: "complete", exitCode: 0, exhausted: true });
    world.run(10_000);
    expect(world.live("web").map((one) => one.id)).not.toContain(task.id);
    expect(world.running("web")).toHaveLength(3);
    expect(world.plan()).toEqual([]);
  });
});

describe("a slot whose old version never worked", () => {
  test("once a newer service version works, all tasks of a version that never worked are removed, even on a draining node", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    world.broken.add("bad");
    world.deploy("web", { kind: "replicated", replicas: 1 }, template({ image: "bad" }), { parallelism: 0 });
    world.run(3_000);
    const [first] = world.live("web");
    world.availability(asId(first?.nodeId ?? ""), "drain");
    world.run(3_000);
    expect(world.live("web")).toHaveLength(2);
    world.deploy("web", { kind: "replicated", replicas: 1 }, template({ image: "good" }), {
      parallelism: 0,
      order: "start-first",
    });
    world.run(30_000);
    expect(world.live("web").map((task) => task.specVersion)).toEqual([2]);
    expect(world.plan()).toEqual([]);
  });
});

describe("a lost node that returns", () => {
  test("a replacement task is removed if the original task turns out to have completed while the original's node was lost", () => {
    const one = { kind: "replicated", replicas: 1 } as const;
    const world = new WorldModel();
    for (const name of ["n1", "n2"]) world.node(name);
    world.deploy("web", one, template({ restart: UNTIL_DONE }));
    world.run(12_000);
    const original = world.live("web")[0] ?? expect.fail("nothing runs");
    const away = original?.nodeId ?? expect.fail("it runs nowhere");
    world.lose(away);
    world.planUntilIdle();
    expect(world.live("web")).toHaveLength(2);
    world.presence.set(away, "ready");
    world.status(original.id, { state: "complete", exitCode: 0, exhausted: true });
    world.planUntilIdle();
    expect(world.live("web")).toEqual([original]);
    expect(world.plan()).toEqual([]);
  });
});

describe("a slot whose healthy task is on a draining node", () => {
  test("a drain during a failing update removes the failed task and moves the working version to another node", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2"]) world.node(name);
    const one = { kind: "replicated", replicas: 1 } as const;
    const update = { order: "start-first", failureAction: "rollback" } as const;
    world.deploy("web", one, template({ image: "good" }), update);
    world.run(12_000);
    const [working] = world.live("web");
    world.broken.add("bad");
    world.deploy("web", one, template({ image: "bad" }), update);
    world.planUntilIdle();
    world.availability(asId(working?.nodeId ?? ""), "drain");
    world.run(30_000);
    expect(world.live("web")).toMatchObject([{ specVersion: 1 }]);
    expect(world.live("web")[0]?.nodeId).not.toBe(working?.nodeId);
    expect(world.plan()).toEqual([]);
  });

  test("an updated task leaves a draining node during a failed update, even if its replacement was replaced while the node was lost", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2"]) world.node(name);
    world.availability(N2, "pause");
    const two = { kind: "replicated", replicas: 2 } as const;
    const update = { order: "start-first", failureAction: "pause" } as const;
    world.deploy("web", two, template({ image: "v1" }), update);
    world.run(12_000);
    world.deploy("web", two, template({ image: "v2" }), { ...update, delayMs: 10_000 });
    world.run(8_000);
    world.broken.add("v2");
    world.run(30_000);
    expect(world.state.rollout.get("web")?.state).toBe("paused");
    expect(world.running("web")).toContainEqual(expect.objectContaining({ specVersion: 2, slot: 1, nodeId: N1 }));
    world.availability(N2, "active");
    world.availability(N1, "drain");
    world.planUntilIdle();
    expect(world.live("web")).toContainEqual(expect.objectContaining({ specVersion: 1, slot: 1, nodeId: N2 }));
    world.lose(N1);
    world.availability(N2, "drain");
    world.run(10_000);
    world.reconnect(N1);
    world.run(60_000);
    const firstReplica = () => world.running("web").filter(({ slot }) => slot === 1);
    expect(firstReplica()).toEqual([]);
    world.availability(N2, "active");
    world.run(30_000);
    expect(firstReplica()).toMatchObject([{ specVersion: 1, nodeId: N2 }]);
  });

  test("a task on a draining node is stopped once its replacement has completed", () => {
    const world = running(template({ restart: UNTIL_DONE }));
    world.availability(N1, "drain");
    world.planUntilIdle();
    const next = world.live("web").find((task) => task.replaces !== undefined);
    expect(next?.nodeId).not.toBe(N1);
    world.status(next?.id ?? asId("none"), { state: "complete", exitCode: 0, exhausted: true });
    world.run(30_000);
    expect(nodesOf(world)).not.toContain(N1);
    expect(world.live("web")).toHaveLength(3);
    expect(world.plan()).toEqual([]);
  });

  test("when a node is drained during a paused rollout, a new-version task there is removed without replacement if the old task it was to replace still runs", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    const one = { kind: "replicated", replicas: 1 } as const;
    world.deploy("web", one, template());
    world.run(12_000);
    const [before] = world.live("web");
    world.deploy("web", one, template({ image: "web:v2" }), { order: "start-first", progressDeadlineMs: 3_000 });
    world.planUntilIdle();
    const next = world.live("web").find((task) => task.specVersion === 2);
    world.availability(asId(next?.nodeId ?? ""), "drain");
    world.nowMs += 4_000;
    world.planUntilIdle();
    expect(world.state.rollout.get("web")?.state).toBe("paused");
    world.run(12_000);
    expect(world.live("web").map(({ id }) => id)).toEqual([before?.id]);
    expect(world.plan()).toEqual([]);
  });

  test("when a node is drained during a forced restart, the new task moves to another node and the old task is stopped", () => {
    const world = new WorldModel();
    for (const name of ["n1", "n2", "n3"]) world.node(name);
    world.deploy("web", { kind: "replicated", replicas: 1 }, template(), { order: "start-first" });
    world.run(12_000);
    const service = world.state.service.get("web");
    if (service === undefined) expect.fail("no service");
    world.state.service.set("web", { ...service, forceUpdateCount: 1 });
    world.planUntilIdle();
    const next = world.live("web").find((task) => task.forceUpdateCount === 1);
    world.availability(asId(next?.nodeId ?? ""), "drain");
    world.run(20_000);
    expect(world.live("web")).toMatchObject([{ forceUpdateCount: 1 }]);
    expect(world.live("web")[0]?.nodeId).not.toBe(next?.nodeId);
    expect(world.state.rollout.get("web")?.state).toBe("completed");
    expect(world.plan()).toEqual([]);
  });
});

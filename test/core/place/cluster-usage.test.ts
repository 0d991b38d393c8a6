// Tests the parts of the cluster's usage that are computed on demand: the counts of a service's tasks and the free
// addresses. Whenever they are first asked for, they must equal a plain count of the tasks.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { asId, type NodeId } from "#core/base/ids.ts";
import type { Task } from "#core/model/records.ts";
import { ClusterUsage } from "#core/place/cluster-usage.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const NODE_IDS = ["n1", "n2"].map((name) => asId<"node">(name));
const SERVICE_IDS = ["a", "b"].map((name) => asId<"service">(name));

function createModel(): WorldModel {
  const model = new WorldModel();
  for (const id of NODE_IDS) model.node(id);
  for (const id of SERVICE_IDS) model.deploy(id, { kind: "replicated", replicas: 3 }, template());
  return model;
}

function taskOf(number: number, fields: Partial<Task>): Task & { readonly nodeId: NodeId } {
  return {
    id: asId(`t${number}`),
    serviceId: asId("a"),
    slot: number,
    specVersion: 1,
    forceUpdateCount: 0,
    desired: "running",
    desiredReason: "",
    createdAtMs: number,
    volumes: [],
    hostPorts: [],
    weight: 100,
    ...fields,
    nodeId: fields.nodeId ?? asId("n1"),
  };
}

const anyTask = fc.record({
  serviceId: fc.constantFrom(...SERVICE_IDS),
  nodeId: fc.constantFrom(...NODE_IDS),
  desired: fc.constantFrom<Task["desired"][]>("running", "running", "shutdown"),
  forceUpdateCount: fc.nat({ max: 1 }),
});

const anyAction = fc.record({
  kind: fc.constantFrom("allocate", "stop", "ask", "ask without"),
  fields: anyTask,
  pick: fc.nat({ max: 20 }),
});

function expectCounts(cluster: ClusterUsage, id: Task["serviceId"], tasks: readonly Task[], stopped: Set<Task>): void {
  for (const { node, countsOf } of cluster.nodes) {
    const own = tasks.filter((task) => task.serviceId === id && task.nodeId === node.id && task.desired === "running");
    const active = own.filter((task) => !stopped.has(task)).length;
    const restarted = [...countsOf(id).byTemplate].find(([key]) => key.startsWith(`${id}/1/`))?.[1] ?? 0;
    expect(countsOf(id)).toMatchObject({ total: own.length, active });
    expect(restarted).toBe(own.filter(({ forceUpdateCount }) => forceUpdateCount === 1).length);
    expect(cluster.nodesWithService(id).some((usage) => usage.node === node)).toBe(active > 0);
  }
}

test("the counts of a service's tasks on each node are right after any placements and stops", async () => {
  await fc.assert(
    fc.property(fc.array(anyTask), fc.array(anyAction), (stored, actions) => {
      const { state } = createModel();
      const tasks = stored.map((fields, index) => taskOf(index, fields));
      for (const task of tasks) state.task.set(task.id, task);
      const cluster = new ClusterUsage(state, true);
      const stopped = new Set<Task>();
      for (const { kind, fields, pick } of actions) {
        const [picked, added] = [tasks[pick % tasks.length], taskOf(tasks.length, fields)];
        if (kind === "allocate") {
          tasks.push(added);
          cluster.allocate(added, added.nodeId);
        } else if (kind === "ask" || picked === undefined) {
          expectCounts(cluster, fields.serviceId, tasks, stopped);
        } else if (kind === "stop") {
          stopped.add(picked);
          cluster.markTerminating(picked);
        } else {
          const others = tasks.filter((task) => task !== picked);
          cluster.withoutTask(picked, () => expectCounts(cluster, fields.serviceId, others, stopped));
        }
      }
      for (const id of SERVICE_IDS) expectCounts(cluster, id, tasks, stopped);
    }),
    { seed: 1, numRuns: 300 },
  );
});

test("a node has a free address until 241 different ones are in use, however many tasks share them", () => {
  const model = createModel();
  const cluster = new ClusterUsage(model.state, true);
  const { addresses } = cluster.usageOf(asId("n1")) ?? expect.fail("n1 exists");
  let last = taskOf(0, {});
  for (let number = 1; number <= 241; number++) {
    expect(addresses.hasFree(model.world())).toBe(true);
    last = taskOf(number, { address: addresses.next(model.world()) ?? expect.fail("an address is free") });
    cluster.allocate(last, last.nodeId);
    if (number <= 5) cluster.allocate({ ...last, id: asId(`twin${number}`) }, last.nodeId);
  }
  expect(last.address).toMatch(/\.250$/);
  expect(cluster.withoutTask(last, () => addresses.hasFree(model.world()))).toBe(true);
  expect(addresses.hasFree(model.world())).toBe(false);
  expect(addresses.next(model.world())).toBeUndefined();
});

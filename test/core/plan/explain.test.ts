// Tests what `davit service explain` reports about each node, for running, waiting, global and co-located services.

import { describe, expect, test } from "vitest";
import { explainService, type ServiceExplanation } from "#core/plan/explain.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";
import { nodeId, nodes, placing, replicated } from "../place/placing.ts";

function explained(world: WorldModel, name: string): ServiceExplanation {
  const service = world.state.service.get(name);
  if (service === undefined) expect.fail(`no service ${name}`);
  return explainService(world.world(), world.nowMs, service);
}

function nodeRows({ nodes: list }: ServiceExplanation): readonly (readonly [string, number, number | string])[] {
  return list.map(({ node, taskCount, rank, reason }) => [node.name, taskCount, rank ?? reason]);
}

describe("service explain", () => {
  test("`service explain` ranks the nodes for an additional task in the same order as the scheduler", () => {
    const world = nodes(3);
    world.deploy("web", replicated(4), placing({}, { cpus: 0.5 }));
    world.run(3_000);
    const before = explained(world, "web");
    expect(nodeRows(before)).toEqual([
      ["n2", 1, 1],
      ["n3", 1, 2],
      ["n1", 2, 3],
    ]);
    world.scale("web", 5);
    world.run(3_000);
    expect(nodeRows(explained(world, "web")).find(([name]) => name === "n2")?.[1]).toBe(2);
    expect(world.plan()).toEqual([]);
  });

  test("`service explain` describes the first waiting task and lists for every node why the task cannot run there", () => {
    const world = nodes(2, (at) => ({ disk: at === 1 ? "ssd" : "hdd" }));
    const onSsd = placing(
      { constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] },
      { cpus: 2 },
    );
    world.deploy("web", replicated(4), onSsd);
    world.run(3_000);
    const { checkedTask, waiting, nodes: list } = explained(world, "web");
    expect(checkedTask?.slot).toBe(3);
    expect(waiting).toEqual([
      { reason: "1 node lacks 2 CPUs free; 1 node lacks label disk=ssd", tasks: ["web.3", "web.4"] },
    ]);
    expect(list.map(({ node, reason }) => [node.name, reason])).toEqual([
      ["n1", "lacks 2 CPUs free"],
      ["n2", "lacks label disk=ssd"],
    ]);
  });

  test("for a global service, `service explain` checks on each node whether that node's task can run", () => {
    const world = nodes(3);
    world.deploy("agent", { kind: "global" }, placing({}));
    world.run(3_000);
    world.availability(nodeId("n2"), "drain");
    world.run(5_000);
    expect(
      explained(world, "agent").nodes.map(({ node, isEligible, reason }) => [node.name, isEligible, reason]),
    ).toEqual([
      ["n1", true, ""],
      ["n2", false, "is draining"],
      ["n3", true, ""],
    ]);
  });

  test("`service explain` shows that a task which must run next to another task can use only that task's node", () => {
    const world = nodes(2);
    world.deploy("db", replicated(1), placing({}));
    world.run(3_000);
    world.availability(nodeId("n1"), "pause");
    world.deploy("cache", replicated(1), placing({ with: "db" }));
    world.run(1_000);
    const { checkedTask, nodes: list } = explained(world, "cache");
    expect(checkedTask?.waitReason).toBe("n1, where db.1 is, is paused");
    expect(list.map(({ node, reason }) => [node.name, reason])).toEqual([
      ["n1", "is paused"],
      ["n2", "is not n1, where db.1 is"],
    ]);
  });
});

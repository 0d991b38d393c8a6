// Tests which nodes meet constraints on `node.role`: promoted nodes, or else the coordinator's host.

import { expect, test } from "vitest";
import { DefaultManagerController } from "#coordinator/nodes/default-manager-controller.ts";
import type { Command } from "#core/commands/base/command.ts";
import { removeNode, updateNode } from "#core/commands/nodes/nodes.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { parseConstraint } from "#core/facts/nodes/constraint.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

function cluster() {
  const model = new WorldModel();
  const ids = { n1: model.node("n1"), n2: model.node("n2"), n3: model.node("n3") };
  const clock = new FakeClock();
  const context = controllerContext(clock, model);
  const settle = async (): Promise<void> => {
    await clock.advance(1_000);
    model.run(20_000);
  };
  const commit = async <Result>(command: Command<Result>): Promise<Result> => {
    const { result } = await context.queue.commit((state) => command(state, commandContext(model.nowMs)));
    await settle();
    return result;
  };
  let controller: DefaultManagerController | undefined;
  const startCoordinatorOn = async (name: keyof typeof ids | "another machine"): Promise<void> => {
    controller?.stop();
    controller = new DefaultManagerController(context, () => (name === "another machine" ? undefined : ids[name]));
    controller.start();
    await settle();
  };
  /** Deploys a global service, so that its tasks show all nodes that meet the constraint. */
  const deploy = (stack: string, text: string) => {
    const parsed = parseConstraint(text);
    if ("problem" in parsed) expect.fail(parsed.problem);
    const placement = { constraints: [parsed.constraint], spreadOver: [], maxPerNode: 0, platforms: [] };
    const service = serviceOf(stack, "app", { template: { placement } });
    return commit(deployStack(stackOf(stack, [{ ...service, mode: { kind: "global" } }])));
  };
  const tasksOf = (stack: string) =>
    model.live([...model.state.service.values()].find((service) => service.stack === stack)?.id ?? "");
  const nodesOf = (stack: string): readonly string[] =>
    tasksOf(stack)
      .map(({ nodeId }) => model.state.node.get(nodeId ?? "")?.name ?? "")
      .toSorted();
  const setRole = (ref: string, role: "manager" | "worker") => commit(updateNode({ ref, patch: { role } }));
  return { tasksOf, ids, commit, startCoordinatorOn, deploy, nodesOf, setRole };
}

test.each(["node.role == manager", "node.role != worker", "node.role in (manager)"])(
  "while no node is promoted, '%s' means the coordinator's host",
  async (constraint) => {
    const { startCoordinatorOn, deploy, nodesOf } = cluster();
    await startCoordinatorOn("n2");
    expect((await deploy("proxy", constraint)).warnings).toEqual([]);
    expect(nodesOf("proxy")).toEqual(["n2"]);
  },
);

test.each(["node.role == worker", "node.role != manager", "node.role notin (manager)"])(
  "the choice of a default manager replaces no task that has the constraint '%s'",
  async (constraint) => {
    const { tasksOf, startCoordinatorOn, deploy, nodesOf } = cluster();
    await deploy("shop", constraint);
    const tasks = tasksOf("shop");
    await startCoordinatorOn("n2");
    await deploy("proxy", "node.role == manager");
    expect(nodesOf("shop")).toEqual(["n1", "n2", "n3"]);
    expect(tasksOf("shop")).toEqual(tasks);
  },
);

test("the default manager follows the coordinator only until a service asks for a manager", async () => {
  const { startCoordinatorOn, deploy, nodesOf } = cluster();
  await startCoordinatorOn("n1");
  await startCoordinatorOn("n2");
  await deploy("proxy", "node.role == manager");
  await startCoordinatorOn("n3");
  expect(nodesOf("proxy")).toEqual(["n2"]);
});

test("promoted nodes replace the default manager and are no workers, until the last one is demoted", async () => {
  const { startCoordinatorOn, deploy, nodesOf, setRole } = cluster();
  await startCoordinatorOn("n1");
  await deploy("proxy", "node.role == manager");
  await deploy("shop", "node.role == worker");
  await setRole("n2", "manager");
  await setRole("n3", "manager");
  expect([nodesOf("proxy"), nodesOf("shop")]).toEqual([["n2", "n3"], ["n1"]]);
  await setRole("n2", "worker");
  await setRole("n3", "worker");
  expect([nodesOf("proxy"), nodesOf("shop")]).toEqual([["n1"], ["n1", "n2", "n3"]]);
});

test("other changes of a node keep its role, and the role 'worker' keeps the default manager", async () => {
  const { commit, startCoordinatorOn, deploy, nodesOf, setRole } = cluster();
  await startCoordinatorOn("n1");
  await deploy("proxy", "node.role == manager");
  await startCoordinatorOn("n2");
  await setRole("n1", "worker");
  expect(nodesOf("proxy")).toEqual(["n1"]);
  await setRole("n3", "manager");
  await commit(updateNode({ ref: "n3", patch: { labels: { disk: "ssd" } } }));
  expect(nodesOf("proxy")).toEqual(["n3"]);
});

test("when the default manager is removed, the coordinator's host takes its place", async () => {
  const { ids, commit, startCoordinatorOn, deploy, nodesOf } = cluster();
  await startCoordinatorOn("n1");
  await deploy("proxy", "node.role == manager");
  await startCoordinatorOn("n2");
  await commit(removeNode(ids.n1));
  expect(nodesOf("proxy")).toEqual(["n2"]);
});

test("if the coordinator's host is no node, a deployment that needs a manager says how to promote one", async () => {
  const { startCoordinatorOn, deploy, nodesOf } = cluster();
  await startCoordinatorOn("another machine");
  const { warnings } = await deploy("proxy", "node.role == manager");
  expect(warnings).toEqual([
    "proxy_app: no node meets 'node.role == manager': `davit node update NODE --role manager`",
  ]);
  expect(nodesOf("proxy")).toEqual([]);
});

// Tests that decisions about the main site do not wait for edge nodes, and that a site's own tasks still do.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { RoutePropagation } from "#api/views/services/route-propagation.ts";
import { nodesToRead } from "#core/autoscale/load.ts";
import type { NodeId } from "#core/base/ids.ts";
import { chooseReaderNode } from "#core/commands/backups/due-backups.ts";
import { syncFunctionRuntime } from "#core/commands/services/function-runtime.ts";
import { planIdleScaleDown } from "#core/commands/services/idle-scaling.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { planDataDeletion } from "#core/commands/volumes/volume-deletions.ts";
import { volumeBlockReason } from "#core/facts/volumes/blocked-volumes.ts";
import { evaluateAcceptance } from "#core/lease/acceptance.ts";
import { nodesWithPossibleLogs } from "#core/logs/select-logs.ts";
import { FUNCTION_IMAGE } from "#core/model/functions/function.ts";
import type { NodeStatus } from "#core/model/records.ts";
import { applyChanges, copyState, type State } from "#core/model/world.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import { majorityRoutes } from "#core/restore/reports.ts";
import { reconcileInventories } from "#core/volume-history/reconcile-inventories.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { templateFor, withSites } from "#test/fakes/sites.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";
import { reportsOf } from "../../restore/restored-world.ts";

const ONE = { kind: "replicated", replicas: 1 } as const;

/** The service `web` runs in the main site, and `till` on shop1. */
function cluster(changesOf: (name: string) => Parameters<typeof templateFor>[1] = () => ({})) {
  const sites = withSites();
  const { world } = sites;
  for (const name of ["web", "till"]) world.volume(name);
  world.deploy("web", ONE, templateFor("node.site == main", changesOf("web")));
  world.deploy("till", ONE, templateFor("node.hostname == shop1", changesOf("till")));
  world.run(12_000);
  return sites;
}

function applyRoutes(world: WorldModel, ids: readonly NodeId[]): void {
  for (const id of ids) world.progress.set(id, { routesApplied: 100, assignmentsApplied: 100 });
}

function report(world: WorldModel, id: NodeId, facts: Partial<NodeStatus>): void {
  world.state.nodeStatus.set(id, { ...(world.state.nodeStatus.get(id) ?? expect.fail("no such node")), ...facts });
}

describe("routes", () => {
  test("a stop waits for the routes of the main site and of the task's own site, and of no other", () => {
    const { world, n1, shop1, shop2 } = cluster();
    world.routesGeneration = 5;
    applyRoutes(world, [n1, shop1]);
    for (const name of ["web", "till"]) world.scale(name, 0);
    const desiredStates = (): readonly unknown[] => {
      world.planUntilIdle();
      return ["web", "till"].map((name) => world.tasks(name)[0]?.desired);
    };
    expect(desiredStates()).toEqual(["shutdown", "running"]);
    applyRoutes(world, [shop2]);
    expect(desiredStates()).toEqual(["shutdown", "shutdown"]);
  });

  test("a deployment waits for the routes of an edge node only if the service runs in its site", () => {
    const { world, n1, shop1 } = cluster();
    applyRoutes(world, [n1, shop1]);
    const views = ["web", "till"].map((name) => progressView(world.world(), name, false));
    const results = new RoutePropagation().apply({ world: world.world(), revision: 5, nowMs: 0 }, views);
    expect(results.map(({ done }) => done)).toEqual([true, false]);
  });
});

describe("a silent edge node", () => {
  test("a deployment that fits nowhere waits for the node only if the service asks for it", () => {
    const { world, n1, lab1 } = withSites();
    world.availability(n1, "pause");
    world.presence.set(lab1, "silent");
    world.deploy("web", ONE, templateFor("node.site == main"));
    world.deploy("probe", ONE, templateFor("node.site == lab"));
    world.run(1_000);
    expect(["web", "probe"].map((name) => progressView(world.world(), name, false).done)).toEqual([true, false]);
  });

  test.each(["silent", "lost"] as const)("only the services of its own site stay awake while it is %s", (presence) => {
    const { world, shop2 } = cluster();
    for (const [id, version] of world.state.serviceVersion)
      world.state.serviceVersion.set(id, {
        ...version,
        spec: { ...version.spec, scale: { min: 0, idleMs: 1_000, ports: [80] } },
      });
    world.presence.set(shop2, presence);
    expect(planIdleScaleDown(world.world(), () => 0, 2_000).idleServiceIds).toEqual(["web"]);
  });

  test("the removal of a service does not wait for its task there", () => {
    const { world, shop1 } = cluster();
    world.presence.set(shop1, "silent");
    world.state.service.delete("till");
    world.run(1_000);
    expect(progressView(world.world(), "till", false)).toMatchObject({ done: true, state: "removed" });
  });
});

describe("which edge nodes are asked", () => {
  test("requests are counted in the main site and in the sites of the service's tasks", () => {
    const { world } = cluster();
    const namesFor = (name: string): string =>
      nodesToRead(world.world(), { max: 3, requestsPerSecond: 5 } as never, world.tasks(name))
        .map((node) => node.name)
        .join();
    expect(["web", "till"].map(namesFor)).toEqual(["n1", "n1,shop1,shop2"]);
  });

  test("old logs are searched on the edge nodes that a service asks for, and everywhere if it was removed", () => {
    const { world } = cluster();
    const namesFor = (name: string): string =>
      nodesWithPossibleLogs(world.state, { services: [name], taskRefs: [], includesHistory: true })
        .map((node) => node.name)
        .join();
    expect(["web", "till", "gone"].map(namesFor)).toEqual(["n1", "n1,shop1", "n1,shop1,shop2,lab1"]);
  });

  test("a volume's data is deleted, and its backups are read, on no edge node that cannot have the data", () => {
    const { world, n1 } = cluster((volume) => ({ volume }));
    const volume = world.state.volume.get("web") ?? expect.fail("no volume");
    expect(planDataDeletion(world.state, volume, 0).changes).toMatchObject([{ record: { targets: [{ nodeId: n1 }] } }]);
    world.presence.set(n1, "silent");
    expect(chooseReaderNode(world.world(), volume.id)).toBeUndefined();
  });

  test("a program on an edge node takes a published port only from the services of its site", () => {
    const { world, shop2 } = withSites();
    report(world, shop2, { listeners: [{ protocol: "tcp", port: 8080 }] });
    const ports = [{ target: 80, published: { from: 8080, to: 8080 }, protocol: "tcp", mode: "ingress" }] as const;
    const deploy = (constraint: string) => () => {
      const spec = serviceOf("shop", "web", { template: templateFor(constraint, { ports: [...ports] }) });
      deployStack(stackOf("shop", [spec]))(world.state, commandContext(0));
    };
    expect(deploy("node.site == main")).not.toThrow();
    expect(deploy("node.hostname == shop1")).toThrow("in use on shop2");
  });
});

test("edge nodes have no vote on a coordinator", () => {
  const { world, n1, shop1, shop2, lab1 } = withSites();
  const nodes = [...world.state.node.values()];
  const verdictWith = (mainVote: "accepts" | "refuses", edgeVote: "accepts" | "refuses"): string =>
    evaluateAcceptance(nodes, new Map([[n1, mainVote], ...[shop1, shop2, lab1].map((id) => [id, edgeVote] as const)]))
      .verdict;
  expect([verdictWith("accepts", "refuses"), verdictWith("refuses", "accepts")]).toEqual(["accepted", "refused"]);
});

test("a new function runtime restarts the functions of the main site and those of edge nodes separately", () => {
  const { world, n1, shop1 } = cluster(() => ({ image: FUNCTION_IMAGE }));
  const restartedAfter = (id: NodeId, functionRuntime: string): readonly string[] => {
    report(world, id, { functionRuntime });
    const { changes, events } = syncFunctionRuntime(world.state, 0);
    applyChanges(world.state, changes);
    return events.map(({ subject }) => subject.name);
  };
  for (const id of [n1, shop1]) restartedAfter(id, "old");
  expect([restartedAfter(n1, "new"), restartedAfter(shop1, "new")]).toEqual([["web"], ["till"]]);
});

describe("a restore of the coordinator", () => {
  function restoredFrom(backup: State, now: State): ReturnType<typeof copyState> {
    const state = copyState(backup);
    const reports = reportsOf(now, ["shop1", "shop2", "lab1", "lab2"]);
    applyChanges(state, blockVolumesUntilReported(backup, reports, { changes: [], notes: [] }).changes);
    return state;
  }

  /** Lets these nodes list their volumes, and returns the names of the volumes that are still blocked. */
  function blockedAfterAnswers(state: ReturnType<typeof copyState>, ids: readonly NodeId[]): readonly string[] {
    const inventories = new Map(ids.map((id) => [id, new Map()]));
    applyChanges(state, reconcileInventories(state, inventories, commandContext(0)).changes);
    return [...state.volume.values()].flatMap((volume) => (volumeBlockReason(state, volume) ? volume.name : []));
  }

  test("an offline edge node blocks only the volumes that it may have, until it answers", () => {
    const { world, n1, shop1 } = cluster((volume) => ({ volume }));
    const state = restoredFrom(world.state, world.state);
    expect(blockedAfterAnswers(state, [])).toEqual(["web", "till"]);
    expect(blockedAfterAnswers(state, [n1])).toEqual(["till"]);
    expect(blockedAfterAnswers(state, [n1])).toEqual(["till"]);
    expect(blockedAfterAnswers(state, [n1, shop1])).toEqual([]);
  });

  test("an edge node that joined after the backup blocks only the volumes of services that ask for it", () => {
    const { world, n1, shop1, shop2, lab1 } = withSites();
    for (const name of ["web", "probe"]) world.volume(name);
    world.deploy("web", ONE, templateFor("node.site == main", { volume: "web" }));
    world.deploy("probe", ONE, templateFor("node.site == lab", { volume: "probe" }));
    const backup = copyState(world.state);
    world.edgeNode("lab2", "lab");
    expect(blockedAfterAnswers(restoredFrom(backup, world.state), [n1, shop1, shop2, lab1])).toEqual(["probe"]);
  });

  test("the routes that edge nodes report do not outvote those of the main site", () => {
    const { world, n1 } = cluster();
    const reports = new Map(
      [...reportsOf(world.state)].map(([id, own]) => [id, id === n1 ? own : { ...own, routes: [] }]),
    );
    expect(majorityRoutes(world.state, reports)).toHaveLength(reports.get(n1)?.routes.length ?? -1);
  });
});

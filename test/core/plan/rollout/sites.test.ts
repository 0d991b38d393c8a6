// Tests which services run on edge nodes, and how rollouts treat sites.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { placementWarnings } from "#core/commands/warnings/placement-warnings.ts";
import { parseConstraint } from "#core/facts/nodes/constraint.ts";
import { SHORT_OUTAGE_MS } from "#core/plan/rollout/by-site.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import { ON_SSD } from "./rollout-fixtures.ts";

const GLOBAL = { kind: "global" } as const;

function threeSites() {
  const world = new WorldModel();
  world.node("n1");
  for (const name of ["shop1", "shop2", "lab1", "lab2"]) world.edgeNode(name, name.slice(0, -1));
  return world;
}

function constrained(texts: readonly string[], image = "web:v1") {
  const constraints = texts.map((text) => {
    const parsed = parseConstraint(text);
    return "constraint" in parsed ? parsed.constraint : expect.fail(parsed.problem);
  });
  return template({ image, placement: { ...ON_SSD, constraints } });
}

function nodesWith(world: WorldModel, version: number) {
  return world
    .running("web")
    .flatMap(({ specVersion, nodeId }) => (specVersion === version ? `${nodeId}` : []))
    .sort();
}

function silenceLab(world: WorldModel): void {
  for (const id of [asId<"node">("lab1"), asId<"node">("lab2")]) {
    world.presence.set(id, "silent");
    world.heardMs.set(id, world.nowMs);
  }
}

describe("placement", () => {
  test.each([
    [[], "n1"],
    [["node.site != shop"], "n1"],
    [["node.hostname == *1"], "n1"],
    [["node.platform.os == linux"], "n1"],
    [["node.site == main"], "n1"],
    [["node.site == shop"], "shop1 shop2"],
    [["node.site in (main, lab)"], "lab1 lab2 n1"],
    [["node.site != main"], "lab1 lab2 shop1 shop2"],
    [["node.edge == true", "node.site != shop"], "lab1 lab2"],
    [["node.site == *"], "lab1 lab2 n1 shop1 shop2"],
    [["node.hostname == shop2"], "shop2"],
  ])("a global service with the constraints %j runs on %s", (texts, expected) => {
    const world = threeSites();
    world.deploy("web", GLOBAL, constrained(texts));
    world.run(12_000);
    expect(nodesWith(world, 1).join(" ")).toBe(expected);
  });

  test("a replicated service waits rather than run on an edge node that it does not ask for", () => {
    const world = threeSites();
    world.availability(asId("n1"), "drain");
    world.deploy("web", { kind: "replicated", replicas: 1 }, template());
    world.run(12_000);
    expect(world.running("web")).toEqual([]);
    expect(JSON.stringify(world.tasks("web"))).toContain("edge nodes, which the service does not ask for");
  });

  test("a deployment warns if only edge nodes meet constraints that do not ask for them", () => {
    const world = threeSites();
    world.deploy("web", GLOBAL, constrained(["node.hostname == shop*"]));
    const specs = [...world.state.serviceVersion.values()].map(({ spec }) => spec);
    expect(placementWarnings(world.state, specs)).toEqual([expect.stringContaining("add 'node.edge == true'")]);
  });

  test("node.edge takes only true or false", () => {
    expect(parseConstraint("node.edge == yes")).toEqual({ problem: expect.stringContaining("true or false") });
  });
});

describe("rollouts", () => {
  function runningOn(constraint: string) {
    const world = threeSites();
    world.deploy("web", GLOBAL, constrained([constraint]));
    world.run(12_000);
    const update = () =>
      world.deploy("web", GLOBAL, constrained([constraint], "web:v2"), { parallelism: 0, bySite: true });
    return { world, update };
  }

  test("by_site updates the main site first, and then each other site as a whole", () => {
    const { world, update } = runningOn("node.site == *");
    update();
    const stages = new Set<string>();
    world.run(30_000, () => stages.add(nodesWith(world, 2).join(" ")));
    expect([...stages].filter(Boolean)).toEqual(["n1", "lab1 lab2 n1", "lab1 lab2 n1 shop1 shop2"]);
    expect(world.state.rollout.get("web")?.state).toBe("completed");
  });

  test("a version that fails in one site does not reach the next", () => {
    const { world, update } = runningOn("node.edge == true");
    world.broken.add("web:v2");
    update();
    world.run(60_000);
    expect(world.state.rollout.get("web")?.state).toBe("paused");
    expect(
      world.tasks("web").filter(({ specVersion, nodeId }) => specVersion === 2 && nodeId?.startsWith("shop")),
    ).toEqual([]);
  });

  test.each(["silent", "lost"] as const)("a %s site delays no update, and gets it when it is back", (presence) => {
    const { world, update } = runningOn("node.edge == true");
    const offline = [asId<"node">("lab1"), asId<"node">("lab2")];
    for (const id of offline) {
      if (presence === "lost") world.lose(id);
      else world.presence.set(id, presence);
    }
    update();
    world.run(30_000);
    expect(nodesWith(world, 2)).toEqual(["shop1", "shop2"]);
    expect(world.state.rollout.get("web")).toMatchObject({
      state: "completed",
      message: expect.stringContaining("when they are back: lab1, lab2"),
    });
    for (const id of offline) world.reconnect(id);
    world.run(30_000);
    expect([nodesWith(world, 1), nodesWith(world, 2)]).toEqual([[], ["lab1", "lab2", "shop1", "shop2"]]);
  });

  test("a site that goes offline during its update keeps its turn for a short time", () => {
    const { world, update } = runningOn("node.edge == true");
    update();
    world.planUntilIdle();
    world.stepAgents();
    silenceLab(world);
    world.run(SHORT_OUTAGE_MS + 15_000);
    expect(nodesWith(world, 1)).toEqual(expect.arrayContaining(["shop1", "shop2"]));
    world.run(40_000);
    expect(nodesWith(world, 2)).toEqual(expect.arrayContaining(["shop1", "shop2"]));
  });

  test("a site that turns out to be offline before its update has reached it does not keep its turn", () => {
    const { world, update } = runningOn("node.edge == true");
    update();
    world.planUntilIdle();
    silenceLab(world);
    world.run(30_000);
    expect(nodesWith(world, 2)).toEqual(expect.arrayContaining(["shop1", "shop2"]));
  });

  test("a node that is back gets the update, although it cannot create the new containers at first", () => {
    const world = threeSites();
    const deploy = (image: string) =>
      world.deploy("web", { kind: "replicated", replicas: 3 }, constrained(["node.hostname == lab1"], image));
    deploy("web:v1");
    world.run(30_000);
    silenceLab(world);
    deploy("web:v2");
    world.run(60_000);
    expect(world.state.rollout.get("web")?.state).toBe("completed");
    world.missing.add("web:v2");
    world.reconnect(asId("lab1"));
    world.run(10_000);
    expect(nodesWith(world, 1)).toHaveLength(3);
    world.missing.clear();
    world.run(30_000, () => expect(world.running("web").length).toBeGreaterThanOrEqual(2));
    expect(nodesWith(world, 2)).toHaveLength(3);
  });

  test("a version whose nodes are all offline becomes stable only after it has run on one that is back", () => {
    const { world, update } = runningOn("node.hostname == lab1");
    world.lose(asId("lab1"));
    update();
    world.run(30_000);
    expect(world.state.rollout.get("web")?.message).toMatch(/^no task runs it yet/);
    expect(world.state.serviceVersion.get("web/2")?.stable).toBe(false);
    world.reconnect(asId("lab1"));
    world.run(3_000);
    expect(world.state.serviceVersion.get("web/2")?.stable).toBe(false);
    world.run(30_000);
    expect(world.state.serviceVersion.get("web/2")?.stable).toBe(true);
  });
});

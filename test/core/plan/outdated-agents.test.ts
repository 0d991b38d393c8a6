// Tests a node that comes back with an agent from before the previous release: it keeps its tasks, and gets no new ones.

import { expect, test } from "vitest";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const ONE = { kind: "replicated", replicas: 1 } as const;
const CASES: readonly (readonly [string, ServiceSpec["mode"], { readonly volume?: string }])[] = [
  ["a replica", ONE, {}],
  ["a replica with data", ONE, { volume: "data" }],
  ["a global task", { kind: "global" }, {}],
  ["a global task with data", { kind: "global" }, { volume: "data" }],
];

test.each(CASES)("an outdated agent keeps %s, whose update waits for the upgrade", (_, mode, mounts) => {
  const world = new WorldModel();
  const node = world.node("n1");
  world.volume("data");
  world.deploy("app", mode, template({ image: "app:1", ...mounts }));
  world.run(12_000);
  const before = world.running("app");
  world.useOldAgent(node);
  world.run(120_000);
  expect(world.running("app")).toEqual(before);
  world.deploy("app", mode, template({ image: "app:2", ...mounts }));
  world.run(120_000);
  expect(world.running("app").map(({ id }) => id)).toEqual(before.map(({ id }) => id));
  world.useOldAgent(node, PREVIOUS_RELEASE.protocol);
  world.run(120_000);
  expect(world.running("app").map(({ specVersion }) => specVersion)).toEqual([2]);
  expect(world.plan()).toEqual([]);
});

test("new tasks avoid an outdated agent, and say why if there is no other node", () => {
  const world = new WorldModel();
  world.useOldAgent(world.node("n1"));
  world.deploy("app", ONE, template());
  world.run(12_000);
  expect(world.live("app")[0]?.waitReason).toContain("has an agent older than 0.6.0: run `davit upgrade`");
  const other = world.node("n2");
  world.useOldAgent(other, PREVIOUS_RELEASE.protocol);
  world.run(12_000);
  expect(world.running("app").map(({ nodeId }) => nodeId)).toEqual([other]);
  expect(world.plan()).toEqual([]);
});

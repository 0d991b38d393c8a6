// Tests which nodes get their assignments again after a commit.

import { expect, test } from "vitest";
import { NodeTaskIndex } from "#coordinator/sessions/sessions.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

test("new limits on logs are sent to every node, even if none of its tasks changes", () => {
  const model = new WorldModel();
  model.node("n1");
  model.node("n2");
  const { state } = model;
  const record = { ...clusterOf(state), logRetention: { maxAgeMs: 0, maxBytes: 0 } };
  const affected = new NodeTaskIndex(state).trackChanges([{ op: "put", kind: "cluster", record }], state);
  expect([...affected]).toEqual(["n1", "n2"]);
});

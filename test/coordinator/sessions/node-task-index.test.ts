// Tests which nodes get their assignments again after a commit.

import { expect, test } from "vitest";
import { NodeTaskIndex } from "#coordinator/sessions/sessions.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { ServiceVersion } from "#core/model/records.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

test("new limits on logs are sent to every node, even if none of its tasks changes", () => {
  const model = new WorldModel();
  model.node("n1");
  model.node("n2");
  const { state } = model;
  const record = { ...clusterOf(state), logRetention: { maxAgeMs: 0, maxBytes: 0 } };
  const affected = new NodeTaskIndex(state).trackChanges([{ op: "put", kind: "cluster", record }], state);
  expect([...affected.changed]).toEqual(["n1", "n2"]);
});

test("a rewritten version concerns the nodes of its tasks, unless only the outcome of its rollout has changed", () => {
  const model = new WorldModel();
  model.node("n1");
  model.deploy("web", { kind: "replicated", replicas: 1 }, template());
  model.planUntilIdle();
  const index = new NodeTaskIndex(model.state);
  let record = model.state.serviceVersion.get("web/1") ?? expect.unreachable();
  const rewrite = (fields: Partial<ServiceVersion>): unknown => {
    record = { ...record, ...fields };
    const { changed, proven } = index.trackChanges([{ op: "put", kind: "serviceVersion", record }], model.state);
    return { changed: [...changed], proven: [...proven] };
  };
  expect(rewrite({ outcome: { state: "watching", message: "", atMs: 1 } })).toEqual({ changed: [], proven: [] });
  expect(rewrite({ stable: true })).toEqual({ changed: [], proven: ["n1"] });
  expect(rewrite({ imageDigest: "sha256:1" })).toEqual({ changed: ["n1"], proven: [] });
});

// Tests that the status decides by the kind of a node's ingress fault, whatever the words of its error.

import { expect, test } from "vitest";
import { serve } from "../serving.ts";

test.each([
  ["awaits_reload", []],
  ["rejected", [expect.stringContaining("Correct that route")]],
  [undefined, [expect.stringContaining("Remove the cause on the host")]],
] as const)("a node with a network error and the ingress fault %s gets its own remedy", async (fault, remedies) => {
  const { backend, client } = await serve();
  const { nodeStatus } = backend.model.state;
  const status = nodeStatus.get(backend.model.node("n1")) ?? expect.fail("no status");
  nodeStatus.set(status.id, { ...status, networkError: "ingress: any words", ...(fault && { ingressFault: fault }) });
  const { problems } = await client("GET /v1/status");
  expect(problems.filter(({ kind }) => kind === "node_degraded").map(({ remedy }) => remedy)).toEqual(remedies);
});

// Runs the commands that help the owner to find a fault on a host.

import { expect, test } from "vitest";
import { pasteRemedy } from "./owner.ts";
import { serveServices } from "./shop.ts";

test.each([
  ["node_mesh_down", { conditions: { mesh: { reason: "no peer answers" } } }],
  ["node_degraded", { networkError: "cannot create the bridge" }],
] as const)("the remedy for %s tests the node's network", async (kind, report) => {
  const serving = await serveServices();
  const { nodeStatus } = serving.backend.model.state;
  nodeStatus.set("n2", { ...(nodeStatus.get("n2") ?? expect.fail("no status")), ...report });
  expect(await pasteRemedy(serving, kind)).toContain("n2");
});

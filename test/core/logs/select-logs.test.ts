// Tests which tasks' logs a request without filters reads.

import { expect, test } from "vitest";
import { recentTaskLogs } from "#core/logs/select-logs.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

test("after an automatic rollback, the logs include the task that failed, until the next deployment", () => {
  const world = new WorldModel();
  world.node("n1");
  world.broken.add("web:v2");
  const versionsAfter = (image: string): readonly number[] => {
    world.deploy("web", { kind: "replicated", replicas: 1 }, template({ image }), { failureAction: "rollback" });
    world.run(20_000);
    const logs = recentTaskLogs(world.state, { services: ["web"], taskRefs: [], includesHistory: false });
    return logs.map(({ version }) => version).toSorted((a, b) => a - b);
  };
  expect(["web:v1", "web:v2", "web:v3"].map(versionsAfter)).toEqual([[1], [1, 2], [3]]);
});

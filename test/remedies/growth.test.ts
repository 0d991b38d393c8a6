// Runs the remedies for services that use up the disk or the memory of their host.

import { expect, test } from "vitest";
import type { NodeStatus } from "#core/model/records.ts";
import type { Serving } from "#test/api/serving.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { expectRemedyEnds, pasteRemedy, problemOf } from "./owner.ts";
import { reportTasks, serveServices } from "./shop.ts";

const WEB = serviceOf("shop", "web", { replicas: 1, volume: "shop_data" });
const FULL = { conditions: { disk: { reason: "the disk has no space left" } } };

function desiredStates({ backend }: Serving) {
  return [...backend.model.state.task.values()].map(({ desired }) => desired);
}

function report({ backend }: Serving, fields: Partial<NodeStatus>) {
  const { nodeStatus } = backend.model.state;
  nodeStatus.set("n1", { ...(nodeStatus.get("n1") ?? expect.fail("no status")), ...fields });
}

test("the remedy for a container's own files names those that it deletes, as text, and replaces the task", async () => {
  const serving = await serveServices(WEB);
  const files = [{ path: "/a `davit down -v`\n.log", bytes: 2 ** 30 }];
  report(serving, { ...FULL, growth: { disk: { service: "shop_web", kind: "container", bytes: 2 ** 30, files } } });
  const { reason, remedy } = await problemOf(serving, "node_disk_low");
  expect(reason).toContain("shop_web has grown most: its container's own files take 1.0 GiB");
  expect(remedy).toContain('"/a `davit down -v`\\n.log" (1.0 GiB)');
  await pasteRemedy(serving, "node_disk_low", { steps: 2, choice: "restart" });
  expect(desiredStates(serving)).toEqual(["shutdown", "running"]);
});

test.each(["volume", "folder"] as const)(
  "the remedy for a growing %s stops its service, and deletes nothing",
  async (kind) => {
    const serving = await serveServices(WEB);
    report(serving, { ...FULL, growth: { disk: { service: "shop_web", kind, name: "shop_data", bytes: 2 ** 30 } } });
    await pasteRemedy(serving, "node_disk_low", { steps: kind === "volume" ? 2 : 1, choice: "stop" });
    expect(desiredStates(serving)).not.toContain("running");
  },
);

test("the remedy for low memory restarts the service that has grown most", async () => {
  const serving = await serveServices(WEB);
  report(serving, {
    conditions: { memory: { reason: "no memory" } },
    growth: { memory: { service: "shop_web", bytes: 2 ** 30 } },
  });
  await pasteRemedy(serving, "node_memory_low");
  expect(desiredStates(serving)).toEqual(["shutdown", "running"]);
});

test("a service that was ended for its memory is named while it runs again, also on a lost node, until its remedy", async () => {
  const serving = await serveServices(serviceOf("shop", "web", { replicas: 1 }));
  const { model } = serving.backend;
  const failureHistory = { atMs: [model.nowMs], cause: "host_memory", reason: "it had grown most" } as const;
  reportTasks(serving, { attempt: 2, healthy: true, failureCause: "host_memory", failureHistory });
  model.lose("n1" as never);
  expect(await problemOf(serving, "service_out_of_memory")).toMatchObject({
    summary: "has used up the memory of n1",
    reason: "it had grown most",
  });
  model.reconnect("n1" as never);
  await expectRemedyEnds(serving, "service_out_of_memory");
});

test("the remedy for a task that was stopped for the disk replaces it", async () => {
  const serving = await serveServices(WEB);
  reportTasks(serving, {
    state: "failed",
    interrupted: 1,
    failureCause: "disk_full",
    reason: "its files were about to fill the disk",
  });
  expect(await problemOf(serving, "service_degraded")).toMatchObject({ cause: "disk_full" });
  await expectRemedyEnds(serving, "service_degraded");
});

// Tests the problem that a service reports: why it does not run, and a hint on what to do.

import { expect, test } from "vitest";
import { serviceViews } from "../../src/api/services.ts";
import type { ServiceView } from "../../src/contract/services.ts";
import { asId } from "../../src/core/model/ids.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";
import { JOB, template, WorldModel } from "../fakes/world-model.ts";
import { deploy, serve } from "./serving.ts";

const one = { kind: "replicated", replicas: 1 } as const;

function deployed(changes: Parameters<typeof template>[0] = {}): WorldModel {
  const model = new WorldModel();
  model.node("n1");
  model.volume("data");
  model.deploy("web", one, template(changes));
  return model;
}

function problemIn(model: WorldModel): ServiceView["problem"] {
  return serviceViews(model.world())[0]?.problem;
}

test("a service reports no problem at any point of a successful start and update", () => {
  const model = deployed({ volume: "data" });
  model.run(12_000, () => expect(problemIn(model)).toBeUndefined());
  model.deploy("web", one, template({ volume: "data", image: "web:v2" }));
  model.run(12_000, () => expect(problemIn(model)).toBeUndefined());
});

test.each([
  [{ state: "rejected", reason: "image web:v1 was not found" }, "change the service's image", "image"],
  [{ state: "rejected", reason: "port 80/tcp is taken on n1" }, "cannot start the container", "container_start"],
  [{ state: "running", healthy: false, reason: "unhealthy: status 500" }, "health check", "health_check"],
  [{ state: "preparing", attempt: 2, reason: "unhealthy: status 500" }, "health check", "health_check"],
  [{ state: "running", healthy: true, reason: "nothing listens on port 81" }, "cannot be reached", "not_listening"],
  [{ state: "failed", reason: "exit code 1" }, "read the task's logs", "exit"],
] as const)(
  "a service whose task has the status %j reports that task, its reason and a hint",
  (status, hint, cause) => {
    const model = deployed();
    model.planUntilIdle();
    const { id } = model.live("web")[0] ?? expect.fail("no task");
    model.status(id, status);
    expect(problemIn(model)).toEqual({
      cause,
      reason: `web.1: ${status.reason}`,
      hint: expect.stringContaining(hint),
      taskId: id,
    });
  },
);

test("a service that no node can run reports what the nodes lack", () => {
  const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
  const model = deployed({ placement: { constraints, spreadOver: [], maxPerNode: 0, platforms: [] } });
  model.run(1_000);
  expect(problemIn(model)?.reason).toBe("web.1: 1 node lacks label disk=ssd");
});

test("a service whose data is on a lost node gives the hint to bring the node back", () => {
  const model = deployed({ volume: "data" });
  model.run(12_000);
  model.lose(asId("n1"));
  model.run(1_000);
  expect(problemIn(model)?.hint).toContain("bring the node back");
});

test.each([
  ["runs", undefined],
  ["fails", "web.1: exit code 1"],
])("when the replacement of a lost task %s, only the replacement determines the service's problem", (_, reason) => {
  const model = deployed();
  model.run(12_000);
  for (const name of ["n2", "n3"]) model.node(name);
  if (reason !== undefined) model.broken.add("web:v1");
  model.lose(asId("n1"));
  model.run(12_000);
  expect(problemIn(model)?.reason).toBe(reason);
});

test("a failed update suggests a rollback, and the rollback clears the problem", () => {
  const model = deployed();
  model.run(12_000);
  model.broken.add("web:v2");
  model.deploy("web", one, template({ image: "web:v2" }));
  model.run(12_000);
  expect(problemIn(model)?.hint).toContain("roll back");
  model.rollBack("web", 1);
  model.run(12_000);
  expect(problemIn(model)).toBeUndefined();
});

test.each(["service", "job"])("services that depend on a %s report a problem only once it has failed", async (kind) => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  const after = (name: string, service: string, condition: "service_healthy" | "service_completed_successfully") => ({
    ...serviceOf("shop", name),
    dependsOn: [{ service, condition, required: true, restart: false }],
  });
  const image = "first:v1";
  const isJob = kind === "job";
  const first = isJob
    ? { ...serviceOf("shop", "a", { image, mode: { kind: "global-job" } }), job: JOB }
    : serviceOf("shop", "a", { image });
  await deploy(
    client,
    stackOf("shop", [
      first,
      after("b", "shop_a", isJob ? "service_completed_successfully" : "service_healthy"),
      after("c", "shop_b", "service_healthy"),
    ]),
  );
  const reasons = (): unknown =>
    serviceViews(backend.world())
      .slice(1)
      .map(({ problem }) => problem?.reason.split(":")[0]);
  backend.model.planUntilIdle();
  expect(reasons()).toEqual([undefined, undefined]);
  for (const { id, nodeId } of backend.model.state.task.values())
    if (nodeId !== undefined) backend.model.status(id, { state: "failed", reason: "exit code 1", exhausted: isJob });
  backend.model.planUntilIdle();
  expect(reasons()).toEqual(["shop_a comes first", "shop_b comes first"]);
});

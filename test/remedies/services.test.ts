// Runs the remedies for the problems of services.

import { expect, test } from "vitest";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { deploy, type Serving } from "#test/api/serving.ts";
import { N1 } from "#test/cli/served-shop.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { UPDATE } from "#test/fakes/world-model.ts";
import { expectRemedyEnds, paste, pasteRemedy, problemOf, problemsOf } from "./owner.ts";
import { folderWith, LOG_LINE, reportTasks, serveServices } from "./shop.ts";

const INGRESS = [{ host: "shop.example.com", path: "/", port: 80, tls: "off", sticky: false } as const];
const WEB: ServiceSpec = { ...serviceOf("shop", "web", { replicas: 1 }), ingress: INGRESS };
const WITH_ROLLBACK: ServiceSpec = { ...WEB, update: { ...UPDATE, failureAction: "rollback" } };

function webWith(template: Partial<ServiceSpec["template"]>): ServiceSpec {
  return { ...WEB, template: { ...WEB.template, ...template } };
}

async function failUpdate(serving: Serving, fault: "broken" | "missing"): Promise<void> {
  serving.backend.model[fault].add("web:v2");
  await paste(serving, "davit service update shop_web --image web:v2 --detach");
}

test("the remedy for a service in maintenance ends the maintenance", async () => {
  const serving = await serveServices(WEB);
  await paste(serving, "davit service maintenance on shop_web");
  await expectRemedyEnds(serving, "service_in_maintenance");
});

test.each([
  ["broken", 2],
  ["missing", 1],
] as const)("the remedy for an update to a %s image rolls it back", async (fault, steps) => {
  const serving = await serveServices(WEB);
  await failUpdate(serving, fault);
  await expectRemedyEnds(serving, "service_degraded", { steps });
});

test("the remedy for a paused update whose tasks have recovered ends the pause", async () => {
  const serving = await serveServices(serviceOf("shop", "web"));
  await failUpdate(serving, "broken");
  serving.backend.model.broken.clear();
  serving.backend.run(10_000);
  expect(await problemOf(serving, "service_degraded")).toMatchObject({ cause: "update_paused" });
  await expectRemedyEnds(serving, "service_degraded");
});

test("the remedy for an automatic rollback that has failed too continues it", async () => {
  const serving = await serveServices(WITH_ROLLBACK);
  const { broken } = serving.backend.model;
  broken.add("web:v1");
  await failUpdate(serving, "broken");
  expect(await problemOf(serving, "service_degraded")).toMatchObject({ hasFailedUpdate: true });
  expect((await problemOf(serving, "service_degraded")).remedy).not.toContain("service rollback");
  broken.delete("web:v1");
  serving.backend.run(10_000);
  await expectRemedyEnds(serving, "service_degraded");
});

test.each([
  ["broken", LOG_LINE],
  ["missing", "web:v2 was not found"],
] as const)("the remedy after an automatic rollback from a %s image shows the cause", async (fault, cause) => {
  const serving = await serveServices(WITH_ROLLBACK);
  await failUpdate(serving, fault);
  expect(await pasteRemedy(serving, "service_rolled_back")).toContain(cause);
});

test("after an automatic rollback, deploying the earlier file ends the warning and replaces no task", async () => {
  const serving = await serveServices(WITH_ROLLBACK);
  await failUpdate(serving, "broken");
  await problemOf(serving, "service_rolled_back");
  const tasks = [...serving.backend.model.state.task.keys()];
  await deploy(serving.client, stackOf("shop", [WITH_ROLLBACK]));
  serving.backend.run(20_000);
  expect(await problemsOf(serving)).toEqual([]);
  expect([...serving.backend.model.state.task.keys()]).toEqual(tasks);
});

test.each([
  ["has crashed", { state: "failed", reason: "exit code 3" }],
  ["fails its health check", { healthy: false }],
] as const)("the remedy for a task that %s shows its logs", async (_, status) => {
  const serving = await serveServices(WEB);
  reportTasks(serving, status);
  expect(await pasteRemedy(serving, "service_degraded")).toContain(LOG_LINE);
});

test.each([
  ["complete", "on-failure", 1],
  ["failed", "none", 2],
] as const)("the remedy for a %s task with the restart policy %s starts it again", async (state, condition, steps) => {
  const serving = await serveServices(webWith({ restart: { ...WEB.template.restart, condition } }));
  reportTasks(serving, { state, exhausted: true });
  await expectRemedyEnds(serving, "service_degraded", { steps });
});

test("the remedy for a constraint that no node meets labels the node of the owner's choice", async () => {
  const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
  const serving = await serveServices(webWith({ placement: { ...WEB.template.placement, constraints } }));
  await expectRemedyEnds(serving, "service_degraded", { values: { NODE: "n2" } });
});

test("the remedy for a task that waits for a lost node lets it start elsewhere", async () => {
  const serving = await serveServices(webWith({ onLeaseLost: "stop" }));
  serving.backend.model.lose(N1);
  serving.backend.run(500);
  expect(await problemOf(serving, "service_degraded")).toMatchObject({ cause: "node_lost" });
  await expectRemedyEnds(serving, "service_degraded");
});

test("the remedies for a service that cannot follow its load show the nodes and the measurements", async () => {
  const serving = await serveServices();
  const compose = "services: {web: {image: 'web:v1', x-davit: {scale: {min: 1, max: 3, cpu: 0.5}}}}";
  await paste(serving, "davit deploy --name shop", { cwd: folderWith({ "compose.yaml": compose }) });
  const { service } = serving.backend.model.state;
  const recordObstacle = (cause: "room" | "figures"): void => {
    for (const [id, record] of service) service.set(id, { ...record, scalingObstacle: { cause, reason: "" } });
  };
  recordObstacle("room");
  expect(await pasteRemedy(serving, "service_without_room")).toContain("n2");
  recordObstacle("figures");
  expect(await pasteRemedy(serving, "service_load_unknown")).toContain("shop_web");
});

async function serveErrors(): Promise<Serving> {
  const serving = await serveServices(WEB);
  await paste(serving, "davit service update shop_web --image web:sick --detach");
  await serving.backend.recordUsage(2);
  return serving;
}

test("the remedy for an update that answers with errors rolls it back", async () => {
  const serving = await serveErrors();
  await expectRemedyEnds(serving, "service_answers_errors", { steps: 2 });
  await serving.backend.recordUsage(3);
  expect(await problemsOf(serving)).toEqual([]);
});

test("the remedy for a first version that answers with errors only shows its logs", async () => {
  const serving = await serveServices({ ...serviceOf("shop", "web", { image: "web:sick" }), ingress: INGRESS });
  await serving.backend.recordUsage(2);
  expect(await pasteRemedy(serving, "service_answers_errors")).toContain(LOG_LINE);
});

test("a service that answered with errors and then goes down has one problem", async () => {
  const serving = await serveErrors();
  const { model } = serving.backend;
  model.broken.add("web:sick");
  for (const { id, desired } of model.state.task.values())
    if (desired === "running") model.status(id, { state: "failed", reason: "exit code 1" });
  serving.backend.run(30_000);
  expect((await problemsOf(serving)).map(({ kind }) => kind)).toEqual(["service_degraded"]);
});

test("the remedy for a deployment that has stopped halfway returns the whole stack", async () => {
  const worker = serviceOf("shop", "worker", { replicas: 1 });
  const serving = await serveServices(WITH_ROLLBACK, worker);
  const withImage = (spec: ServiceSpec, image: string): ServiceSpec => ({
    ...spec,
    template: { ...spec.template, container: { ...spec.template.container, image } },
  });
  serving.backend.model.broken.add("web:v2");
  await deploy(serving.client, stackOf("shop", [withImage(WITH_ROLLBACK, "web:v2"), withImage(worker, "worker:v2")]));
  serving.backend.run(30_000);
  await expectRemedyEnds(serving, "deployment_failed");
});

test("the remedy for a service that is starting waits for it, and shows its logs", async () => {
  const serving = await serveServices(WEB);
  reportTasks(serving, {});
  expect(await expectRemedyEnds(serving, "service_starting", { steps: 2 })).toContain(LOG_LINE);
});

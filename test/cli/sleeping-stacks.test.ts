// Tests how a stack that sleeps looks through the API, the CLI and the dashboard, and how its sent files follow it.

import { expect, test } from "vitest";
import { renderTasks } from "#cli/render/tasks.ts";
import { usageLines } from "#cli/render/usage.ts";
import { RoutesBuilder } from "#coordinator/documents/routes-documents.ts";
import { UpToDateServices } from "#coordinator/scheduler/up-to-date-services.ts";
import { asId, idSourceFrom } from "#core/base/ids.ts";
import { relocateConfiguration } from "#core/commands/volumes/relocate-configuration.ts";
import { visibleState } from "#core/confinement/visible-state.ts";
import { dataNodesOf, pinOf } from "#core/facts/volumes/copies.ts";
import type { Change } from "#core/model/records.ts";
import { applyChanges } from "#core/model/world.ts";
import { usageView } from "#core/usage/usage-view.ts";
import { observe } from "#core/volumes/observe.ts";
import { recordUsedCopies } from "#core/volumes/used-copies.ts";
import { taskStatus } from "#dashboard/model/status.ts";
import { createHasher } from "#system/hasher.ts";
import type { Serving } from "#test/api/serving.ts";
import { paste } from "#test/remedies/owner.ts";
import { folderWith, serveServices } from "#test/remedies/shop.ts";
import { N1 } from "./served-shop.ts";

const IDLE = { "x-davit": { idle: "10m" } };

async function deploy(serving: Serving, file: object): Promise<string> {
  const path = `${folderWith({ "a.yaml": JSON.stringify({ name: "shop", ...file }) })}/a.yaml`;
  await paste(serving, `davit deploy -f ${path} -d`);
  serving.backend.run(30_000);
  const { state } = serving.backend.model;
  applyChanges(state, recordUsedCopies(state));
  // The agents find the sent files unchanged.
  for (const { id } of state.volume.values().filter(({ folder }) => folder !== undefined))
    for (const nodeId of dataNodesOf(pinOf(state, id)))
      state.volumePin.set(id, observe(pinOf(state, id), { kind: "content", nodeId, content: "sent" }));
  return path;
}

function fallAsleep({ backend: { model } }: Serving): readonly Change[] {
  const status = model.state.nodeStatus.get(N1) ?? expect.fail("no node");
  const changes = [
    { op: "put", kind: "nodeStatus", record: { ...status, sleepingStacks: ["other", "shop"] } },
  ] as const;
  applyChanges(model.state, changes);
  return changes;
}

test("a stack that sleeps is shown as asleep, counts as healthy, and is no problem", async () => {
  const serving = await serveServices();
  const { client, backend } = serving;
  const path = await deploy(serving, { ...IDLE, services: { web: { image: "web:v1" } } });
  expect(await paste(serving, "davit ps")).not.toContain("asleep");
  fallAsleep(serving);
  backend.run(1_000);
  expect(await paste(serving, "davit ps")).toMatch(/shop_web.1 .* asleep/);
  expect(await paste(serving, "davit stack ls")).toMatch(/shop +1 +1\/1 +asleep/);
  expect(await paste(serving, "davit service ls")).toMatch(/1\/1 .* asleep: its stack is idle/);
  expect(await paste(serving, "davit status --wait")).toMatch(/no problems\s+asleep: shop/);
  expect(await paste(serving, `davit start -f ${path}`)).toContain(
    "its stack is asleep, and the next connection wakes it",
  );
  const tasks = await client("GET /v1/tasks", {});
  expect(tasks.map(taskStatus)).toEqual([["quiet", "asleep"]]);
  const nodes = [{ id: N1, name: "n1", cpus: 1, memoryTotalBytes: 1 }];
  const usage = { ...usageView(backend.model.world(), [], ""), nodes };
  expect(usageLines(usage, { sort: "cpu", tasks: false }).at(-1)).toMatch(/^shop_web +asleep/);
  backend.model.presence.set(N1, "silent");
  backend.run(1_000);
  expect(renderTasks(await client("GET /v1/tasks", {}), 0)).not.toContain("asleep");
});

test("falling asleep changes no routes, needs no new plan, and shows a tenant no other stack", async () => {
  const serving = await serveServices();
  const { model } = serving.backend;
  await deploy(serving, { ...IDLE, services: { web: { image: "web:v1" } } });
  const [routes, plans] = [new RoutesBuilder(createHasher(), model.state, String), new UpToDateServices(model.state)];
  const [sections, world, id] = [routes.sections(model.state), model.world(), asId<"service">("another")];
  plans.add([{ id, wakeAtMs: undefined, dependsOnlyOnItself: true, nodes: new Set() }], 0);
  const changes = fallAsleep(serving);
  routes.trackChanges(changes, model.state);
  plans.trackChanges(changes);
  expect(routes.sections(model.state)).toBe(sections);
  expect(plans.skipPredicate(world, 0)(id)).toBe(true);
  expect(visibleState(model.state, "shop").nodeStatus.get(N1)?.sleepingStacks).toEqual(["shop"]);
});

function movesOfFiles({ backend: { model } }: Serving): readonly string[] {
  return relocateConfiguration(model.world(), model.nowMs, idSourceFrom("a")).events.map(({ message }) => message);
}

const WITH_FILES = { image: "web:v1", volumes: [".:/settings"] };

test("when the key is added, sent files follow the stack to its data", async () => {
  const serving = await serveServices();
  serving.backend.model.node("n3");
  const on = (node: string) => ({ deploy: { placement: { constraints: [`node.hostname == ${node}`] } } });
  const [db, volumes] = [{ image: "db:v1", volumes: ["db:/data"] }, { db: {} }];
  await deploy(serving, { volumes, services: { db: { ...db, ...on("n3") }, web: { ...WITH_FILES, ...on("n1") } } });
  await deploy(serving, { ...IDLE, volumes, services: { db, web: WITH_FILES } });
  expect(movesOfFiles(serving)).toEqual([expect.stringContaining("follows its services from n1 to n3")]);
});

test("on a drain, the services without files go where the files are sent", async () => {
  const serving = await serveServices();
  const { model } = serving.backend;
  model.node("n3");
  await deploy(serving, { ...IDLE, services: { api: { image: "api:v1" }, web: WITH_FILES } });
  model.availability(N1, "drain");
  applyChanges(model.state, relocateConfiguration(model.world(), model.nowMs, idSourceFrom("a")).changes);
  const [transfer = expect.fail("no move")] = model.state.volumeTransfer.values();
  model.state.volumeTransfer.set(transfer.id, { ...transfer, to: asId("n3") });
  serving.backend.run(30_000);
  const tasks = await serving.client("GET /v1/tasks", {});
  expect(tasks.filter(({ service }) => service === "shop_api").map(({ node }) => node)).toEqual(["n3"]);
});

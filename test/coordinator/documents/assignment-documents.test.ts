// Tests that a node can read only the configs of its own tasks.

import { expect, test } from "vitest";
import { configContentForTasks } from "#coordinator/documents/assignment-documents.ts";
import { asId } from "#core/base/ids.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

test("a node can read only the configs that its tasks mount and those that initialise their volumes", () => {
  const model = new WorldModel();
  const { state } = model;
  const own = model.node("n1");
  for (const name of ["data", "other"]) model.volume(name);
  const plain = template();
  const mount = { kind: "config", config: "mounted", name: "app", target: "/etc/app", mode: 0o444 } as const;
  const mounting = { ...plain, container: { ...plain.container, mounts: [mount] } };
  model.deploy("web", { kind: "replicated", replicas: 3 }, mounting);
  model.deploy("db", { kind: "replicated", replicas: 1 }, template({ volume: "data" }));
  model.planUntilIdle();
  const tasks = [...state.task.values()].filter(({ nodeId }) => nodeId === own).map(({ id }) => id);
  expect(tasks).toHaveLength(4);
  for (const id of ["mounted", "in data", "in other"]) state.configFile.set(id, { id, data: `data of ${id}` });
  for (const [name, volume] of state.volume)
    state.volume.set(name, { ...volume, folder: { path: name, parts: [`in ${name}`] } });

  expect(configContentForTasks(state, tasks, "mounted")).toBe("data of mounted");
  expect(configContentForTasks(state, tasks, "in data")).toBe("data of in data");
  expect(configContentForTasks(state, tasks, "in other")).toBeUndefined();
  expect(configContentForTasks(state, [], "mounted")).toBeUndefined();
  expect(configContentForTasks(state, [asId<"task">("gone")], "mounted")).toBeUndefined();
});

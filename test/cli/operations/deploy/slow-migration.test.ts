// Tests what the progress deadline does to a task without data that is still starting, as during a long migration.

import { expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { localProject } from "../../local-project.ts";

const DATABASE = 'db: {image: db, volumes: ["/srv/db:/data"]}';

async function updated(others: string, image: string) {
  const { davit, backend } = await localProject(
    `web: {image: "\${IMAGE:-web}", ports: ["81:80"], x-davit: {update: {progress_deadline: 1m}}}, ${others}`,
  );
  const { model } = backend;
  model.broken.add("crashing");
  await davit("deploy -d");
  model.run(30_000);
  await davit("deploy -d", { env: { IMAGE: image } });
  model.run(90_000);
  const { id, version } = model.state.service.values().find(({ name }) => name.endsWith("web")) ?? expect.fail();
  const running = model.running(id).map(({ specVersion }) => specVersion);
  return { model, version, running, message: model.state.rollout.get(id)?.message };
}

test.each([DATABASE, 'db: {image: "stateful:1"}'])(
  "beside %s, the deadline pauses the update and stops no task",
  async (db) => {
    const { running, message } = await updated(db, "hanging");
    expect(running).toEqual([1, 2]);
    expect(message).toContain("may be migrating another service's data");
  },
);

test.each([
  ["no service has data", "cache: {image: cache}", "hanging"],
  [
    "the service with data is out of reach",
    'db: {image: db, network_mode: none, volumes: ["/srv/db:/data"]}',
    "hanging",
  ],
  ["the new task crashes", DATABASE, "crashing"],
])("the update goes back if %s", async (_, others, image) => {
  expect(await updated(others, image)).toMatchObject({ version: 1, running: [1] });
});

test("only a task with data is told that its version has worked", async () => {
  const { state } = (await updated(DATABASE, "web")).model;
  const told = [...state.task.values()]
    .map((task) => taskAssignment(state, task))
    .filter((one) => one.hasVersionWorked);
  expect(told.map(({ container }) => container.image)).toEqual(["db"]);
});

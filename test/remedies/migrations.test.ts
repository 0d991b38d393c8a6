// Runs the remedy for a failed migration that the update of an application waits for.

import { expect, test } from "vitest";
import { templateOf } from "#core/facts/services/tasks.ts";
import { commandsIn } from "./commands.ts";
import { paste, problemsOf } from "./owner.ts";
import { folderWith, serveServices } from "./shop.ts";

type Release = { readonly migrate: number; readonly app: number; readonly docs?: number };

function composeFile({ migrate, app, docs = 1 }: Release): string {
  return `services:
  migrate: { image: "migrate:${migrate}", restart: "no" }
  app: { image: "app:${app}", depends_on: { migrate: { condition: service_completed_successfully } } }
  proxy: { image: "proxy:${app}", depends_on: [app] }
  docs: { image: "docs:${docs}" }`;
}

const FAILING = { migrate: 2, app: 2 };
const STACK = ["davit stack rollback shop"];
const each = (...names: readonly string[]): string[] => names.map((name) => `davit service rollback shop_${name}`);

test.each<readonly [string, readonly Release[], readonly string[]]>([
  ["one deployment", [FAILING], STACK],
  ["the same deployment twice", [FAILING, FAILING], STACK],
  ["a further change of the migration", [FAILING, { migrate: 3, app: 2 }], STACK],
  ["a further change of the application", [FAILING, { migrate: 2, app: 3 }], STACK],
  ["a change of the migration alone", [{ migrate: 2, app: 1 }], each("migrate")],
  ["a later change of another service", [FAILING, { ...FAILING, docs: 2 }], STACK],
])("the remedy for a paused migration leaves no update waiting after %s", async (_, releases, expected) => {
  const serving = await serveServices();
  const { model } = serving.backend;
  model.broken.add("migrate:2").add("migrate:3");
  const tasks = () => [...model.state.service.keys()].flatMap((id) => model.running(id));
  const work = (): void => {
    serving.backend.run(5_000);
    for (const task of tasks())
      if (templateOf(model.state, task)?.container.image === "migrate:1")
        model.status(task.id, { state: "complete", exhausted: true, exitCode: 0 });
  };
  for (const release of [{ migrate: 1, app: 1 }, ...releases]) {
    const cwd = folderWith({ "compose.yaml": composeFile(release) });
    await paste(serving, "davit deploy --name shop --detach", { cwd, work });
  }
  const { remedy = "" } = (await problemsOf(serving)).find(({ subject }) => subject.name === "shop_migrate") ?? {};
  const commands = commandsIn(remedy).filter((command) => !command.includes(" logs "));
  expect(commands).toEqual(expected);
  for (const command of commands) await paste(serving, command, { work });
  expect(await problemsOf(serving)).toEqual([]);
  const images = tasks().map((task) => templateOf(model.state, task)?.container.image);
  expect(images).toEqual(expect.arrayContaining(["app:1", "proxy:1"]));
});

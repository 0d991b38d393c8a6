// Tests which parts of a remedy the dashboard offers for copying.

import { expect, test } from "vitest";
import { buildCli } from "#cli/app.ts";
import { splitRemedy } from "#dashboard/model/remedy-commands.ts";

function commandsOf(remedy: string): readonly string[] {
  const parts = splitRemedy(remedy);
  expect(parts.map(({ text }) => text).join("")).toBe(remedy);
  return parts.flatMap(({ kind, text }) => (kind === "command" ? text : []));
}

test.each([
  ["Remove the cause; davit restarts it by itself.", []],
  ["Run davit node add root@10.0.0.1:22 --name n1. It asks.", ["davit node add root@10.0.0.1:22 --name n1"]],
  ["Read the logs (davit job logs a), then run davit job run a again.", ["davit job logs a", "davit job run a"]],
  [String.raw`Run davit token create 'it'\''s $5, a', then wait`, [String.raw`davit token create 'it'\''s $5, a'`]],
  ["Run systemctl restart docker on n1. sudo davit status shows it", ["systemctl restart docker", "sudo davit status"]],
  ["If it lasts, journalctl -u davit on both machines shows why.", ["journalctl -u davit"]],
  ["'df -h' and 'docker system df' show the usage.", ["df -h", "docker system df"]],
  ["Run davit volume export a > old.tar. Then look.", ["davit volume export a > old.tar"]],
  ['Set unpinned: [/a davit down], or remove "the davit down label".', []],
  ["Run davit node label NODE a=`id`.", []],
])("the dashboard finds exactly the commands in: %s", (remedy, commands) => {
  expect(commandsOf(remedy)).toEqual(commands);
});

test("the dashboard knows every command of the command line", () => {
  const { root } = buildCli({ withStackTraces: false, asJson: false });
  const entries = "getAllEntries" in root ? root.getAllEntries() : expect.fail("there are no commands");
  const commands = entries.filter(({ hidden }) => !hidden).map(({ name }) => `davit ${name["convert-camel-to-kebab"]}`);
  expect(commandsOf(commands.join(", "))).toEqual(commands);
});

// Tests how the commands in a message are found by their backticks.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { inOneLine, splitAtCommands, withBareDavitCommands } from "#core/base/commands-in-text.ts";
import { quoteWord } from "#core/base/shell-word.ts";

function commandsOf(message: string): readonly string[] {
  return splitAtCommands(message).flatMap(({ kind, text }) => (kind === "command" ? text : []));
}

test.each([
  ["Remove the cause; davit restarts it by itself, and davit status shows it.", []],
  ["`davit ipv6 on` and `davit logs tests` work", ["davit ipv6 on", "davit logs tests"]],
  ["Read the logs (`davit job logs a`), then run `df -h` again.", ["davit job logs a", "df -h"]],
  ['Set unpinned: [/a `davit down`], or remove "the \\" `davit down` label".', []],
  ["\u001b[31mfailed: run `davit ps`\u001b[39m [y/N]", ["davit ps"]],
  ["a stray ` ends with its line\nrun `davit ps`", ["davit ps"]],
])("exactly the commands are found in: %s", (message, commands) => {
  expect(commandsOf(message)).toEqual(commands);
});

test("a quoted value of any characters stays inside its command", async () => {
  const value = fc.string({ unit: fc.constantFrom(..."a `'\"\\[]$.,".split("")) });
  await fc.assert(
    fc.property(value, value, (first, second) => {
      const commands = [first, second].map((name) => `davit token revoke ${quoteWord(name)}`);
      expect(commandsOf(`run \`${commands[0]}\`, or else \`${commands[1]}\`.`)).toEqual(commands);
    }),
  );
});

test("the parts of any text give that text again", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom(..."a `'\"\\[]\n".split("")) }), (message) => {
      const parts = splitAtCommands(message).map(({ kind, text }) => (kind === "command" ? `\`${text}\`` : text));
      expect(parts.join("")).toBe(message);
    }),
  );
});

test("a terminal shows davit's commands without backticks, and a program's output as it is", () => {
  expect(withBareDavitCommands("no table `users`; see `sudo davit ps` and `df -h`")).toBe(
    "no table `users`; see sudo davit ps and `df -h`",
  );
});

test("a terminal shows a pipeline into davit without backticks, because a shell would run its output", () => {
  expect(withBareDavitCommands("To send them: `tar -c a | davit cp - web:/a`")).toBe(
    "To send them: tar -c a | davit cp - web:/a",
  );
});

test("several commands become one that stops at the first failure", () => {
  expect([inOneLine(["davit stop a", "davit deploy"]), inOneLine([])]).toEqual(["`davit stop a && davit deploy`", ""]);
});

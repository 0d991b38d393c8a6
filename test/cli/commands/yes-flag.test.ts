// Keeps --yes on every command that can ask for confirmation. The test finds those commands in the sources, by following
// the names that each top-level declaration mentions.

import { globSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import { flagsOf, visibleCommands } from "../command-tree.ts";

type Declaration = { readonly path: string; readonly source: string; readonly name: string; readonly text: string };

const DECLARATIONS = globSync(join(import.meta.dirname, "../../../src/cli/**/*.ts")).flatMap((path) => {
  const source = readFileSync(path, "utf8");
  return source
    .replaceAll(/^\s*(\/\/|\/?\*).*$/gm, "")
    .split(/^(?=[a-z])/m)
    .flatMap((text): Declaration[] => {
      const name = /^(?:export )?(?:async )?(?:function\*?|const|class) (\w+)/.exec(text)?.[1];
      return name === undefined ? [] : [{ path, source, name, text }];
    });
});

const isCommand = ({ text }: Declaration): boolean => /buildCommand[<(]/.test(text);

function uses(user: Declaration, { path, name, text }: Declaration): boolean {
  const isVisible = user.path === path || (text.startsWith("export") && user.source.includes(`/${basename(path)}"`));
  return isVisible && new RegExp(`\\b${name}(\\(|\\.call)|func: ${name}\\b`).test(user.text);
}

test("every command that can ask for confirmation takes -y and --yes", () => {
  const asking = new Set(DECLARATIONS.filter(({ name }) => name === "askYesNo"));
  for (const callee of asking)
    if (!isCommand(callee)) for (const user of DECLARATIONS) if (uses(user, callee)) asking.add(user);
  const definitions = [...asking].filter(isCommand);
  const commands = visibleCommands().filter(({ command }) =>
    definitions.some(({ text }) => text.includes(`"${command.brief}"`)),
  );

  expect(commands.map(({ name }) => name)).toEqual(
    expect.arrayContaining(["init", "deploy", "stop", "node add", "function deploy"]),
  );
  const lacking = commands.filter(({ command }) => !flagsOf(command).some(({ names }) => names.join() === "-y,--yes"));
  expect(lacking.map(({ name }) => name)).toEqual([]);
});

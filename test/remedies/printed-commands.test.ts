// Checks that the command line accepts each command that a hint, a remedy or another message can print. The dashboard's
// search finds them, so this also checks what it offers for copying.

import { expect, test } from "vitest";
import { type Source, sources } from "#test/tidy/sources.ts";
import { parseFaults, printedCommands } from "./printed-commands.ts";

/** Help texts and terminal messages in which the search misses the end of the command. None is shown for copying. */
const MISREAD: readonly string[] = [
  "davit backup without a file",
  "davit backup without an argument",
  "davit cp web:/app/log.txt",
  "davit dashboard has printed",
  "davit deploy does not support --pull never",
  "davit rollback returns here",
  "davit secret create",
  "davit volume use brings back the data that was",
  "davit volume use brings them back",
];

async function faultsIn(source: Source): Promise<readonly { readonly command: string; readonly fault: string }[]> {
  const commands = printedCommands(source);
  const faults = await Promise.all(commands.map(parseFaults));
  return commands.flatMap(({ text }, index) => (faults[index] ?? []).map((fault) => ({ command: text, fault })));
}

test("the command line accepts every davit command in the strings of the source", async () => {
  const code = sources((path) => /^(src|workers)\/.*\.tsx?$/.test(path));
  expect(code.flatMap(printedCommands).length).toBeGreaterThan(800);
  const faults = await Promise.all(
    code.map(async (source) => (await faultsIn(source)).map((one) => ({ ...one, path: source.path }))),
  );
  const isMisread = ({ command, path }: { readonly command: string; readonly path: string }): boolean =>
    MISREAD.includes(command) && /^src\/(cli|dashboard)\//.test(path);
  expect(faults.flat().filter((one) => !isMisread(one))).toEqual([]);
});

test.each([
  ['"first remove it: davit stack rm --volumes"', "STACK"],
  ["`run davit volume wipe ${name}`", "no command wipe"],
  ['`run davit volume rm ${name}${force ? " --force" : ""}`', "no flag --force"],
  ["`run davit node drain ${name} soon`", "Too many arguments"],
  ['"run davit deploy --timeout never"', "never"],
])("the check of printed commands reports the fault in %s", async (text, fault) => {
  expect(await faultsIn({ path: "a.ts", text })).toMatchObject([{ fault: expect.stringContaining(fault) }]);
});

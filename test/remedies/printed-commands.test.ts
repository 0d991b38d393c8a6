// Checks that the command line accepts each command that a hint, a remedy or another message can print.

import { expect, test } from "vitest";
import { type Source, sources } from "#test/tidy/sources.ts";
import { parseFaults, printedCommands, unmarkedCommands } from "./printed-commands.ts";

const CODE = sources((path) => /^(src|workers)\/.*\.tsx?$/.test(path));
/** Their strings are no messages: help, a page's own text, files that davit writes, and names in protocols. */
const WRITES_NO_MESSAGE: readonly string[] = [
  "src/api/handlers/monitoring/health-metrics.ts",
  "src/cli/app.ts",
  "src/cli/commands/swarm/report.ts",
  "src/cli/help/",
  "src/cli/operations/install/unit.ts",
  "src/coordinator/base/options.ts",
  "src/dashboard/page/",
  "src/kubernetes/print.ts",
  "src/ssh/base/paths.ts",
];

async function faultsIn(source: Source): Promise<readonly { readonly command: string; readonly fault: string }[]> {
  const commands = printedCommands(source);
  const faults = await Promise.all(commands.map(parseFaults));
  return commands.flatMap(({ text }, index) => (faults[index] ?? []).map((fault) => ({ command: text, fault })));
}

test("the command line accepts every davit command in the strings of the source", async () => {
  expect(CODE.flatMap(printedCommands).length).toBeGreaterThan(800);
  const faults = await Promise.all(
    CODE.map(async (source) => (await faultsIn(source)).map((one) => ({ ...one, path: source.path }))),
  );
  expect(faults.flat()).toEqual([]);
});

test("every davit command in a message stands in backticks", () => {
  const messages = CODE.filter(({ path }) => !WRITES_NO_MESSAGE.some((start) => path.startsWith(start)));
  expect(messages.flatMap((source) => unmarkedCommands(source).map((one) => `${source.path}: ${one}`))).toEqual([]);
  expect(unmarkedCommands({ path: "a.ts", text: '"see `davit ps`, or davit status"' })).toEqual(["davit status"]);
});

test.each([
  ['"first remove it: `davit stack rm --volumes`"', "STACK"],
  ["`run \\`davit volume wipe ${name}\\``", "no command wipe"],
  ['`run \\`davit volume rm ${name}${force ? " --force" : ""}\\``', "no flag --force"],
  ["`run \\`davit node drain ${name} soon\\``", "Too many arguments"],
  ['"run `davit deploy --timeout never`"', "never"],
])("the check of printed commands reports the fault in %s", async (text, fault) => {
  expect(await faultsIn({ path: "a.ts", text })).toMatchObject([{ fault: expect.stringContaining(fault) }]);
});

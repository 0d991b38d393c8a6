// Checks the style rules for code and messages, each also with a planted violation.

import { describe, expect, test } from "vitest";
import { ownSentenceMatches } from "./own-sentences.ts";
import { isCode, sources } from "./sources.ts";
import { styleFaults } from "./style.ts";

const HEADER = "// A planted file.\n";
const code = sources(isCode);

describe("style", () => {
  test("every file follows the repository's style rules", () => {
    expect(sources().flatMap(styleFaults)).toEqual([]);
  });

  test.each([
    ["no header", "src/api/planted.ts", "export const a = 1;\n"],
    ["a camelCase name", "src/api/plantedFile.ts", HEADER],
    ["something left to do", "src/api/planted.ts", `${HEADER}// TODO: more\n`],
    ...[
      "Doors",
      "planDoors",
      "Seat",
      "Desk",
      "Obedience",
      "Chores",
      "DoomedCopy",
      "homeOf",
      "PATIENCE_MS",
      "unseal",
      "EpochChain",
      "PairRow",
      "wayOut",
    ].map((name) => [`the retired name ${name}`, "src/api/planted.ts", `${HEADER}export const ${name} = 1;\n`]),
    ["a shell script in a template", "src/ssh/planted.ts", `${HEADER}const a = \`set -eu\nrm -f x\`;\n`],
    ["a shell script in a string", "workers/agent/planted.ts", `${HEADER}const a = "cd /\\nls 2>/dev/null";\n`],
    ["a write with flush", "src/cli/planted.ts", `${HEADER}writeFile(path, text, { flush: true });\n`],
    ["a default protocol version", "src/api/planted.ts", `${HEADER}const a = status?.protocol ?? 1;\n`],
    ["a comparison of protocol versions", "src/cli/planted.ts", `${HEADER}const a = version.protocol >= 9;\n`],
    ["a retired word for data in a message", "src/api/planted.ts", `${HEADER}const a = "n1 has an old copy";\n`],
    ["a retired word for data in the manual", "docs/planted.md", "The volume is on hold.\n"],
    ["another writer of a volume's copies", "src/api/planted.ts", `${HEADER}const a = { ...pin, copies: [] };\n`],
    ["a formula for a delay that doubles", "src/api/planted.ts", `${HEADER}const a = FIRST_MS * 2 ** failures;\n`],
    ["a delay that doubles itself", "src/api/planted.ts", `${HEADER}retryMs = Math.min(retryMs * 2, MAX_MS);\n`],
    ["a file that is replaced by hand", "src/api/planted.ts", `${HEADER}await rename(\`\${path}.new\`, path);\n`],
    ...[
      ["three optional fields written by hand", "f({ ...(a.b === undefined ? {} : { c: a.b }) });\n".repeat(3)],
      ["two orders written by hand", "list.sort((a, b) => (a.id < b.id ? -1 : 1));\n".repeat(2)],
      ["a search for a volume's name", "[...state.volume.values()].find((one) => one.name === name);\n"],
      ["another way to read the cluster record", "const [cluster] = state.cluster.values();\n"],
    ].map(([what = "", text = ""]) => [what, "src/api/planted.ts", HEADER + text]),
    ["a release in a comment", "src/api/planted.ts", `${HEADER}/** Agents before 0.6.0 omit it. */\n`],
    ["a release after code", "workers/agent/planted.ts", `${HEADER}const a = 1; // as in davit 0.2.0.\n`],
    ["an enum", "src/api/planted.ts", `${HEADER}export enum Kind {}\n`],
    ["any in a signature", "src/api/planted.ts", `${HEADER}export function f(x: any): void {}\n`],
    ["a default export", "src/api/planted.ts", `${HEADER}export default 1;\n`],
    ["an import without its ending", "src/api/planted.ts", `${HEADER}import { a } from "./a";\n`],
    ["a clock in core", "src/core/planted.ts", `${HEADER}const a = Date.now();\n`],
    ["the process in core", "src/core/planted.ts", `${HEADER}const a = process.env;\n`],
    ["a timer in a control loop", "src/coordinator/planted.ts", `${HEADER}setTimeout(() => 1, 1);\n`],
    ["chance in the agent's plan", "workers/agent/plan/planted.ts", `${HEADER}const a = Math.random();\n`],
    ["a skipped test", "test/api/planted.test.ts", `${HEADER}test.skip("a b c", () => 1);\n`],
    ["a path of a workplace", "docs/planted.md", "see /workspace/davit/readme\n"],
  ])("the style check reports %s", (_, path, text) => {
    expect(styleFaults({ path, text })).not.toEqual([]);
  });
});

describe("davit's own sentences", () => {
  const writer = { path: "src/api/a.ts", text: 'export const GONE = "the data is gone";' };
  const matchesIn = (text: string): readonly string[] => ownSentenceMatches([writer, { path: "src/api/b.ts", text }]);

  test("no code decides by the wording of one of davit's own messages", () => {
    expect(ownSentenceMatches(code.filter(({ path }) => /^(src|workers)\//.test(path)))).toEqual([]);
  });

  test.each([
    'message.includes("data is gone")',
    "reason.startsWith(GONE)",
    'error.message === "the data is gone"',
    "const isGone = /^the data is gone$/.test(text);",
  ])("the sentence check reports a match of a message that davit writes: %s", (text) => {
    expect(matchesIn(text)).toHaveLength(1);
  });

  test("the sentence check allows a match of another program's message", () => {
    expect(matchesIn('stderr.includes("repository is locked")')).toEqual([]);
  });
});

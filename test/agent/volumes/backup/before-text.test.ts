// Tests against a real shell that checking the commands of a `before` text does not change what the text does.

import { spawnSync } from "node:child_process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findFailure, withCheckedCommands } from "#workers/agent/volumes/backup/before-text.ts";

const WORDS = ["a", "'b; c'", '"d; $x"', '"$(echo "e;f")"', "`echo g`", "\\;", "h#i", "${x:-j;k}", "\\\n l", "'\n'"];
const SEPARATORS = [
  "\n",
  "; ",
  ";\n\n",
  " # it's a note; false\n",
  " && ",
  " &&\n",
  " || ",
  " | ",
  " |\n",
  " && # m\n",
];

const anyEcho = fc.array(fc.constantFrom(...WORDS), { maxLength: 3 }).map((words) => `echo ${words.join(" ")}`);
const anyCommand = fc.oneof(anyEcho, fc.constantFrom("true", "false", "x=1", "[ -n '' ]", "echo n 2>&1", "cat"));

function run(text: string) {
  const { stdout, stderr, status } = spawnSync("sh", ["-c", text], { input: "", encoding: "utf8" });
  return { stdout, status, ...findFailure(stderr) };
}

test("a checked text prints the same and ends with the same exit code as the user's text", async () => {
  const anyText = fc
    .tuple(fc.array(fc.tuple(anyCommand, fc.constantFrom(...SEPARATORS)), { maxLength: 5 }), anyCommand)
    .map(([parts, last]) => parts.flat().join("") + last);
  await fc.assert(
    fc.property(anyText, (text) => {
      const { stdout, status } = run(text);
      expect(run(withCheckedCommands(text).text)).toMatchObject({ stdout, status });
    }),
    { seed: 1, numRuns: 200 },
  );
});

test("a checked text reports a failure exactly if one of its earlier commands has failed", async () => {
  const anyLines = fc.array(fc.oneof(anyEcho, fc.constant("false")), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(anyLines, fc.constantFrom("\n", "; "), (lines, separator) => {
      const { text, mayHideFailures } = withCheckedCommands([...lines, "true"].join(separator));
      expect([mayHideFailures, run(text).failure !== undefined]).toEqual([false, lines.includes("false")]);
    }),
    { seed: 1, numRuns: 100 },
  );
});

// Tests the quoting of commands for a remote shell.

import { spawnSync } from "node:child_process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { quoteWord } from "#core/base/shell-word.ts";
import { quoteArgv, rootArgv } from "#ssh/base/quote.ts";

test("a shell splits a quoted argv into the original arguments, whatever characters they contain", async () => {
  const word = fc
    .oneof(fc.string({ unit: "binary" }), fc.stringMatching(/^[ '"`$\\\n!*?~#;&|<>(){}[\]=-]*$/))
    .map((text) => text.replaceAll("\0", ""));
  await fc.assert(
    fc.property(fc.array(word, { maxLength: 5 }), (words) => {
      const result = spawnSync("/bin/sh", ["-c", quoteArgv(["printf", String.raw`%s\0`, ...words])]);
      const shown = words.length === 0 ? [""] : words;
      expect(result.stdout.toString("utf8")).toBe(
        shown.map((text) => `${Buffer.from(text).toString("utf8")}\0`).join(""),
      );
    }),
    { numRuns: 60 },
  );
});

test("shell quoting leaves plain arguments unchanged and puts others in single quotes", () => {
  expect(quoteArgv(["systemctl", "enable", "--now", "docker"])).toBe("systemctl enable --now docker");
  expect(quoteWord("it's")).toBe(String.raw`'it'\''s'`);
  expect(quoteWord("")).toBe("''");
});

test("sudo runs with -k to ignore cached credentials, so it reads a password exactly when one is sent", () => {
  expect(rootArgv("is-root", ["id"])).toEqual(["id"]);
  expect(rootArgv("sudo", ["id"])).toEqual(["env", "LC_ALL=C", "sudo", "-k", "-n", "--", "id"]);
  expect(rootArgv("sudo-password", ["id"])).toEqual(["env", "LC_ALL=C", "sudo", "-k", "-S", "-p", "", "--", "id"]);
});

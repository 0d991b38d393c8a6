// Tests how the lab's test of the manual's examples reads and compares them.

import { expect, test } from "vitest";
import { matchesScreen, readExamples } from "#test/lab/tutorial/examples.ts";

test("each command of a console block has the lines below it as its output", () => {
  expect(readExamples("```console\n$ ls\na\nb\n$ true\n```\n\n```sh\n$ other\n```\n")).toEqual([
    { command: "ls", output: ["a", "b"] },
    { command: "true", output: [] },
  ]);
  expect(() => readExamples("```console\nshop: done\n```\n")).toThrow("begins with output");
});

test.each([
  ["other IDs, times and widths", "ID  SINCE\nk3jd82hs0qp1    412 ms\nhealthy\n", true],
  ["another word", "ID SINCE\nab12cd34 2 s\nunhealthy\n", false],
  ["a further line", "ID SINCE\nab12cd34 2 s\nhealthy\nwarning\n", false],
  ["a missing line", "ID SINCE\nhealthy\n", false],
])("a screen with %s is compared with the page", (_, screen, isSame) => {
  expect(matchesScreen(["ID        SINCE", "1a2b3c4d  3.1 s", "healthy"], screen)).toBe(isSame);
});

test("three dots stand for any lines", () => {
  expect(["a\nz", "a\nb\nc\nz", "a\nb"].map((screen) => matchesScreen(["a", "…", "z"], screen))).toEqual([
    true,
    true,
    false,
  ]);
});

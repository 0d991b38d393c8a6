// Checks that the manual stays short and describes the present. Each rule is also tested with a planted violation.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { isDocument } from "#test/tidy/doc-paths.ts";
import { ROOT, sources } from "#test/tidy/sources.ts";
import packageJson from "../../package.json" with { type: "json" };
import { corePages, excessWords, longLines, MAX_CORE_WORDS, namedReleases } from "./brevity.ts";

const pages = sources((path) => path === "CHANGELOG.md" || (isDocument(path) && !path.startsWith("test/")));
const textOf = (path: string): string => pages.find((page) => page.path === path)?.text ?? "";
const earlierReleases = readdirSync(join(ROOT, "test/released")).filter(
  (name) => /^[\d.]+$/.test(name) && name !== packageJson.version,
);
/** 121 columns. */
const LONG = `${"word ".repeat(24)}a`;

test("no line of prose in the documentation is longer than 120 columns", () => {
  expect(pages.flatMap(longLines)).toEqual([]);
});

test.each([
  ["a paragraph", `a\n\n${LONG}`],
  ["a nested list item", `- a\n  - b\n    ${LONG}`],
  ["a later paragraph of a list item", `10. a\n\n    ${LONG}`],
  ["the line after a code block", `\`\`\`\n\`\`\`\n${LONG}`],
])("the width check reports a long line in %s", (_, text) => {
  expect(longLines({ path: "a.md", text })).toEqual(["a.md:3"]);
});

test.each([
  ["a line of 120 columns", LONG.slice(1)],
  ["a table", `| ${LONG} |`],
  ["a heading", `## ${LONG}`],
  ["a fenced code block", `\`\`\`\n${LONG}\n\`\`\``],
  ["an indented code block", `a\n\n    b\n    ${LONG}`],
  ["a code block in a list", `- a\n\n      ${LONG}`],
  ["a single link", `[${LONG}](a.md).`],
  ["a single word", "a".repeat(121)],
])("the width check allows %s", (_, text) => {
  expect(longLines({ path: "a.md", text })).toEqual([]);
});

test("the README and the core pages together have at most 12,000 words", () => {
  const paths = corePages(textOf("docs/README.md"));
  expect(paths).toContain("docs/tutorial.md");
  expect(excessWords(paths.map(textOf))).toBe(0);
});

test("the size check reports the first word above the limit", () => {
  const half = "word ".repeat(MAX_CORE_WORDS / 2);
  expect([excessWords([half, half]), excessWords([half, half, "more"])]).toEqual([0, 1]);
});

test("the core pages are those under their heading in the index, which must exist", () => {
  const index = "# Manual\n\n## Core pages\n\n[a](a.md), [b](b.md#part)\n\n## Guides\n\n[c](c.md)\n";
  expect(corePages(index)).toEqual(["README.md", "docs/a.md", "docs/b.md"]);
  expect(() => corePages(index.replace("Core", "Main"))).toThrow("no section");
});

test("only the pages about upgrades name an earlier release", () => {
  expect(earlierReleases).toContain("0.1.0");
  expect(pages.flatMap((page) => namedReleases(page, earlierReleases))).toEqual([]);
});

test("the release check reports an earlier release, but not in upgrades.md or as a part of an address", () => {
  const text = "The range is 10.0.2.0/24.\nIt was different in 0.2.0.";
  expect(namedReleases({ path: "docs/a.md", text }, ["0.2.0"])).toEqual(["docs/a.md:2: 0.2.0"]);
  expect(namedReleases({ path: "docs/upgrades.md", text }, ["0.2.0"])).toEqual([]);
});

test("the release check exempts only one section of internals.md", () => {
  const text = "## Agent\n0.2.0\n## Other\n0.2.0";
  expect(namedReleases({ path: "docs/internals.md", text }, ["0.2.0"])).toEqual(["docs/internals.md:4: 0.2.0"]);
});

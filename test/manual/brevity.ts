// Holds the rules that keep the manual short: the width of prose, the size of the core pages, and no history.

import type { Source } from "#test/tidy/sources.ts";
import { MAX_COLUMNS } from "../../scripts/wrap-words.ts";
import { readLines } from "./markdown.ts";

/** An owner reads no more than this to set up, deploy, update, back up and recover. */
export const MAX_CORE_WORDS = 12_000;
const PAGES_WITH_HISTORY = ["CHANGELOG.md", "docs/upgrades.md"];
/** This section explains code that exists only for the data and the clients of earlier releases. */
const SECTION_WITH_HISTORY = "docs/internals.md ## Agent";
/** A table row, a heading, or a single link or word, also as a list item. These cannot be wrapped. */
const UNWRAPPABLE = /^\s*(\||#+ |([-*] |\d+\. )?(\S+|!?\[[^\]]*\]\(\S*\)\S*)$)/;

/** Returns "path:line" for each line of prose that is too long. */
export function longLines({ path, text }: Source): readonly string[] {
  return readLines(text)
    .filter((line) => !line.isCode && line.text.length > MAX_COLUMNS && !UNWRAPPABLE.test(line.text))
    .map(({ number }) => `${path}:${number}`);
}

/** Returns the README and the pages that the manual's index links to under "Core pages". */
export function corePages(index: string): readonly string[] {
  const section = index.split(/^## /m).find((part) => part.startsWith("Core pages\n"));
  if (section === undefined) throw new Error('the index has no section "Core pages"');
  const pages = [...section.matchAll(/\]\(([\w-]+\.md)[#)]/g)].map(([, file = ""]) => `docs/${file}`);
  return [...new Set(["README.md", ...pages])];
}

/** Returns by how many words, as `wc -w` counts them, the texts exceed the limit. */
export function excessWords(texts: readonly string[]): number {
  return Math.max(0, (texts.join("\n").match(/\S+/g) ?? []).length - MAX_CORE_WORDS);
}

/** Returns "path:line: release" for each mention of one of the releases. IP addresses do not count. */
export function namedReleases({ path, text }: Source, releases: readonly string[]): readonly string[] {
  if (PAGES_WITH_HISTORY.includes(path)) return [];
  let heading = "";
  return readLines(text).flatMap((line) => {
    if (line.text.startsWith("## ")) heading = line.text;
    if (`${path} ${heading}` === SECTION_WITH_HISTORY) return [];
    return (line.text.match(/\d+(\.\d+)+/g) ?? [])
      .filter((version) => releases.includes(version))
      .map((version) => `${path}:${line.number}: ${version}`);
  });
}

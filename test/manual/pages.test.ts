// Checks that the manual holds together: its index, its links, the topics in hints, and the messages that it quotes.

import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { PAGES } from "#cli/help/pages.ts";
import { SECTIONS_BY_EVENT } from "#test/lab/tutorial/bad-days-sections.ts";
import { readSteps } from "#test/lab/tutorial/steps.ts";
import { isDocument } from "#test/tidy/doc-paths.ts";
import { ROOT, type Source, sources } from "#test/tidy/sources.ts";

const documents = new Map(sources(isDocument).map(({ path, text }) => [path, text]));
const productCode = sources((path) => /^(src|workers)\//.test(path))
  .map(({ text }) => text.replaceAll(/^\s*(\/\/|\/?\*).*$/gm, ""))
  .join("\n");
const index = documents.get("docs/README.md") ?? "";

test("the manual's index lists every page, and the binary contains every page except those for developers", () => {
  const topicsIn = (text: string): string[] => [...text.matchAll(/\]\(([\w-]+)\.md\)/g)].map(([, name = ""]) => name);
  const files = [...documents.keys()].flatMap((path) => /^docs\/([a-z-]+)\.md$/.exec(path)?.[1] ?? []);
  expect(topicsIn(index).toSorted()).toEqual(files.toSorted());
  const [forUsers = ""] = index.split("## Internals");
  const expected = topicsIn(forUsers).map((topic) => [topic, documents.get(`docs/${topic}.md`)]);
  expect(Object.fromEntries(PAGES)).toEqual({ topics: index, ...Object.fromEntries(expected) });
});

test("every link in the documentation leads to an existing file and section", () => {
  expect([...documents].flatMap(([path, text]) => brokenLinks({ path, text }))).toEqual([]);
});

test("the manual's link check reports a missing file and a missing section", () => {
  const text = "[a](gone.md), [b](concepts.md#gone), [c](concepts.md#what-runs), [d](https://example.org)";
  expect(brokenLinks({ path: "docs/a.md", text })).toEqual(["docs/a.md: gone.md", "docs/a.md: concepts.md#gone"]);
});

test("hints and help texts refer only to help topics that the binary contains, never to files in docs/", () => {
  expect(productCode.match(/(?<!\/)docs\/[\w-]+\.md/g)).toBeNull();
  const named = [...productCode.matchAll(/davit help ([a-z][a-z-]*)/g)].map(([, topic = ""]) => topic);
  expect(named).toContain("topics");
  expect(named.filter((topic) => !PAGES.has(topic))).toEqual([]);
});

test("every message that the troubleshooting page quotes is in davit's code", () => {
  const firstCells = (documents.get("docs/troubleshooting.md") ?? "").match(/^\|[^|]*/gm) ?? [];
  const messages = firstCells.flatMap((cell) => [...cell.matchAll(/`([^`]+)`/g)].map(([, message = ""]) => message));
  expect(messages.length).toBeGreaterThan(30);
  const isPrinted = (message: string): boolean => {
    const parts = message.split("…").map((part) => RegExp.escape(part));
    return new RegExp(parts.join(".*")).test(productCode);
  };
  expect(messages.filter((message) => !isPrinted(message))).toEqual([]);
});

test("the tutorial's lab test runs or compares every code block of the tutorial", () => {
  expect(readSteps(documents.get("docs/tutorial.md") ?? "").length).toBeGreaterThan(10);
  expect(() => readSteps("# Start\n```bash\ndavit ps\n```\n")).toThrow('a block in "Start"');
});

test("the lab test of the bad days runs every code block of that page", () => {
  const page = documents.get("docs/bad-days.md") ?? "";
  const [_ownValues, ...steps] = readSteps(page);
  expect(new Set(steps.map(({ section }) => section))).toEqual(new Set(Object.values(SECTIONS_BY_EVENT).flat()));
  expect(steps.filter(({ output }) => output !== undefined)).toEqual([]);
  expect(page).not.toMatch(/^ {4}/m);
});

function brokenLinks({ path, text }: Source): readonly string[] {
  return [...text.matchAll(/\]\((([\w./-]*)(?:#([\w-]+))?)\)/g)].flatMap(([, link, file = "", section]) => {
    const target = file === "" ? path : join(dirname(path), file);
    const exists = existsSync(join(ROOT, target)) && (section === undefined || sectionsOf(target).includes(section));
    return exists ? [] : [`${path}: ${link}`];
  });
}

/** Returns the anchors of a document's headings, as GitHub and GitLab make them. */
function sectionsOf(path: string): readonly string[] {
  return [...(documents.get(path) ?? "").matchAll(/^#+ (.*)$/gm)].map(([, heading = ""]) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

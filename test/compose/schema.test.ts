// Checks the JSON schema for editors: it is current, accepts the files that davit accepts, and finds mistyped keys.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Ajv } from "ajv";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { KEYS } from "#compose/keys/table.ts";
import { readLines } from "#test/manual/markdown.ts";
import { isDocument } from "#test/tidy/doc-paths.ts";
import { ROOT, type Source, sources } from "#test/tidy/sources.ts";
import { renderComposeSchema } from "../../scripts/compose-schema.ts";
import { load } from "./harness.ts";

const stored = readFileSync(join(ROOT, "docs/davit.schema.json"), "utf8");
const schema = JSON.parse(stored) as object;
const validate = new Ajv({ strictTypes: false, allErrors: true }).compile(schema);

function errorsOf(file: unknown): readonly string[] {
  return validate(file)
    ? []
    : (validate.errors ?? []).map(({ instancePath, keyword }) => `${instancePath}: ${keyword}`);
}

/** Returns the Compose files in a page's code. */
function filesIn({ path, text }: Source): readonly Source[] {
  const code = readLines(text)
    .map((line) => (line.isCode ? line.text : "."))
    .join("\n");
  return [...code.matchAll(/^( *)(services|volumes|secrets|x-davit):.*(\n\1 +.*)*/gm)].map(([block, , key]) => ({
    path,
    text: key === "x-davit" ? withParent(block) : block,
  }));
}

/** The manual also shows an x-davit without the keys above it. */
function withParent(block: string): string {
  if (/context:|top level/.test(block)) return block;
  return `${/backup:|copies:/.test(block) ? "volumes" : "services"}:\n a:\n${block.replaceAll(/^/gm, "  ")}`;
}

function withVariables(file: unknown): unknown {
  return JSON.parse(JSON.stringify(file), (_, value: unknown) => (typeof value === "object" ? value : "${VAR}"));
}

test("docs/davit.schema.json is up to date (regenerate it with bun scripts/compose-docs.ts)", () => {
  expect(stored).toBe(renderComposeSchema());
});

test.each([
  ["examples", () => sources((path) => /^(examples|test\/released)\/.*compose[\w.]*\.yaml$/.test(path))],
  ["manual", () => sources(isDocument).flatMap(filesIn)],
  [
    "valid fixtures",
    () =>
      sources((path) => /^test\/compose\/fixtures\/.*\.yaml$/.test(path)).filter(
        ({ text }) => load(text).problems.length === 0,
      ),
  ],
])("the schema accepts the Compose files of the %s, also with a variable for each value", (_, find) => {
  const files = find();
  expect(files.filter(({ text }) => text.includes("x-davit")).length).toBeGreaterThan(3);
  for (const { path, text } of files) {
    const file: unknown = parse(text, { merge: true, logLevel: "error" });
    expect.soft([...errorsOf(file), ...errorsOf(withVariables(file))], path).toEqual([]);
  }
});

test("the schema accepts every x-davit key, and refuses it with a letter too many", () => {
  const fileWith = (path: string): unknown =>
    path
      .split(".")
      .reduceRight<unknown>(
        (value, name) => ({ [name]: /^(ingress|policy|.*affinity)$/.test(name) ? [value] : value }),
        null,
      );
  const keys = Object.entries(KEYS).filter(([path, { support }]) => /x-davit\..*\w$/.test(path) && support === "davit");
  expect(keys.length).toBeGreaterThan(100);
  for (const [path] of keys) {
    expect(errorsOf(fileWith(path)), path).toEqual([]);
    expect(errorsOf(fileWith(`${path}z`)), path).toEqual([expect.stringContaining("additionalProperties")]);
  }
});

test.each(["x-davit: { ingress: [] }", "services: { web: { x-davit: { ingress: { host: a } } } }"])(
  "the schema refuses the misplaced route in %s",
  (text) => {
    expect(errorsOf(parse(text))).toHaveLength(1);
  },
);

test("the schema describes keys and offers their values, without links that an editor cannot follow", () => {
  expect(schema).toHaveProperty(
    "properties.services.additionalProperties.properties.x-davit.properties.on_lease_lost",
    {
      description: expect.stringMatching(/davit help one-writer$/),
      examples: ["keep", "stop"],
    },
  );
  expect(stored).not.toContain("](");
});

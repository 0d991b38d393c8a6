// Loads one fixture per key of the Compose specification and compares the resulting stack, errors and warnings with a
// golden file next to it. `vitest -u` rewrites the golden files; review the diff afterwards.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { KEYS } from "#compose/keys/table.ts";
import type { LoadResult } from "#compose/load.ts";
import type { ComposeNode } from "#compose/tree/node.ts";
import { parseFile } from "#compose/tree/parse.ts";
import { differenceOf } from "./golden.ts";
import { load, problems, warnings, web } from "./harness.ts";

const FIXTURES = join(import.meta.dirname, "fixtures", "keys");
/** The files that the fixtures refer to. */
const FILES = {
  "site.conf": "listen 80;\n",
  "start.sh": "executable:#!/bin/sh\nexec serve\n",
  "folder/file": "x",
  "password.txt": "x",
  "web.env": "A=one\nB=${A} two\n",
  "more.env": "B=more\nC='$A'\n",
  "raw.env": "A=raw\nR='$A' # as it stands\n",
  "web.labels": "team=file\ntier=front\n",
  "more.labels": "tier=back\n",
  "base.yaml":
    "services:\n  common:\n    image: base\n    volumes: ['./site.conf:/etc/site.conf:ro']\n    env_file: web.env\n",
};
const ENVIRONMENT = { SETTING: "from the shell", FROM_SHELL: "yes", HOME: "/home/user" };

const names = readdirSync(FIXTURES)
  .filter((name) => name.endsWith(".yaml"))
  .map((name) => name.slice(0, -".yaml".length));

test.each(names)("the fixture for the Compose key %s matches its golden file", async (name) => {
  const text = readFileSync(join(FIXTURES, `${name}.yaml`), "utf8");
  const loaded = load(text, { files: FILES, environment: ENVIRONMENT });
  const { stack: partly, secrets = [] } = loaded.stack === undefined ? (loadValidServices(text) ?? loaded) : loaded;
  const plain = web("");
  const golden = {
    ...(partly === undefined
      ? {}
      : {
          services: Object.fromEntries(
            partly.services.map((service) => [service.name, differenceOf(plain, { ...service, name: plain.name })]),
          ),
          ...(partly.name === "shop" ? {} : { name: partly.name }),
          ...(partly.volumes.length === 0 ? {} : { volumes: partly.volumes }),
          ...(partly.networks.every((network) => network.name.endsWith("_default"))
            ? {}
            : { networks: partly.networks }),
          ...(partly.configs === undefined ? {} : { configs: partly.configs }),
        }),
    ...(secrets.length === 0
      ? {}
      : {
          secrets: secrets.map(({ name: secret, origin }) => ({
            name: secret,
            from: origin.kind === "value" ? Buffer.from(origin.bytes).toString() : origin,
          })),
        }),
    problems: problems(loaded),
    warnings: warnings(loaded),
  };
  await expect(`${JSON.stringify(golden, undefined, 2)}\n`).toMatchFileSnapshot(join(FIXTURES, `${name}.json`));
});

/** Loads only the services without errors, because a fixture has valid and invalid services side by side. */
function loadValidServices(text: string): LoadResult | undefined {
  const all = load(text, { files: FILES, environment: ENVIRONMENT });
  const faulty = new Set(all.problems.map(({ path }) => /^services\.([a-z]+)/.exec(path)?.[1]));
  const drop = [...faulty].flatMap((name) => (name === undefined ? [] : [`  ${name}: !reset null`]));
  if (drop.length === 0) return undefined;
  return load([text, `services:\n${drop.join("\n")}\n`], { files: FILES, environment: ENVIRONMENT });
}

/**
 * Collects the key paths of a YAML tree in the notation of the key tables, with `*` for names that the user chooses.
 */
function pathsOf(node: ComposeNode | undefined, at: string, found: Set<string>): Set<string> {
  if (node?.kind === "list") node.items.forEach((item) => pathsOf(item, at, found));
  if (node?.kind !== "map") return found;
  const isNamed = STARS.has(at);
  for (const [key, entry] of node.entries) {
    const path = [at, isNamed ? "*" : key].filter((part) => part !== "").join(".");
    found.add(path);
    pathsOf(entry.node, path, found);
  }
  return found;
}

/** The paths under which the key tables have a `*`. */
const STARS = new Set(
  Object.keys(KEYS).flatMap((path) => [...path.matchAll(/\.\*/g)].map(({ index }) => path.slice(0, index))),
);

test("every Compose key that has a support level appears in a fixture at its correct path", () => {
  const found = new Set<string>();
  const fixtures = readdirSync(join(FIXTURES, ".."), { recursive: true, encoding: "utf8" });
  for (const name of fixtures.filter((path) => path.endsWith(".yaml")))
    pathsOf(parseFile(name, readFileSync(join(FIXTURES, "..", name), "utf8")).root, "", found);
  expect(Object.keys(KEYS).filter((path) => !found.has(path))).toEqual([]);
});

// Generates the tables in docs/compose.md from the support levels of the Compose keys in the code. The text above the
// marker is written by hand. Usage: bun scripts/compose-docs.ts

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DEPLOY_KEYS } from "../src/compose/keys/deploy.ts";
import { SERVICE_KEYS } from "../src/compose/keys/services.ts";
import { TOP_LEVEL_KEYS } from "../src/compose/keys/top-level.ts";
import type { KeyTable } from "../src/compose/keys/row.ts";
import { X_DAVIT_KEYS } from "../src/compose/x-davit/service.ts";

const PATH = join(import.meta.dirname, "..", "docs", "compose.md");
const MARKER = "<!-- generated from src/compose: bun scripts/compose-docs.ts -->";

/** Renders one table. Keys are shown without `prefix`, which the title already implies. */
function renderKeyTable(title: string, keys: KeyTable, prefix: string): string {
  const rows = Object.entries(keys)
    .map(([path, support]) => ({ key: path.startsWith(prefix) ? path.slice(prefix.length) : path, ...support }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ key, support, note }) => `| \`${key}\` | ${support} | ${note} |`);
  return [`## ${title}`, "", "| key | verdict | |", "| --- | --- | --- |", ...rows].join("\n");
}

/** Returns the given page with regenerated tables. */
export function renderComposePage(page: string): string {
  const [hand = ""] = page.split(MARKER);
  const tables = [
    renderKeyTable("Services", SERVICE_KEYS, "services.*."),
    renderKeyTable("`deploy` of a service", DEPLOY_KEYS, "services.*.deploy."),
    renderKeyTable("`x-davit`", X_DAVIT_KEYS, ""),
    renderKeyTable("Top level", TOP_LEVEL_KEYS, ""),
  ];
  return `${hand.trimEnd()}\n\n${MARKER}\n\n${tables.join("\n\n")}\n`;
}

if (import.meta.main) writeFileSync(PATH, renderComposePage(readFileSync(PATH, "utf8")));

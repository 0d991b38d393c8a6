// Reads the imports of a file, and finds the file to which each one leads.

import { dirname, join } from "node:path";
import manifest from "../../package.json" with { type: "json" };
import type { Source } from "./sources.ts";

/** Matches type-only imports and exports, which load nothing at runtime. */
const TYPES = /^(?:import|export) type\s[^"';]*\sfrom\s+"[^"]+"/gm;
const IMPORT = /(?:^(?:import|export)\s[^"';]*\bfrom\s*|^import\s+|\bimport\(\s*)["']([^"']+)["']/gm;
/** The longest prefix wins, as in Bun and Node.js. */
const PREFIXES = Object.entries(manifest.imports)
  .map(([pattern, target]) => ({ prefix: pattern.replace("*", ""), folder: target.replace("*", "") }))
  .toSorted((a, b) => b.prefix.length - a.prefix.length);

export type Import = {
  readonly specifier: string;
  /** The path from the project root, or undefined for a package. */
  readonly target: string | undefined;
  readonly isTypeOnly: boolean;
};

/** Dynamic imports and re-exports count too. */
export function importsOf({ path, text }: Source): readonly Import[] {
  const loaded = new Set([...text.replaceAll(TYPES, "").matchAll(IMPORT)].map(([, specifier]) => specifier));
  return [...text.matchAll(IMPORT)].map(([, specifier = ""]) => ({
    specifier,
    target: targetOf(path, specifier),
    isTypeOnly: !loaded.has(specifier),
  }));
}

function targetOf(path: string, specifier: string): string | undefined {
  if (specifier.startsWith(".")) return join(dirname(path), specifier);
  const found = PREFIXES.find(({ prefix }) => specifier.startsWith(prefix));
  return found === undefined ? undefined : join(found.folder, specifier.slice(found.prefix.length));
}

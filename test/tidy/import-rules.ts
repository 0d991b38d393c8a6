// Import rules: which module may import which. Imports go downwards only; a module may always import itself. The contract is below all: its
// types are for everybody, its schemas for the API alone, because loading them takes longer than a command.

import { dirname, join, normalize } from "node:path";
import type { Source } from "./sources.ts";

const BELOW_PORTS = ["core", "core/model"];
const BELOW_ADAPTERS = [...BELOW_PORTS, "ports"];

/** Module → what it may import. Adapters (system, store) are constructed by composition roots only: see ROOTS. */
export const IMPORT_RULES: Readonly<Record<string, readonly string[]>> = {
  contract: [],
  "core/model": [],
  core: ["core/model"],
  ports: BELOW_PORTS,
  system: BELOW_ADAPTERS,
  store: [...BELOW_ADAPTERS, "migrations"],
  ssh: BELOW_ADAPTERS,
  auth: BELOW_ADAPTERS,
  certificates: BELOW_ADAPTERS,
  compose: BELOW_ADAPTERS,
  images: BELOW_ADAPTERS,
  kubernetes: ["core/model"],
  api: [...BELOW_ADAPTERS, "auth", "contract", "images"],
  client: BELOW_ADAPTERS,
  dashboard: [...BELOW_ADAPTERS, "client", "compose"],
  cli: [...BELOW_ADAPTERS, "client", "compose", "dashboard", "kubernetes", "ssh", "images"],
  coordinator: [...BELOW_ADAPTERS, "store", "ssh", "auth", "certificates", "api", "images"],
  "workers/agent": [...BELOW_ADAPTERS, "auth", "images"],
  "workers/store": [...BELOW_ADAPTERS, "store", "migrations"],
  main: ["coordinator", "cli", "workers/agent"],
};

/** The only files that construct adapters, and the adapters. */
const ROOTS = new Set(["src/coordinator/main.ts", "src/cli/main.ts", "workers/agent/main.ts"]);
const ADAPTERS = /^src\/(system\/|store\/open\.ts$)/;
/** What of auth the agent may use: it verifies, and seals its own files, but never signs as the issuer. */
const FOR_THE_AGENT = /^src\/auth\/(verifier|claims|seal)\.ts$/;
/** Values of the contract that everybody may load, because this file loads nothing. */
const WORDS = "src/contract/words.ts";
/** The dashboard writes sizes and times as the command line does. */
const UNITS = "src/cli/render/units.ts";
/** Packages that core may use: none. */
const PURE_MODULES = new Set(["core", "core/model"]);
/** Files of the project's top that anyone may read. */
const COMMON = new Set(["package.json"]);

/** Statements that load nothing. */
const TYPES = /^(?:import|export) type\s[^"';]*\sfrom\s+"[^"]+"/gm;
const IMPORT = /(?:\bfrom|\bimport)\s*\(?\s*["']([^"']+)["']/g;

/** The module of a path from the project's root; undefined outside of src and workers. */
export function moduleOf(path: string): string | undefined {
  const [top, second = "", third = ""] = path.split("/");
  if (top === "migrations") return "migrations";
  if (top === "workers") return `workers/${second}`;
  if (top !== "src") return undefined;
  if (third === "") return second === "main.ts" ? "main" : undefined;
  return second === "core" && third === "model" ? "core/model" : second;
}

/** Sentences on each import of a file that goes against a rule. */
export function violations({ path, text }: Source): readonly string[] {
  const module = moduleOf(path);
  if (module === undefined || module === "migrations") return [];
  const allowed = IMPORT_RULES[module];
  if (allowed === undefined) return [`${path}: the module ${module} is not on the plan (test/tidy/import-rules.ts)`];
  const loaded = new Set([...text.replaceAll(TYPES, "").matchAll(IMPORT)].map(([, specifier]) => specifier));
  return [...text.matchAll(IMPORT)].flatMap(([, specifier = ""]) => {
    if (path === WORDS) return [`${path} imports ${specifier}: everybody loads it, so it loads nothing`];
    if (!loaded.has(specifier) && moduleOf(normalize(join(dirname(path), specifier))) === "contract") return [];
    const reason = violationOf(path, module, allowed, specifier);
    return reason === undefined ? [] : [`${path} imports ${specifier}: ${reason}`];
  });
}

function violationOf(path: string, module: string, allowed: readonly string[], specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return PURE_MODULES.has(module) ? `${module} is pure and uses no package` : undefined;
  const target = normalize(join(dirname(path), specifier));
  if (COMMON.has(target) || target === WORDS || (module === "dashboard" && target === UNITS)) return undefined;
  if (ADAPTERS.test(target) && module !== moduleOf(target))
    return ROOTS.has(path) ? undefined : "only composition roots construct adapters";
  const other = moduleOf(target);
  if (other === undefined) return `${target} is in no module`;
  if (module === "workers/agent" && other === "auth" && !FOR_THE_AGENT.test(target))
    return "of auth the agent knows the verifier only";
  if (other === "contract" && module !== other && !allowed.includes(other))
    return "only the API loads schemas: write `import type`, or take values from contract/words.ts";
  return other === module || allowed.includes(other) ? undefined : `${module} may not know ${other}`;
}

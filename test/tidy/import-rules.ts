// Defines which module may import which. Imports point only to lower layers, and a module may always import itself. The
// contract is the lowest layer: every module may import its types, but only the API may import its schemas, because
// loading them takes longer than running a command. layers.ts orders the folders inside a module.

import { importsOf } from "./imports.ts";
import { layerViolation } from "./layers.ts";
import type { Source } from "./sources.ts";

const BELOW_PORTS = ["core", "core/model"];
const BELOW_ADAPTERS = [...BELOW_PORTS, "ports"];

/**
 * Maps each module to the modules that it may import. Only composition roots construct adapters (system, store): see
 * ROOTS.
 */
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
  disk: BELOW_ADAPTERS,
  kubernetes: ["core/model"],
  "docker-api": [...BELOW_ADAPTERS, "client", "compose"],
  "swarm-import": [...BELOW_PORTS, "compose", "docker-api"],
  api: [...BELOW_ADAPTERS, "auth", "contract", "images"],
  client: BELOW_ADAPTERS,
  dashboard: [...BELOW_ADAPTERS, "client", "compose"],
  "compose-disk": [...BELOW_PORTS, "compose", "disk"],
  "function-build": [...BELOW_PORTS, "compose", "compose-disk", "disk"],
  cli: [
    ...BELOW_ADAPTERS,
    "client",
    "compose",
    "compose-disk",
    "dashboard",
    "docker-api",
    "function-build",
    "kubernetes",
    "swarm-import",
    "ssh",
    "images",
    "disk",
  ],
  coordinator: [...BELOW_ADAPTERS, "store", "ssh", "auth", "certificates", "api", "images", "disk", "dashboard"],
  "workers/agent": [...BELOW_ADAPTERS, "auth", "images", "disk"],
  "workers/function": BELOW_PORTS,
  "workers/store": [...BELOW_ADAPTERS, "store", "migrations", "disk"],
  "workers/compose": [...BELOW_ADAPTERS, "compose", "dashboard"],
  main: ["coordinator", "cli", "workers/agent", "workers/function"],
};

/** The only files that may construct adapters. ADAPTERS matches the adapters' paths. */
const ROOTS = new Set([
  "src/coordinator/main.ts",
  "src/cli/main.ts",
  "workers/agent/main.ts",
  "workers/compose/main.ts",
]);
const ADAPTERS = /^src\/(system\/|store\/open\.ts$)/;
/**
 * The parts of auth that the agent may import. It verifies tokens and encrypts its own files, but never signs as the
 * issuer.
 */
const AGENT_AUTH_FILES = /^src\/auth\/(verifier|claims|encryption)\.ts$/;
/** Constants of the contract. Every module may import this file, because it imports nothing itself. */
const CONSTANTS = "src/contract/base/constants.ts";
/** The SSH client and the agent may import this file, which has no state and needs no construction. */
const HAS_ROUTE = "src/system/has-route.ts";
/** The Docker API may import this file to protect its socket as the coordinator does. */
const PRIVATE_SOCKET = "src/api/server/private-socket.ts";
/** The only file that imports pages of the manual. */
const MANUAL = "src/cli/help/pages.ts";
/** Modules that must not import any package. */
const PURE_MODULES = new Set(["core", "core/model"]);
/** Files in the project root that every module may import. */
const COMMON = new Set(["package.json"]);

/** Returns the module of a path relative to the project root, if it has one. core/base counts as core/model. */
export function moduleOf(path: string): string | undefined {
  const [top, second = "", third = ""] = path.split("/");
  if (top === "migrations") return "migrations";
  if (top === "workers") return `workers/${second}`;
  if (top !== "src") return undefined;
  if (third === "") return second === "main.ts" ? "main" : undefined;
  return second === "core" && ["base", "model"].includes(third) ? "core/model" : second;
}

/** Returns a message for each import in a file that breaks a rule. */
export function violations({ path, text }: Source): readonly string[] {
  const module = moduleOf(path);
  if (module === undefined || module === "migrations") return [];
  const allowed = IMPORT_RULES[module];
  if (allowed === undefined) return [`${path}: the module ${module} is not on the plan (test/tidy/import-rules.ts)`];
  return importsOf({ path, text }).flatMap(({ specifier, target, isTypeOnly }) => {
    if (path === CONSTANTS) return [`${path} imports ${specifier}: everybody loads it, so it loads nothing`];
    const isContractType = isTypeOnly && moduleOf(target ?? "") === "contract";
    const reason =
      (isContractType ? undefined : violationOf(path, module, allowed, target)) ??
      spellingFault(path, specifier, target);
    return reason === undefined ? [] : [`${path} imports ${specifier}: ${reason}`];
  });
}

function violationOf(
  path: string,
  module: string,
  allowed: readonly string[],
  target: string | undefined,
): string | undefined {
  if (target === undefined) return PURE_MODULES.has(module) ? `${module} is pure and uses no package` : undefined;
  if (COMMON.has(target) || target === CONSTANTS) return undefined;
  if (module === "docker-api" && target === PRIVATE_SOCKET) return undefined;
  if (["ssh", "workers/agent"].includes(module) && target === HAS_ROUTE) return undefined;
  if (path === MANUAL && target.startsWith("docs/")) return undefined;
  if (ADAPTERS.test(target) && module !== moduleOf(target))
    return ROOTS.has(path) ? undefined : "only composition roots construct adapters";
  const other = moduleOf(target);
  if (other === undefined) return `${target} is in no module`;
  if (module === "workers/agent" && other === "auth" && !AGENT_AUTH_FILES.test(target))
    return "of auth the agent knows the verifier only";
  if (other === "contract" && module !== other && !allowed.includes(other))
    return "only the API loads schemas: write `import type`, or take values from contract/base/constants.ts";
  if (other === module) return layerViolation(path, target);
  return allowed.includes(other) ? undefined : `${module} may not know ${other}`;
}

/** One spelling for each import lets a search find all users of a file. The core counts as one module here. */
function spellingFault(path: string, specifier: string, target: string | undefined): string | undefined {
  const [from, to] = [path, target ?? ""].map((file) => /^(src|workers)\/[^/]+\//.exec(file)?.[0]);
  if (target === undefined || to === undefined || specifier.startsWith(".") === (from === to)) return undefined;
  return from === to ? "write a relative path inside a module" : `write #${target.replace(/^src\//, "")}`;
}

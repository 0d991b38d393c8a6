// Reads the Wrangler file of a Cloudflare Worker: its entry, variables, crons and assets. Any other key is reported,
// unless it has no effect on the Worker's responses.

import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import type { AssetDefaults, BundleMessage } from "#compose/x-davit/function-files.ts";
import type { WorkerDefaults } from "#compose/x-davit/function-worker.ts";
import { reasonOf } from "#core/base/errors.ts";
import { readWranglerAssets } from "./files-wrangler.ts";

export type WranglerFile = {
  readonly main: string | undefined;
  readonly assets?: AssetDefaults;
  readonly defaults: WorkerDefaults;
  readonly problems: readonly BundleMessage[];
  readonly warnings: readonly BundleMessage[];
};

type Table = Readonly<Record<string, unknown>>;

/** In the order in which Wrangler looks for them. */
export const WRANGLER_FILES = ["wrangler.json", "wrangler.jsonc", "wrangler.toml"];
const READ_KEYS = ["main", "vars", "triggers", "assets"];
/** These keys are about Cloudflare's account, tools and platform. */
const KEYS_WITHOUT_EFFECT = `$schema name account_id compatibility_date compatibility_flags node_compat workers_dev
  preview_urls observability logpush upload_source_maps send_metrics minify keep_names keep_vars dev placement limits
  usage_model migrations`.split(/\s+/);
const WARNING_BY_KEY: Readonly<Record<string, string>> = {
  route: "is not used: give the host name with --host",
  routes: "is not used: give the host names with --host",
  env: "is not used: davit reads only the top level. Set other values with --env",
  build: "is not run: run its command before you deploy",
  tail_consumers: "is not used: read the log with `davit function logs`",
  secrets: "is not used: pass each secret with --secret",
};
const USE_DATABASE = "Run a database as a service, and join its network with --network, or use bun:sqlite with --data";
const USE_FETCH = "Call the other service with fetch";
const REPLACEMENT_BY_KEY: Readonly<Record<string, string>> = {
  kv_namespaces: USE_DATABASE,
  d1_databases: USE_DATABASE,
  durable_objects: USE_DATABASE,
  queues: USE_DATABASE,
  vectorize: USE_DATABASE,
  hyperdrive: "Pass the database's URL with --secret",
  r2_buckets: "Use an S3 client, such as Bun.S3Client",
  services: USE_FETCH,
  ai: USE_FETCH,
  define: "Use vars",
  alias: "Use paths in tsconfig.json",
  rules: 'Write the type at each import, such as with { type: "text" }',
};

export function findWranglerFile(folder: string): string | undefined {
  return WRANGLER_FILES.map((name) => join(folder, name)).find((path) => existsSync(path));
}

/** `path` is absolute. Messages name it relative to `cwd`. */
export function readWranglerFile(path: string, cwd: string): WranglerFile {
  const file = relative(cwd, path);
  let text: string;
  let table: Table;
  try {
    text = readFileSync(path, "utf8");
    table = tableOf(path.endsWith(".toml") ? Bun.TOML.parse(text) : Bun.JSONC.parse(text));
  } catch (error) {
    const problems = [{ message: `cannot read ${file}: ${reasonOf(error)}` }];
    return { main: undefined, defaults: { variables: {}, crons: [] }, problems, warnings: [] };
  }
  const messageAt = (key: string, message: string): BundleMessage => {
    const keyPattern = new RegExp(`^[\\s[{"]*${RegExp.escape(key)}\\b`);
    const index = text.split("\n").findIndex((line) => keyPattern.test(line));
    return { at: { file, line: Math.max(index, 0) + 1, column: 1 }, message: `'${key}' ${message}` };
  };
  const { main, vars, triggers } = table;
  const { crons = [] } = tableOf(triggers);
  const hasValidCrons = Array.isArray(crons) && crons.every((cron) => typeof cron === "string");
  const { assets, problems: assetProblems } = readWranglerAssets(dirname(path), table["assets"]);
  const otherKeys = Object.keys(table).filter(
    (key) => ![...READ_KEYS, ...KEYS_WITHOUT_EFFECT].includes(key) && !isEmpty(table[key]),
  );
  return {
    main: typeof main === "string" ? main : undefined,
    ...(assets && { assets }),
    defaults: { variables: tableOf(vars), crons: hasValidCrons ? crons : [] },
    problems: [
      ...(main === undefined || typeof main === "string" ? [] : [messageAt("main", "must be the path of a file")]),
      ...(vars === undefined || vars === tableOf(vars) ? [] : [messageAt("vars", "must have names and values")]),
      ...(hasValidCrons ? [] : [messageAt("crons", 'must be a list, such as ["0 3 * * *"]')]),
      ...assetProblems.map((problem) => messageAt("assets", problem)),
      ...otherKeys.filter((key) => !(key in WARNING_BY_KEY)).map((key) => messageAt(key, refusalOf(key, table[key]))),
    ],
    warnings: otherKeys.filter((key) => key in WARNING_BY_KEY).map((key) => messageAt(key, WARNING_BY_KEY[key] ?? "")),
  };
}

function refusalOf(key: string, value: unknown): string {
  const names = bindingNamesOf(value).map((name) => `env.${name}`);
  const consequence = names.length === 0 ? "" : `, so the function would lack ${names.join(", ")}`;
  const replacement = REPLACEMENT_BY_KEY[key];
  return `is not supported${consequence}. ${replacement === undefined ? "Remove" : `${replacement}, and remove`} the key`;
}

function bindingNamesOf(value: unknown): readonly string[] {
  if (typeof value !== "object" || value === null) return [];
  const { binding, name } = value as Table;
  const ownName = binding ?? name;
  return typeof ownName === "string" ? [ownName] : Object.values(value).flatMap(bindingNamesOf);
}

function isEmpty(value: unknown): boolean {
  return typeof value === "object" && Object.values(value ?? {}).every(isEmpty);
}

function tableOf(value: unknown): Table {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Table) : {};
}

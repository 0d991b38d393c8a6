// Reads `x-davit.update` and `x-davit.rollback`, which add options to `deploy.update_config` and `rollback_config`:
// canary and blue-green strategies, percentages, and a progress deadline. Unset options are omitted, so that they do
// not change the hash of the service's specification.

import type { CountOrPercent, UpdatePolicy, UpdateStrategy } from "#core/model/services/update-policy.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { type KeyTable, keyRow, X_DAVIT_PATH } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";
import { parseDuration } from "../values/values.ts";

export const UPDATE_KEYS: KeyTable = {
  [`${X_DAVIT_PATH}.update`]: keyRow("davit", "options that deploy.update_config does not have"),
  [`${X_DAVIT_PATH}.update.strategy`]: keyRow("davit", "rolling (default), canary or blue-green"),
  [`${X_DAVIT_PATH}.update.parallelism`]: keyRow(
    "davit",
    "a number, or a percentage of the tasks such as 25%; rounded down, at least one",
  ),
  [`${X_DAVIT_PATH}.update.progress_deadline`]: keyRow(
    "davit",
    "how long an update may make no progress before it fails; default: 10m",
  ),
  [`${X_DAVIT_PATH}.update.by_site`]: keyRow("davit", "true: update the tasks of one site after those of the other"),
  [`${X_DAVIT_PATH}.update.canaries`]: keyRow(
    "davit",
    "how many tasks are updated first, as a number or a percentage; default: 1",
  ),
  [`${X_DAVIT_PATH}.update.weight`]: keyRow(
    "davit",
    "load-balancing weight of each canary, 0–100; other tasks have 100; default: 100",
  ),
  [`${X_DAVIT_PATH}.update.hold`]: keyRow(
    "davit",
    "how long new tasks must be healthy first; default: until-promoted for canaries, 0s for blue-green",
  ),
  [`${X_DAVIT_PATH}.update.keep`]: keyRow(
    "davit",
    "how long a blue-green update keeps the old tasks for a fast rollback; default: 10m",
  ),
  [`${X_DAVIT_PATH}.rollback`]: keyRow(
    "davit",
    "options that deploy.rollback_config does not have; a rollback has no canaries",
  ),
  [`${X_DAVIT_PATH}.rollback.parallelism`]: keyRow("davit", "as for updates"),
  [`${X_DAVIT_PATH}.rollback.progress_deadline`]: keyRow("davit", "as for updates"),
  [`${X_DAVIT_PATH}.rollback.by_site`]: keyRow("davit", "as for updates"),
};
export const UPDATE_STRATEGIES = ["rolling", "canary", "blue-green"] as const;
/**
 * A special value for `hold`: the update waits until a user promotes it. Normally `hold` is a duration: how long the
 * new tasks must be healthy before the update continues.
 */
const UNTIL_PROMOTED = "until-promoted";
const DEFAULT_CANARIES = { tasks: 1 } as const;
const DEFAULT_WEIGHT = 100;
const DEFAULT_KEEP_MS = 600_000;
const WEIGHT_RANGE = { min: 0, max: 100, integerOnly: true } as const;

/** Keys that are valid only with certain strategies. */
const STRATEGIES_BY_KEY: Readonly<Record<string, readonly string[]>> = {
  canaries: ["canary"],
  weight: ["canary"],
  hold: ["canary", "blue-green"],
  keep: ["blue-green"],
};

/**
 * Applies the x-davit options to `base`, the policy that was read from `update_config` or `rollback_config` in
 * `deploy`.
 */
export function readUpdateExtension(
  reader: ComposeReader,
  base: UpdatePolicy,
  extension: MapNode | undefined,
  deploy: MapNode | undefined,
  key: "update" | "rollback",
  path: string,
): UpdatePolicy {
  const keyPath = `${path}.x-davit.${key}`;
  const map = reader.section(get(extension, key), keyPath, `${X_DAVIT_PATH}.${key}`);
  if (map === undefined) return base;
  const deployConfig = get(deploy, `${key}_config`);
  const deployParallelism = deployConfig?.kind === "map" ? get(deployConfig, "parallelism") : undefined;
  const node = get(map, "parallelism");
  if (deployParallelism !== undefined && node !== undefined)
    reader.reportProblem(node.at, `${keyPath}.parallelism`, `is also set in deploy.${key}_config: remove one of them`);
  const parallelism = readCountOrPercent(reader, node, `${keyPath}.parallelism`);
  const deadlineMs = reader.duration(get(map, "progress_deadline"), `${keyPath}.progress_deadline`);
  const strategy = key === "rollback" ? undefined : readStrategy(reader, map, keyPath);
  return {
    ...base,
    ...(parallelism !== undefined && "tasks" in parallelism ? { parallelism: parallelism.tasks } : {}),
    ...(parallelism !== undefined && "percent" in parallelism ? { parallelismPercent: parallelism.percent } : {}),
    ...(deadlineMs === undefined ? {} : { progressDeadlineMs: deadlineMs }),
    ...(reader.bool(get(map, "by_site"), `${keyPath}.by_site`) === true ? { bySite: true } : {}),
    ...(strategy === undefined ? {} : { strategy }),
  };
}

function readStrategy(reader: ComposeReader, map: MapNode, keyPath: string): UpdateStrategy | undefined {
  const kind = reader.oneOf(get(map, "strategy"), `${keyPath}.strategy`, UPDATE_STRATEGIES) ?? "rolling";
  for (const [key, strategies] of Object.entries(STRATEGIES_BY_KEY)) {
    const node = get(map, key);
    if (node !== undefined && !strategies.includes(kind))
      reader.reportProblem(
        node.at,
        `${keyPath}.${key}`,
        `works only with strategy: ${strategies.join(" or ")}, not with ${kind}`,
      );
  }
  switch (kind) {
    case "rolling":
      return undefined;
    case "canary":
      return {
        kind: "canary",
        canaries: readCountOrPercent(reader, get(map, "canaries"), `${keyPath}.canaries`) ?? DEFAULT_CANARIES,
        weight: reader.number(get(map, "weight"), `${keyPath}.weight`, WEIGHT_RANGE) ?? DEFAULT_WEIGHT,
        ...readHold(reader, get(map, "hold"), `${keyPath}.hold`, {}),
      };
    case "blue-green":
      return {
        kind: "blue-green",
        keepMs: reader.duration(get(map, "keep"), `${keyPath}.keep`) ?? DEFAULT_KEEP_MS,
        ...readHold(reader, get(map, "hold"), `${keyPath}.hold`, { holdMs: 0 }),
      };
  }
}

/** Without `holdMs`, the update waits until a user promotes it. */
type Hold = { readonly holdMs?: number };

function readHold(reader: ComposeReader, node: ComposeNode | undefined, path: string, fallback: Hold): Hold {
  if (node === undefined) return fallback;
  const text = reader.text(node, path);
  if (text === undefined) return fallback;
  if (text === UNTIL_PROMOTED) return {};
  const holdMs = parseDuration(text);
  if (holdMs !== undefined) return { holdMs };
  reader.reportProblem(node.at, path, `'${text}' is not a duration such as 5m, nor ${UNTIL_PROMOTED}`);
  return fallback;
}

const MAX_TASKS = 10_000;

/** Reads a number of tasks (`2`) or a percentage (`25%`). The minimum is 1, and the maximum percentage is 100. */
function readCountOrPercent(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
): CountOrPercent | undefined {
  const text = reader.text(node, path);
  if (text === undefined || node === undefined) return undefined;
  const match = /^(\d{1,6})\s*(%?)$/.exec(text);
  if (match === null)
    return reader.reportProblem(node.at, path, `'${text}' is not a number of tasks or a percentage: 2, 25%`);
  const value = Number(match[1]);
  if (match[2] === "%") {
    if (value >= 1 && value <= 100) return { percent: value };
    return reader.reportProblem(node.at, path, `'${text}' is not a percentage from 1% to 100%`);
  }
  if (value >= 1 && value <= MAX_TASKS) return { tasks: value };
  return reader.reportProblem(
    node.at,
    path,
    `'${text}' is not a whole number from 1 to ${MAX_TASKS}, or a percentage such as 25%`,
  );
}

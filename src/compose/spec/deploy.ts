// Reads the `deploy` section of a service and its older equivalents (`scale`, `cpus`, `restart`, …) into mode,
// placement, resources, restart policy and update policy. Pure.

import { attributeProblem, parseConstraint } from "#core/facts/nodes/constraint.ts";
import type {
  Constraint,
  PlacementSpec,
  ResourceAmounts,
  ResourceSpec,
  RestartPolicy,
  ServiceMode,
  ServiceSpec,
} from "#core/model/services/service-spec.ts";
import { DEFAULT_UPDATE_POLICY, type UpdatePolicy } from "#core/model/services/update-policy.ts";
import { type ComposeNode, get, type MapNode, mapAt, nonNull } from "../tree/node.ts";
import { readMemory } from "../values/engine-values.ts";
import type { ComposeReader } from "../values/reader.ts";
import { hasJobKeys, type JobKeys, readJobMode } from "../x-davit/job.ts";

/** The default restart policy: always restart, with an initial delay of one second. */
export const DEFAULT_RESTART: RestartPolicy = { condition: "any", delayMs: 1_000, maxAttempts: 0, windowMs: 0 };

/**
 * The keywords for `restart_policy.condition`. Like Docker Compose, davit also accepts the values of the `restart` key
 * there, such as `always`.
 */
const CONDITION_BY_KEYWORD = {
  any: "any",
  always: "any",
  "unless-stopped": "any",
  "on-failure": "on-failure",
  none: "none",
  no: "none",
} as const satisfies Readonly<Record<string, RestartPolicy["condition"]>>;
const CONDITIONS = Object.keys(CONDITION_BY_KEYWORD) as (keyof typeof CONDITION_BY_KEYWORD)[];

const DEPLOY_PATH_PATTERN = "services.*.deploy";
const COUNT_RANGE = { min: 0, max: 10_000, integerOnly: true } as const;

export function readMode(
  reader: ComposeReader,
  service: MapNode,
  deploy: MapNode | undefined,
  jobKeys: JobKeys,
  path: string,
): ServiceMode {
  const declaredMode = reader.oneOf(get(deploy, "mode"), `${path}.deploy.mode`, [
    "replicated",
    "global",
    "replicated-job",
    "global-job",
  ]);
  const mode = declaredMode ?? (hasJobKeys(jobKeys) ? "replicated-job" : "replicated");
  const replicas = reader.number(get(deploy, "replicas"), `${path}.deploy.replicas`, COUNT_RANGE);
  const scale = reader.number(get(service, "scale"), `${path}.scale`, COUNT_RANGE);
  const modeNode = get(deploy, "mode");
  if (!mode.endsWith("-job") && modeNode !== undefined && hasJobKeys(jobKeys))
    reader.reportProblem(
      modeNode.at,
      `${path}.deploy.mode`,
      `'${mode}' keeps tasks running, but x-davit.schedule, x-davit.after and x-davit.job make the service a job: remove 'mode', or set it to 'replicated-job' or 'global-job'`,
    );
  if (mode === "replicated-job") return readJobMode(reader, jobKeys, replicas ?? scale, path);
  if (mode === "global" || mode === "global-job") {
    const replicasNode = get(deploy, "replicas");
    if (replicasNode !== undefined)
      reader.reportProblem(
        replicasNode.at,
        `${path}.deploy.replicas`,
        "a global service runs one task on each node: remove the 'replicas' key",
      );
    return { kind: mode };
  }
  return { kind: "replicated", replicas: replicas ?? scale ?? 1 };
}

export function readPlacement(
  reader: ComposeReader,
  service: MapNode,
  deploy: MapNode | undefined,
  path: string,
): PlacementSpec {
  const keyPath = `${path}.deploy.placement`;
  const map = reader.section(get(deploy, "placement"), keyPath, `${DEPLOY_PATH_PATTERN}.placement`);
  const constraints = reader
    .list(get(map, "constraints"), `${keyPath}.constraints`)
    .flatMap((item, index) => readConstraint(reader, item, `${keyPath}.constraints[${index}]`) ?? []);
  const spreadOver = reader.list(get(map, "preferences"), `${keyPath}.preferences`).flatMap((item, index) => {
    const entry = reader.section(
      item,
      `${keyPath}.preferences[${index}]`,
      `${DEPLOY_PATH_PATTERN}.placement.preferences`,
    );
    const spread = get(entry, "spread");
    const attribute = reader.text(spread, `${keyPath}.preferences[${index}].spread`);
    if (attribute === undefined || spread === undefined) return [];
    const problem = attributeProblem(attribute);
    if (problem !== undefined) reader.reportProblem(spread.at, `${keyPath}.preferences[${index}].spread`, problem);
    return attribute;
  });
  const platform = reader.text(get(service, "platform"), `${path}.platform`) || undefined;
  return {
    constraints: constraints.toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1)),
    spreadOver,
    maxPerNode: reader.number(get(map, "max_replicas_per_node"), `${keyPath}.max_replicas_per_node`, COUNT_RANGE) ?? 0,
    platforms: platform === undefined ? [] : [platform],
  };
}

function readConstraint(reader: ComposeReader, node: ComposeNode, path: string): Constraint | undefined {
  const text = reader.text(node, path);
  if (text === undefined) return undefined;
  const parsed = parseConstraint(text);
  return "problem" in parsed ? reader.reportProblem(node.at, path, parsed.problem) : parsed.constraint;
}

export function readResources(
  reader: ComposeReader,
  service: MapNode,
  deploy: MapNode | undefined,
  path: string,
): ResourceSpec {
  const keyPath = `${path}.deploy.resources`;
  const pathPattern = `${DEPLOY_PATH_PATTERN}.resources`;
  const map = reader.section(get(deploy, "resources"), keyPath, pathPattern);
  const limits = reader.section(get(map, "limits"), `${keyPath}.limits`, `${pathPattern}.limits`);
  const reservations = reader.section(
    get(map, "reservations"),
    `${keyPath}.reservations`,
    `${pathPattern}.reservations`,
  );
  const cpuRange = { min: 0, max: 4_096, integerOnly: false } as const;
  const pidsRange = { min: -1, max: 4_194_304, integerOnly: true } as const;
  const memory = readMemory(reader, service, { limits, reservations }, path);
  return {
    limits: {
      cpus:
        reader.number(get(limits, "cpus"), `${keyPath}.limits.cpus`, cpuRange) ??
        reader.number(get(service, "cpus"), `${path}.cpus`, cpuRange) ??
        0,
      memoryBytes: memory.limitBytes,
      pids: Math.max(
        0,
        reader.number(get(limits, "pids"), `${keyPath}.limits.pids`, pidsRange) ??
          reader.number(get(service, "pids_limit"), `${path}.pids_limit`, pidsRange) ??
          0,
      ),
    },
    reservations: {
      cpus: reader.number(get(reservations, "cpus"), `${keyPath}.reservations.cpus`, cpuRange) ?? 0,
      memoryBytes: memory.reservedBytes,
      generic: readGenericResources(
        reader,
        get(reservations, "generic_resources"),
        `${keyPath}.reservations.generic_resources`,
      ),
    },
  };
}

function readGenericResources(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
): ResourceAmounts["generic"] {
  const amounts: Record<string, number> = {};
  for (const [index, item] of reader.list(node, path).entries()) {
    const keyPath = `${path}[${index}].discrete_resource_spec`;
    const pathPattern = `${DEPLOY_PATH_PATTERN}.resources.reservations.generic_resources`;
    const entry = reader.section(item, `${path}[${index}]`, pathPattern);
    const spec = reader.section(get(entry, "discrete_resource_spec"), keyPath, `${pathPattern}.discrete_resource_spec`);
    const kind = reader.text(get(spec, "kind"), `${keyPath}.kind`);
    const value = reader.number(get(spec, "value"), `${keyPath}.value`, COUNT_RANGE);
    if (kind === undefined || value === undefined)
      reader.reportProblem(item.at, `${path}[${index}]`, "needs discrete_resource_spec: {kind: gpu, value: 1}");
    else amounts[kind] = value;
  }
  return amounts;
}

export function readRestart(
  reader: ComposeReader,
  service: MapNode,
  deploy: MapNode | undefined,
  path: string,
  fallback: RestartPolicy = DEFAULT_RESTART,
): RestartPolicy {
  const keyPath = `${path}.deploy.restart_policy`;
  const map = reader.section(get(deploy, "restart_policy"), keyPath, `${DEPLOY_PATH_PATTERN}.restart_policy`);
  if (map === undefined && get(service, "restart") === undefined) return fallback;
  if (map === undefined) return readShortRestart(reader, get(service, "restart"), `${path}.restart`);
  return {
    condition: CONDITION_BY_KEYWORD[reader.oneOf(get(map, "condition"), `${keyPath}.condition`, CONDITIONS) ?? "any"],
    delayMs: reader.duration(get(map, "delay"), `${keyPath}.delay`) ?? DEFAULT_RESTART.delayMs,
    maxAttempts: reader.number(get(map, "max_attempts"), `${keyPath}.max_attempts`, COUNT_RANGE) ?? 0,
    windowMs: reader.duration(get(map, "window"), `${keyPath}.window`) ?? 0,
  };
}

function readShortRestart(reader: ComposeReader, node: ComposeNode | undefined, path: string): RestartPolicy {
  const text = reader.text(node, path);
  if (node === undefined || text === undefined || ["", "always", "unless-stopped"].includes(text))
    return DEFAULT_RESTART;
  if (text === "no" || text === "false") return { ...DEFAULT_RESTART, condition: "none" };
  const match = /^on-failure(?::(\d{1,4}))?$/.exec(text);
  if (match !== null) return { ...DEFAULT_RESTART, condition: "on-failure", maxAttempts: Number(match[1] ?? 0) };
  reader.reportProblem(node.at, path, `'${text}' is not one of no, always, unless-stopped, on-failure, on-failure:5`);
  return DEFAULT_RESTART;
}

/** Reads `parallelism`. Compose allows only a number here; a percentage belongs in the x-davit extension. */
function readParallelism(reader: ComposeReader, map: MapNode, keyPath: string, key: string): number | undefined {
  const node = get(map, "parallelism");
  if (node?.kind !== "scalar" || !/^\d+%$/.test(node.text))
    return reader.number(node, `${keyPath}.parallelism`, COUNT_RANGE);
  const extensionPath = `x-davit.${key.replace("_config", "")}.parallelism`;
  return reader.reportProblem(
    node.at,
    `${keyPath}.parallelism`,
    `must be a number, not '${node.text}': set a percentage in ${extensionPath}`,
  );
}

export function readUpdate(
  reader: ComposeReader,
  deploy: MapNode | undefined,
  key: "update_config" | "rollback_config",
  path: string,
): UpdatePolicy {
  const keyPath = `${path}.deploy.${key}`;
  const map = reader.section(get(deploy, key), keyPath, `${DEPLOY_PATH_PATTERN}.${key}`);
  if (map === undefined) return DEFAULT_UPDATE_POLICY;
  const actions =
    key === "update_config" ? (["pause", "continue", "rollback"] as const) : (["pause", "continue"] as const);
  return {
    parallelism: readParallelism(reader, map, keyPath, key) ?? DEFAULT_UPDATE_POLICY.parallelism,
    delayMs: reader.duration(get(map, "delay"), `${keyPath}.delay`) ?? DEFAULT_UPDATE_POLICY.delayMs,
    order:
      reader.oneOf(get(map, "order"), `${keyPath}.order`, ["stop-first", "start-first"]) ?? DEFAULT_UPDATE_POLICY.order,
    failureAction:
      reader.oneOf(get(map, "failure_action"), `${keyPath}.failure_action`, actions) ??
      DEFAULT_UPDATE_POLICY.failureAction,
    maxFailureRatio:
      reader.number(get(map, "max_failure_ratio"), `${keyPath}.max_failure_ratio`, {
        min: 0,
        max: 1,
        integerOnly: false,
      }) ?? 0,
    monitorMs: reader.duration(get(map, "monitor"), `${keyPath}.monitor`) ?? DEFAULT_UPDATE_POLICY.monitorMs,
  };
}

/** Returns the update settings that the file does not make. */
export function readAutomatic(deploy: MapNode | undefined): NonNullable<ServiceSpec["automatic"]> {
  const keys = [
    ["order", "update_config", "order"],
    ["failureAction", "update_config", "failure_action"],
    ["rollbackOrder", "rollback_config", "order"],
  ] as const;
  return keys
    .filter(([, section, key]) => nonNull(get(mapAt(deploy, section), key)) === undefined)
    .map(([name]) => name);
}

// Lists the `x-davit` keys of a service with their documentation, and reads the simple ones. `health`, `ingress`,
// `job`, `policy`, `scale` and `update` have their own files. Absent keys and default values are omitted from the spec, so that
// they do not change its hash.

import { posix } from "node:path";
import { optionalField } from "#core/base/optional-field.ts";
import {
  type Affinity,
  MAX_DRAIN_MS,
  MAX_PRIORITY,
  PLACEMENT_STRATEGIES,
  type PlacementSpec,
  type PlacementStrategy,
  type TaskTemplate,
} from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { readDurationMs, readTextList } from "../values/fields.ts";
import { type KeyTable, rowsForChildKeys, keyRow, X_DAVIT_PATH } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";
import { FUNCTION_KEYS } from "./function.ts";
import { HEALTH_KEYS } from "./health.ts";
import { INGRESS_KEYS } from "./ingress.ts";
import { JOB_KEYS } from "./job.ts";
import { POLICY_KEYS } from "./policy.ts";
import { SCALE_KEYS } from "./scale.ts";
import { UPDATE_KEYS, UPDATE_STRATEGIES } from "./update.ts";

export const X_DAVIT_KEYS: KeyTable = {
  ...HEALTH_KEYS,
  [`${X_DAVIT_PATH}.settle`]: keyRow(
    "davit",
    "a task without a health check is ready after this time; if unset or 1s, it is ready when it listens on its ports",
    {
      template: ["settleMs", readDurationMs],
    },
  ),
  [`${X_DAVIT_PATH}.on_lease_lost`]: keyRow(
    "davit",
    "keep (default), or stop for a task that must never run twice: [one-writer.md](one-writer.md)",
  ),
  [`${X_DAVIT_PATH}.affinity`]: keyRow(
    "davit",
    "prefer nodes with tasks of these services; with required: true, use only such nodes",
  ),
  [`${X_DAVIT_PATH}.anti_affinity`]: keyRow(
    "davit",
    "prefer nodes without tasks of these services; with required: true, use only such nodes",
  ),
  ...rowsForChildKeys(`${X_DAVIT_PATH}.affinity`, keyRow("davit"), "service required"),
  ...rowsForChildKeys(`${X_DAVIT_PATH}.anti_affinity`, keyRow("davit"), "service required"),
  [`${X_DAVIT_PATH}.with`]: keyRow(
    "davit",
    "run each replica on the node of that service's replica with the same number",
  ),
  [`${X_DAVIT_PATH}.priority`]: keyRow("davit", "0–1000, default: 0; services with a higher priority are placed first"),
  [`${X_DAVIT_PATH}.preempt`]: keyRow("davit", "true: waiting tasks may stop tasks with a lower priority"),
  [`${X_DAVIT_PATH}.rebalance`]: keyRow(
    "davit",
    "true (default): spread tasks that all run on one node, when others have had room for 5m",
    { spec: ["rebalance", (reader, node, path) => (reader.bool(node, path) === false ? false : undefined)] },
  ),
  [`${X_DAVIT_PATH}.strategy`]: keyRow(
    "davit",
    "spread (default): the emptiest node; binpack: the fullest node with enough room",
    {
      placement: ["strategy", readStrategy],
    },
  ),
  ...UPDATE_KEYS,
  ...JOB_KEYS,
  ...FUNCTION_KEYS,
  "services.*.x-davit.program": keyRow(
    "davit",
    "run this file or folder under systemd, without an image; true: run `command` of the node ([programs.md](programs.md))",
  ),
  [`${X_DAVIT_PATH}.balance`]: keyRow(
    "davit",
    "random (default); client: the same client always reaches the same task",
    {
      reach: ["balance", readBalance],
    },
  ),
  [`${X_DAVIT_PATH}.drain`]: keyRow(
    "davit",
    "how long open connections may continue when a task is stopped; default: 30s, or 5s for the last one; maximum: 1h; with 0s, new connections are refused while it is replaced",
    {
      reach: ["drainMs", readDrain],
    },
  ),
  ...POLICY_KEYS,
  ...INGRESS_KEYS,
  [`${X_DAVIT_PATH}.lease`]: keyRow(
    "davit",
    "with 'on_lease_lost: stop': how long a task runs without a coordinator, 20s to 1h; default 60s",
  ),
  [`${X_DAVIT_PATH}.replace_after`]: keyRow(
    "davit",
    "how long a node may be silent before its tasks are replaced on other nodes; default: 6s",
    { spec: ["replaceAfterMs", readDurationMs] },
  ),
  [`${X_DAVIT_PATH}.unpinned`]: keyRow(
    "davit",
    "[/cache]: the data at these paths in the container does not matter or is shared, so it ties the service to no node",
    { spec: ["unpinned", readUnpinned] },
  ),
  [`${X_DAVIT_PATH}.secret_env`]: keyRow(
    "davit",
    "{PASSWORD: db}: the variable PASSWORD has the value of the secret db",
    {
      merge: "named",
    },
  ),
  ...SCALE_KEYS,
  "x-davit.context": keyRow("davit", "the only [cluster](cli.md#several-clusters) to which this file may be deployed"),
  "x-davit.ingress": keyRow("not yet", "routes belong to a service, so write them under its x-davit.ingress"),
};

export type PlacementOptions = Pick<
  PlacementSpec,
  "affinity" | "antiAffinity" | "with" | "priority" | "preempt" | "strategy"
>;

/**
 * Reads the `x-davit` keys that control where tasks are placed. `ownName` is the full name of this service. The
 * function `toFullName` expands the name of a service in the same Compose file, and leaves other names unchanged.
 */
export function readPlacementOptions(
  reader: ComposeReader,
  extension: MapNode | undefined,
  path: string,
  ownName: string,
  toFullName: (name: string) => string,
): PlacementOptions {
  const affinity = readAffinities(reader, get(extension, "affinity"), `${path}.affinity`, "affinity", toFullName);
  const antiAffinity = readAffinities(
    reader,
    get(extension, "anti_affinity"),
    `${path}.anti_affinity`,
    "anti_affinity",
    toFullName,
  );
  const colocatedService = readColocation(reader, get(extension, "with"), `${path}.with`, ownName, toFullName);
  return {
    ...optionalField("affinity", affinity),
    ...optionalField("antiAffinity", antiAffinity),
    ...optionalField("with", colocatedService),
    ...readPriority(reader, extension, path),
  };
}

/** Reads `[{service: cache, required: true}]` or the short form `[cache]`. */
function readAffinities(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
  key: "affinity" | "anti_affinity",
  toFullName: (name: string) => string,
): readonly Affinity[] | undefined {
  const affinities = new Map<string, Affinity>();
  for (const [index, item] of reader.list(node, path).entries()) {
    const keyPath = `${path}[${index}]`;
    const map = item.kind === "map" ? reader.section(item, keyPath, `${X_DAVIT_PATH}.${key}`) : undefined;
    const name =
      map === undefined ? reader.text(item, keyPath) : reader.text(get(map, "service"), `${keyPath}.service`);
    if (name === undefined || name === "") {
      if (item.kind !== "list")
        reader.reportProblem(item.at, keyPath, "must be {service: NAME, required: true or false}");
      continue;
    }
    const service = toFullName(name);
    if (affinities.has(service)) reader.reportProblem(item.at, keyPath, `names ${name} twice`);
    affinities.set(service, { service, required: reader.bool(get(map, "required"), `${keyPath}.required`) ?? false });
  }
  if (affinities.size === 0) return undefined;
  return [...affinities.values()].toSorted((a, b) => (a.service < b.service ? -1 : 1));
}

/**
 * Reads `x-davit.with`, which names a partner service, and returns the partner's full name. Replica N of this service
 * runs on the same node as replica N of the partner.
 */
function readColocation(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
  ownName: string,
  toFullName: (name: string) => string,
): string | undefined {
  const name = reader.text(node, path);
  if (name === undefined || node === undefined) return undefined;
  const service = toFullName(name);
  return service === ownName ? reader.reportProblem(node.at, path, "must be another service") : service;
}

/** Reads `priority` and `preempt`. The default priority 0 is omitted from the spec. */
function readPriority(
  reader: ComposeReader,
  extension: MapNode | undefined,
  path: string,
): { readonly priority?: number; readonly preempt?: true } {
  const priorityNode: ComposeNode | undefined = get(extension, "priority");
  const preemptNode = get(extension, "preempt");
  const declaredPriority = reader.number(priorityNode, `${path}.priority`, {
    min: 0,
    max: MAX_PRIORITY,
    integerOnly: true,
  });
  const priority = declaredPriority ?? 0;
  const preempt = reader.bool(preemptNode, `${path}.preempt`) ?? false;
  if (preempt && (priorityNode === undefined || declaredPriority === 0) && preemptNode !== undefined)
    reader.reportProblem(
      preemptNode.at,
      `${path}.preempt`,
      "needs a priority above 0: only tasks with a lower priority are stopped",
    );
  return { ...(priority === 0 ? {} : { priority }), ...(preempt ? { preempt } : {}) };
}

/** Reads the placement strategy. The default `spread` is omitted from the spec. */
function readStrategy(reader: ComposeReader, node: ComposeNode, path: string): PlacementStrategy | undefined {
  if (node.kind === "scalar" && UPDATE_STRATEGIES.some((name) => name === node.text))
    return reader.reportProblem(
      node.at,
      path,
      `'${node.text}' is a strategy for updates: write it as x-davit.update.strategy`,
    );
  const strategy = reader.oneOf(node, path, PLACEMENT_STRATEGIES);
  return strategy === "spread" ? undefined : strategy;
}

function readUnpinned(reader: ComposeReader, node: ComposeNode, path: string): readonly string[] | undefined {
  const paths = readTextList(reader, node, path);
  const relative = paths.find((one) => !one.startsWith("/"));
  if (relative !== undefined)
    return reader.reportProblem(
      node.at,
      path,
      `'${relative}' must be an absolute path in the container, such as /cache`,
    );
  return paths.length === 0 ? undefined : [...new Set(paths.map((one) => posix.resolve(one)))].sort();
}

function readDrain(reader: ComposeReader, node: ComposeNode, path: string): number | undefined {
  const drainMs = reader.duration(node, path);
  if (drainMs !== undefined && drainMs > MAX_DRAIN_MS)
    reader.reportProblem(node.at, path, "is too long: the maximum is 1h");
  return drainMs;
}

/** Reads the load-balancing mode. The default `random` is omitted from the spec. */
function readBalance(reader: ComposeReader, node: ComposeNode, path: string): "client" | undefined {
  return reader.oneOf(node, path, ["random", "client"]) === "client" ? "client" : undefined;
}

/**
 * Reads `on_lease_lost`: whether a node that is cut off from the coordinator keeps a task running (`keep`) or stops it
 * (`stop`) when its `lease` expires.
 */
export function readOnLeaseLost(
  reader: ComposeReader,
  extension: MapNode | undefined,
  path: string,
): Pick<TaskTemplate, "onLeaseLost" | "leaseMs"> {
  const node = get(extension, "on_lease_lost");
  const policy = reader.oneOf(node, `${path}.on_lease_lost`, ["keep", "stop"]);
  const lease = get(extension, "lease");
  if (policy === "stop") {
    const leaseMs = reader.duration(lease, `${path}.lease`);
    return { onLeaseLost: "stop", ...optionalField("leaseMs", leaseMs) };
  }
  if (lease !== undefined) {
    reader.reportProblem(
      lease.at,
      `${path}.lease`,
      "works only with on_lease_lost: stop; to give a lost node time to return, set replace_after",
    );
  }
  return { onLeaseLost: "keep" };
}

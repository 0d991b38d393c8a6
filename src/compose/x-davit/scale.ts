// Reads `x-davit.scale`, which sets two things: how a service scales down when it is idle, and, with `max`, how its
// number of replicas follows its load. Also reads the top-level `x-davit.idle`, with which the whole stack sleeps.

import { optionalField } from "#core/base/optional-field.ts";
import { clampToBounds, MAX_STACK_IDLE_MS, MIN_IDLE_MS, WHOLE_STACK_ADVICE } from "#core/model/scale.ts";
import type { AutoscaleSpec, ScaleSpec, ServiceMode, ServiceSpec } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { type KeyTable, keyRow } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";

const SCALE_PATH = "services.*.x-davit.scale";
const DEFAULT_IDLE_MS = 300_000;
const COUNT_RANGE = { min: 0, max: 10_000, integerOnly: true } as const;

export const SCALE_KEYS: KeyTable = {
  "x-davit.idle": keyRow(
    "davit",
    "[the whole stack sleeps](network.md#sleeping-stacks) after this time without traffic; from 10s to 168h",
  ),
  [SCALE_PATH]: keyRow("davit", "an idle service keeps only 'min' tasks, until the next connection"),
  [`${SCALE_PATH}.min`]: keyRow("davit", "default: 0; with max, but neither idle nor sleep: 1"),
  [`${SCALE_PATH}.idle`]: keyRow("davit", "time without connections; default: 5m, minimum: 10s"),
  [`${SCALE_PATH}.sleep`]: keyRow(
    "davit",
    "deep (default): an idle service has no task; light: its last task is [frozen](network.md#light-sleep)",
  ),
  [`${SCALE_PATH}.max`]: keyRow(
    "davit",
    "the number of tasks follows the load, up to this: [autoscaling.md](autoscaling.md)",
  ),
  [`${SCALE_PATH}.cpu`]: keyRow("davit", "with max: the cores that each task should use"),
  [`${SCALE_PATH}.requests`]: keyRow("davit", "with max: the requests a second that each task should get"),
};

type ScaleContext = {
  readonly mode: ServiceMode;
  /** The value of `deploy.replicas` or `scale`, if the file has one. */
  readonly replicasNode: ComposeNode | undefined;
  /** The TCP ports that clients connect to. */
  readonly ports: readonly number[];
};

/**
 * Returns the fields of the specification that the key sets. With `max`, these include the initial number of replicas.
 */
export function readScale(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
  { mode, replicasNode, ports }: ScaleContext,
): Partial<Pick<ServiceSpec, "scale" | "autoscale" | "mode">> {
  const map = reader.section(node, path, SCALE_PATH);
  if (map === undefined) return {};
  if (mode.kind !== "replicated") return reader.reportProblem(map.at, path, "works only for replicated services") ?? {};
  const [hasMax, hasIdle] = [get(map, "max") !== undefined, (get(map, "idle") ?? get(map, "sleep")) !== undefined];
  const min = reader.number(get(map, "min"), `${path}.min`, COUNT_RANGE) ?? (hasMax && !hasIdle ? 1 : 0);
  const autoscale = readAutoscale(reader, map, path, min);
  if (!hasMax && mode.replicas > 0 && min >= mode.replicas) {
    const message = `has a min of ${min}, but the service has only ${mode.replicas} replicas: set 'min' lower, or remove 'scale'`;
    return reader.reportProblem(map.at, path, message) ?? {};
  }
  const scale = !hasMax || hasIdle || min === 0 ? readIdleSettings(reader, map, path, min, ports) : undefined;
  const idleFields = optionalField("scale", scale);
  if (autoscale === undefined) return idleFields;
  const replicas = clampToBounds(autoscale, mode.replicas);
  if (replicasNode !== undefined && replicas !== mode.replicas)
    reader.reportProblem(
      replicasNode.at,
      path,
      `allows ${clampToBounds(autoscale, 0)} to ${autoscale.max} replicas, but the service starts with ${mode.replicas}: remove its number of replicas`,
    );
  return { ...idleFields, autoscale, mode: { kind: "replicated", replicas } };
}

/** Returns the time after which the whole stack sleeps. `extension` is the top-level `x-davit` section. */
export function readStackIdleMs(reader: ComposeReader, extension: MapNode | undefined): number | undefined {
  const node = get(extension, "idle");
  const idleMs = reader.duration(node, "x-davit.idle");
  if (node === undefined || idleMs === undefined) return undefined;
  if (idleMs >= MIN_IDLE_MS && idleMs <= MAX_STACK_IDLE_MS) return idleMs;
  return reader.reportProblem(node.at, "x-davit.idle", "must be from 10s to 168h");
}

function readIdleSettings(
  reader: ComposeReader,
  map: MapNode,
  path: string,
  min: number,
  ports: readonly number[],
): ScaleSpec | undefined {
  const idle = get(map, "idle");
  const idleMs = reader.duration(idle, `${path}.idle`) ?? DEFAULT_IDLE_MS;
  if (idleMs < MIN_IDLE_MS)
    return reader.reportProblem(idle?.at ?? map.at, `${path}.idle`, "is too short: the minimum is 10s");
  if (ports.length === 0)
    return reader.reportProblem(
      map.at,
      path,
      `needs the service's ports: list them in ports, expose or x-davit.ingress. ${WHOLE_STACK_ADVICE}`,
    );
  const sleep = reader.oneOf(get(map, "sleep"), `${path}.sleep`, ["deep", "light"]);
  return { min, idleMs, ports, ...(sleep === "light" ? { sleep } : {}) };
}

function readAutoscale(reader: ComposeReader, map: MapNode, path: string, min: number): AutoscaleSpec | undefined {
  const [maxNode, cpuNode, requestsNode] = ["max", "cpu", "requests"].map((key) => get(map, key));
  const targetNode = cpuNode ?? requestsNode;
  if (maxNode === undefined)
    return (
      targetNode &&
      reader.reportProblem(targetNode.at, `${path}.max`, "is needed with a target: set the highest number of tasks")
    );
  if (targetNode === undefined)
    return reader.reportProblem(
      maxNode.at,
      `${path}.max`,
      "needs a target for each task: cpu (cores) or requests (a second)",
    );
  const max = reader.number(maxNode, `${path}.max`, { ...COUNT_RANGE, min: Math.max(1, min) });
  const cpuCores = reader.number(cpuNode, `${path}.cpu`, { min: 0.01, max: 1_000, integerOnly: false });
  const requestsPerSecond = reader.number(requestsNode, `${path}.requests`, {
    min: 0.1,
    max: 1_000_000,
    integerOnly: false,
  });
  if (max === undefined) return undefined;
  return {
    min,
    max,
    ...optionalField("cpuCores", cpuCores),
    ...optionalField("requestsPerSecond", requestsPerSecond),
  };
}

// Reads `healthcheck` and `x-davit.health` into a health spec. A probe in `x-davit.health` takes precedence over a
// `healthcheck` command, because it was written for davit. Pure.

import { MIN_HEALTH_DURATION_MS } from "#contract/base/constants.ts";
import {
  HEALTH_TIMING_FIELDS,
  type HealthSpec,
  type HealthTimingField,
  type Probe,
} from "#core/model/services/service-spec.ts";
import { type ComposeNode, get } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";
import { readProbe } from "../x-davit/health.ts";

/**
 * Docker's defaults, except for a shorter interval between probes while a task starts. A starting task serves no
 * traffic yet, so one probe per second costs little.
 */
export const HEALTHCHECK_DEFAULTS = {
  intervalMs: 30_000,
  timeoutMs: 30_000,
  retries: 3,
  startPeriodMs: 0,
  startIntervalMs: 1_000,
} as const;
/** Defaults for davit's built-in probes, which are cheap enough to run more often. */
const PROBE_DEFAULTS = {
  intervalMs: 5_000,
  timeoutMs: 3_000,
  retries: 3,
  startPeriodMs: 10_000,
  startIntervalMs: 500,
} as const;

export type HealthSettings = {
  readonly health: HealthSpec;
  /** The timing options that the file sets for the image's HEALTHCHECK. Absent if it sets none. */
  readonly imageCheck?: readonly HealthTimingField[];
};

export function readHealth(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  extension: ComposeNode | undefined,
  path: string,
): HealthSettings {
  const map = reader.section(node, `${path}.healthcheck`, "services.*.healthcheck");
  const probe = readProbe(reader, extension, `${path}.x-davit.health`);
  const defaults = probe === undefined ? HEALTHCHECK_DEFAULTS : PROBE_DEFAULTS;
  if (map === undefined) {
    const timings = readTimings(reader, extension, `${path}.x-davit.health`);
    return { health: { ...defaults, ...timings, probe: probe ?? { kind: "image" } } };
  }
  const disabled = reader.bool(get(map, "disable"), `${path}.healthcheck.disable`) === true;
  const test = readTest(reader, get(map, "test"), `${path}.healthcheck.test`);
  const timings = readTimings(reader, map, `${path}.healthcheck`);
  const effectiveProbe: Probe = disabled ? { kind: "none" } : (probe ?? test ?? { kind: "image" });
  const imageCheck =
    effectiveProbe.kind === "image" ? HEALTH_TIMING_FIELDS.filter((name) => timings[name] !== undefined) : [];
  return {
    health: { ...defaults, ...timings, probe: effectiveProbe },
    ...(imageCheck.length === 0 ? {} : { imageCheck }),
  };
}

function readTimings(reader: ComposeReader, node: ComposeNode | undefined, path: string): Partial<HealthSpec> {
  const map = node?.kind === "map" ? node : undefined;
  const timings = {
    intervalMs: readPositiveDuration(reader, get(map, "interval"), `${path}.interval`),
    timeoutMs: readPositiveDuration(reader, get(map, "timeout"), `${path}.timeout`),
    retries:
      reader.number(get(map, "retries"), `${path}.retries`, { min: 0, max: 1_000, integerOnly: true }) || undefined,
    startPeriodMs: reader.duration(get(map, "start_period"), `${path}.start_period`),
    startIntervalMs: readPositiveDuration(reader, get(map, "start_interval"), `${path}.start_interval`),
  };
  return Object.fromEntries(Object.entries(timings).filter(([, value]) => value !== undefined));
}

/** Reads a duration of at least MIN_HEALTH_DURATION_MS. As in Docker, 0 means the default. */
function readPositiveDuration(reader: ComposeReader, node: ComposeNode | undefined, path: string): number | undefined {
  const value = reader.duration(node, path) || undefined;
  if (value === undefined || node === undefined || value >= MIN_HEALTH_DURATION_MS) return value;
  return reader.reportProblem(node.at, path, `is too short: the minimum is ${MIN_HEALTH_DURATION_MS}ms`);
}

function readTest(reader: ComposeReader, node: ComposeNode | undefined, path: string): Probe | undefined {
  if (node === undefined) return undefined;
  if (node.kind === "scalar") return { kind: "shell", command: node.text };
  const [kind, ...args] = reader.textList(node, path);
  switch (kind) {
    case "NONE":
      return { kind: "none" };
    case "CMD":
      return args.length > 0
        ? { kind: "command", argv: args }
        : reader.reportProblem(node.at, path, "CMD needs a command after it");
    case "CMD-SHELL":
      if (args.length > 1)
        reader.reportWarning(
          node.at,
          path,
          `has several strings after CMD-SHELL: Docker runs only '${args[0] ?? ""}', davit runs '${args.join(" ")}'; write one string`,
        );
      return args.length > 0
        ? { kind: "shell", command: args.join(" ") }
        : reader.reportProblem(node.at, path, "CMD-SHELL needs a command after it");
    default:
      return reader.reportProblem(node.at, path, "must start with NONE, CMD or CMD-SHELL, or be a string");
  }
}

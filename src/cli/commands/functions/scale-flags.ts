// Defines the flags of `davit function deploy` for autoscaling and sleep, and converts them to `x-davit.scale`. Pure.

import { DavitError } from "#core/base/errors.ts";
import { stringFlag } from "../../base/flags.ts";

export const SCALE_FLAGS = {
  max: stringFlag(
    "NUMBER",
    "let the number of tasks follow the load, up to this; needs --target-requests or --target-cpu",
  ),
  min: stringFlag("NUMBER", "with --max: the lowest number of tasks (default: 1, or 0 with --idle or --sleep)"),
  targetRequests: stringFlag("NUMBER", "with --max and --host: the requests a second that each task should get"),
  targetCpu: stringFlag("CORES", "with --max: the CPU that each task should use, such as 0.7"),
  sleep: stringFlag(
    "MODE",
    "when idle, deep (default) stops the last task; light freezes it, so that it wakes at once",
  ),
} as const;

/** Maps keys of the generated service to the flags that set them. */
export const SCALE_FLAG_BY_KEY = {
  "x-davit.scale.max": "--max",
  "x-davit.scale.min": "--min",
  "x-davit.scale.requests": "--target-requests",
  "x-davit.scale.cpu": "--target-cpu",
  "x-davit.scale.sleep": "--sleep",
} as const;

type ScaleFlags = { readonly [Name in keyof typeof SCALE_FLAGS | "idle" | "replicas"]?: string } & {
  readonly host?: readonly string[];
};

/** Returns the value of `x-davit.scale`. Throws `invalid_input` for flags that do not work together. */
export function scaleKeyOf(flags: ScaleFlags): object | undefined {
  const { min, max, idle, sleep, targetCpu: cpu, targetRequests: requests } = flags;
  if (max === undefined) {
    if ((min ?? cpu ?? requests) !== undefined)
      throw usageError("--min, --target-requests and --target-cpu need --max");
    return (idle ?? sleep) === undefined ? undefined : { min: 0, idle, sleep };
  }
  if ((cpu ?? requests) === undefined) throw usageError("--max needs --target-requests or --target-cpu");
  if (flags.replicas !== undefined) throw usageError("--replicas does not work with --max: use --min");
  if (requests !== undefined && flags.host === undefined)
    throw usageError(
      "--target-requests needs --host, because the ingress counts the requests: add it, or use --target-cpu",
    );
  return { min, max, idle, sleep, cpu, requests };
}

function usageError(message: string): DavitError {
  return new DavitError("invalid_input", message);
}

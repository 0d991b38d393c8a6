// Applies the `vars` and crons of a Wrangler file (the configuration of a Cloudflare Worker) to a serverless function.
// What the Compose file or a flag sets takes precedence. Pure.

import { RUNTIME_VARIABLES, type WorkerSettings } from "#core/model/functions/function.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import { type MapNode, textNode, withEntry } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";
import { nodeAt } from "./function-defaults.ts";

export type WorkerDefaults = {
  /** A value may be any JSON. */
  readonly variables: Readonly<Record<string, unknown>>;
  readonly crons: readonly string[];
};

/** Returns the variables to add to the container. */
export function workerVariables(
  worker: WorkerDefaults | undefined,
  { env, secretEnv = [] }: ContainerSpec,
): Readonly<Record<string, string>> {
  if (worker === undefined) return {};
  const variables = Object.entries(worker.variables).filter(
    ([name]) => !Object.hasOwn(env, name) && !secretEnv.some(({ variable }) => variable === name),
  );
  const settings: WorkerSettings = {
    jsonVariables: variables.filter(([, value]) => typeof value !== "string").map(([name]) => name),
  };
  const texts = variables.map(([name, value]) => [name, typeof value === "string" ? value : JSON.stringify(value)]);
  return { ...Object.fromEntries(texts), [RUNTIME_VARIABLES.worker]: JSON.stringify(settings) };
}

/** Adds the Worker's cron to a service's `x-davit`, unless the service already has `schedule` or `after`. */
export function withWorkerSchedule(
  reader: ComposeReader,
  extension: MapNode,
  worker: WorkerDefaults | undefined,
  path: string,
): MapNode {
  const [cron, ...otherCrons] = worker?.crons ?? [];
  if (cron === undefined || (nodeAt(extension, "schedule") ?? nodeAt(extension, "after")) !== undefined)
    return extension;
  if (otherCrons.length > 0)
    reader.reportProblem(
      extension.at,
      path,
      `the Wrangler file has ${otherCrons.length + 1} crons, and a function has one schedule: deploy it once for each, with --schedule or x-davit.schedule`,
    );
  else if (/(?<![/#])\d/.test(cron.trim().split(/\s+/)[4] ?? ""))
    reader.reportProblem(
      extension.at,
      path,
      `the cron '${cron}' of the Wrangler file has a number for a weekday. 1 is Sunday at Cloudflare and Monday in davit: write a name, such as SUN`,
    );
  return withEntry(extension, "schedule", textNode(cron, extension.at));
}

// Looks up the stored runs of a job, and identifies the deployment that a run belongs to. Pure.

import type { Service, ServiceVersion } from "../../model/records.ts";
import type { JobRun } from "../../model/services/job.ts";
import type { World } from "../../model/world.ts";

/** Returns the stored runs of a job, oldest first. */
export function runsOf(world: Pick<World, "state">, service: Pick<Service, "id">): readonly JobRun[] {
  const runs: JobRun[] = [];
  for (const run of world.state.run.values()) if (run.serviceId === service.id) runs.push(run);
  return runs.sort((a, b) => a.number - b.number);
}

/**
 * Returns a key that identifies a deployment. It changes with the task template and with each forced update, but
 * not with the service's labels.
 */
export function deploymentKey(service: Service, version: ServiceVersion): string {
  return `${service.forceUpdateCount}/${version.templateHash}`;
}

// Provides the queries that the checks of a stack share. They read records and containers directly, and use nothing of
// the code that is being checked.

import type { Deployment } from "#core/model/deployment.ts";
import type { Service } from "#core/model/records.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { type State, versionKey } from "#core/model/world.ts";
import { isWorkingImage } from "../workload/services.ts";

/** Oldest first. The simulation has only one stack. */
export function deploymentsOf({ deployment }: State): readonly Deployment[] {
  return [...deployment.values()].sort((a, b) => a.number - b.number);
}

/** Returns the services and versions with which the deployment has left the stack. */
export function finalServicesOf({
  services,
}: Deployment): readonly Pick<Service, "id" | "name" | "version" | "leaving">[] {
  return services
    .filter(({ undoneBecause }) => undoneBecause === undefined)
    .map(({ returnedTo, ...entry }) => ({ ...entry, version: returnedTo ?? entry.version }));
}

export function specOf(state: State, { id, version }: Pick<Service, "id" | "version">): ServiceSpec | undefined {
  return state.serviceVersion.get(versionKey(id, version))?.spec;
}

/** Describes all in which the containers of two versions differ. */
export function contentOf(container: Pick<ServiceSpec["template"]["container"], "image" | "env"> | undefined): string {
  return `${container?.image} with setting ${container?.env["SETTING"]}`;
}

export function volumesOf(
  container: Pick<ServiceSpec["template"]["container"], "mounts"> | undefined,
): readonly string[] {
  return (container?.mounts ?? []).flatMap((mount) => (mount.kind === "volume" ? mount.volume : []));
}

/** Whether the service's version cannot work, and has tasks with which to show that. */
export function isBroken(state: State, service: Service): boolean {
  const hasTasks = service.mode.kind !== "replicated" || service.mode.replicas > 0;
  return hasTasks && !isWorkingImage(specOf(state, service)?.template.container.image ?? "");
}

/** Whether the rollout of the service's current version has come to its end. */
export function isRolledOut(state: State, { id, version }: Service): boolean {
  const rollout = state.rollout.get(id);
  return rollout?.toVersion === version && (rollout.state === "completed" || rollout.state === "rolled_back");
}

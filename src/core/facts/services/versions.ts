// Looks up the stored versions of a service, and the one to which a rollback leads.

import type { Service, ServiceVersion } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import { currentVersion } from "./current-version.ts";
import { isGoodVersion, wasReplacedAfterFailure } from "./rollouts.ts";

/** Returns the stored versions of a service, oldest first. */
export function versionsOf(state: State, serviceId: string): readonly ServiceVersion[] {
  const versions: ServiceVersion[] = [];
  for (const version of state.serviceVersion.values()) if (version.serviceId === serviceId) versions.push(version);
  return versions.sort((a, b) => a.version - b.version);
}

/**
 * Returns the target of a rollback, which is normally the previous version. If the previous version failed, the target
 * is the last good version before it, if there is one. The same holds for a second rollback after one that did not
 * help, which would otherwise alternate between two versions that never worked.
 */
export function rollbackTarget(state: State, service: Service): ServiceVersion | undefined {
  const previous = state.serviceVersion.get(versionKey(service.id, service.previousVersion ?? 0));
  if (previous === undefined) return undefined;
  const isAlternating = service.isRollback && !previous.stable && !currentVersion(state, service).stable;
  if (!isAlternating && !wasReplacedAfterFailure(previous)) return previous;
  const versions = versionsOf(state, service.id);
  return versions.findLast((stored) => isGoodVersion(service, stored) && stored.version < previous.version) ?? previous;
}

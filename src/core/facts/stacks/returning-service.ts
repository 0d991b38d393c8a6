// Notes what a removed service needs to return, and builds the record with which it does. It keeps its ID, so that its
// versions and the volumes of its image are its own again. Pure.

import { optionalField } from "../../base/optional-field.ts";
import type { LastRecord } from "../../model/deployment.ts";
import type { Change, Service, ServiceVersion } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { type History, servicesOfStack } from "../cluster/deployments.ts";
import { withCompletedVersions } from "../services/completed-versions.ts";
import { supersedeCauseOf } from "../services/rollouts.ts";
import { versionsOf } from "../services/versions.ts";

/** Adds the last records of the services that a change removes. */
export function withLastRecords(before: State, after: State, history: History): History {
  return history.map((deployment) => ({
    ...deployment,
    services: deployment.services.map((entry) => {
      const service = after.service.has(entry.id) ? undefined : before.service.get(entry.id);
      return service === undefined
        ? entry
        : { ...entry, lastRecord: lastRecordOf(withCompletedVersions(before, service)) };
    }),
  }));
}

function lastRecordOf(service: Service): LastRecord {
  return {
    mode: service.mode,
    forceUpdateCount: service.forceUpdateCount,
    ...optionalField("address", service.address),
    ...optionalField("ports", service.ports),
    ...optionalField("stopped", service.stopped),
    ...optionalField("maintenance", service.maintenance),
    ...optionalField("job", service.job),
    ...optionalField("completedVersions", service.completedVersions),
  };
}

/** The service has no address if its own is unknown or taken. */
export function returningService(
  state: State,
  { serviceId: id, version, spec }: ServiceVersion,
  last: LastRecord | undefined,
  { nowMs, reason }: { readonly nowMs: number; readonly reason: string },
): Service {
  const { address, job, completedVersions, ...kept } = last ?? { mode: spec.mode, forceUpdateCount: 0 };
  // Tasks and a rollout from before the removal may still be there.
  const forceUpdateCount = kept.forceUpdateCount + 1;
  const runsOnce = spec.job !== undefined && spec.job.schedule === undefined && spec.job.after.length === 0;
  const hasCompleted = runsOnce || completedVersions?.includes(version) === true;
  const isAddressTaken = state.service.values().some((other) => other.address === address);
  const requestedRunCount = state.job.get(id)?.requestedRunCount ?? 0;
  // As after any rollback, davit must not choose a newer version again by itself.
  const rejectedVersions = versionsOf(state, id).flatMap((one) =>
    one.version > version || (one.version < version && supersedeCauseOf(one) === "rollback") ? one.version : [],
  );
  return {
    ...kept,
    id,
    index: 1,
    name: spec.name,
    ...optionalField("stack", spec.stack),
    createdAtMs: nowMs,
    updatedAtMs: nowMs,
    version,
    forceUpdateCount,
    rejectedVersions,
    isRollback: true,
    changeReason: reason,
    keepsHostTies: true,
    ...optionalField("address", isAddressTaken ? undefined : address),
    ...optionalField("expiresAtMs", servicesOfStack(state, spec.stack)[0]?.expiresAtMs),
    ...(spec.job !== undefined && { job: { suspended: job?.suspended ?? false, requestedRunCount } }),
    ...(hasCompleted && { completedVersions: [version], skippedRun: { version, forceUpdateCount } }),
  };
}

/** Ends the release of the address with which a service returns. */
export function reclaimAddress(state: State, { address = "" }: Service): readonly Change[] {
  return state.quarantinedAddress.has(address) ? [{ op: "delete", kind: "quarantinedAddress", id: address }] : [];
}

/** The address stays reserved until no node routes to it any more. */
export function quarantineAddress({ address }: Service): readonly Change[] {
  return address === undefined ? [] : [{ op: "put", kind: "quarantinedAddress", record: { id: address } }];
}

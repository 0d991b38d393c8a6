// Builds the record with which a removed service returns. It keeps its ID, so that its versions and the volumes of its
// image are its own again. Pure.

import { optionalField } from "../../base/optional-field.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { Unindexed } from "../base/change-set.ts";
import { needsVirtualAddress } from "../network/service-address.ts";
import { newService } from "../services/services.ts";
import { previewExpiries } from "./previews.ts";

/** `last` is the service's last record, if a command has noted it. */
export function returningService(
  state: State,
  { serviceId, version, spec }: ServiceVersion,
  last: Service | undefined,
  change: { readonly nowMs: number; readonly reason: string; readonly allocateAddress: () => string },
): Unindexed<"service"> {
  // Tasks and a rollout from before the removal may still be there.
  const forceUpdateCount = (last?.forceUpdateCount ?? 0) + 1;
  const runsOnce = spec.job !== undefined && spec.job.schedule === undefined && spec.job.after.length === 0;
  const hasCompleted = runsOnce || last?.completedVersions?.includes(version) === true;
  const isAddressFree = !state.service.values().some(({ address }) => address === last?.address);
  return {
    ...newService(serviceId, { ...spec, mode: last?.mode ?? spec.mode }, change.nowMs),
    version,
    forceUpdateCount,
    isRollback: true,
    changeReason: change.reason,
    ...(needsVirtualAddress(spec) && { address: (isAddressFree && last?.address) || change.allocateAddress() }),
    ...optionalField("ports", last?.ports),
    ...optionalField("stopped", last?.stopped),
    ...optionalField("maintenance", last?.maintenance),
    ...optionalField("expiresAtMs", previewExpiries(state).get(spec.stack ?? "")),
    ...(spec.job !== undefined && {
      job: {
        suspended: last?.job?.suspended ?? false,
        requestedRunCount: state.job.get(serviceId)?.requestedRunCount ?? 0,
      },
    }),
    ...(hasCompleted && { completedVersions: [version], skippedRun: { version, forceUpdateCount } }),
  };
}

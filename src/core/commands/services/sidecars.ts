// Gives each sidecar (`network_mode: service:NAME`) the number of replicas that its main service has at the moment. The
// main service is the service NAME, whose network the sidecar uses. So the code for scaling, scale to zero and
// `davit stop` needs no special case for sidecars. Pure.

import { sidecarsByMainId } from "../../facts/services/sidecars.ts";
import { desiredReplicas } from "../../model/scale.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandOutcome, standardEvent } from "../base/command.ts";

export function scaleSidecars(state: State, nowMs: number): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  for (const [mainId, sidecars] of sidecarsByMainId(state)) {
    const main = state.service.get(mainId);
    const replicas = main && desiredReplicas(main);
    if (main === undefined || replicas === undefined) continue;
    for (const { service } of sidecars) {
      if (service.mode.kind !== "replicated" || service.mode.replicas === replicas) continue;
      const next = changeSet.replace("service", service, {
        ...service,
        mode: { kind: "replicated", replicas },
        updatedAtMs: nowMs,
      });
      changeSet.addEvent(
        standardEvent("service.scaled", next, `replicas ${service.mode.replicas} → ${replicas}, as ${main.name}`),
      );
    }
  }
  return changeSet.finish(undefined);
}

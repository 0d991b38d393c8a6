// Gives the services that use a changed secret or config a new version, outside a deployment. Pure.

import { specOf } from "../../facts/services/current-version.ts";
import type { Service } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { ChangeSet } from "../base/change-set.ts";
import { type CommandContext, standardEvent } from "../base/command.ts";
import { applySpec, restartDependents } from "./services.ts";

type SpecChange = {
  readonly reason: string;
  /**
   * True if the next version may belong to the same deployment, as `docker stack deploy` sends secrets and configs
   * before the services.
   */
  readonly isPartialDeployment: boolean;
  /** Returns the new specification of a service. */
  readonly changeSpec: (spec: ServiceSpec) => ServiceSpec;
};

/** Creates a new version of each service, and restarts the services that depend on one of them with `restart: true`. */
export function updateServices(
  state: State,
  changeSet: ChangeSet,
  services: readonly Service[],
  { reason, isPartialDeployment, changeSpec }: SpecChange,
  context: CommandContext,
): void {
  const change = { createsVersion: true, force: false, reason, isPartialDeployment };
  const updatedServices = services.map((service) => {
    const next = applySpec(state, changeSet, service, changeSpec(specOf(state, service)), change, context);
    changeSet.addEvent(standardEvent("service.updated", next, reason));
    return next;
  });
  restartDependents(state, changeSet, updatedServices, context);
}

// Creates, updates and removes a stack's networks during a deployment. A network exists until the last stack has
// stopped using it. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { byName } from "../../base/compare.ts";
import { specOf } from "../../facts/services/current-version.ts";
import type { Network, Service } from "../../model/records.ts";
import type { NetworkSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { addStep, addStepWithEvent, type DeployContext, isOwnedByOtherStack, nameTakenError } from "./deployment.ts";

export function deployNetwork(deploy: DeployContext, spec: NetworkSpec): void {
  const existing = [...deploy.state.network.values()].find((network) => network.name === spec.name);
  if (existing === undefined) {
    const id = deploy.context.newId<"network">();
    deploy.changeSet.create("network", { ...spec, id, createdAtMs: deploy.context.nowMs });
    addStepWithEvent(
      deploy,
      "create",
      "network",
      { id, name: spec.name },
      spec.external ? "external" : `driver ${spec.driver}`,
    );
    return;
  }
  if (isOwnedByOtherStack(existing, spec) && !isUnusedByOwner(deploy.state, existing))
    throw nameTakenError("network", spec.name, existing.stack);
  const { id: _id, index: _index, createdAtMs: _created, ...existingSpec } = existing;
  if (spec.external || deepEqual(existingSpec, spec)) {
    addStep(deploy, "unchanged", "network", spec.name, "");
    return;
  }
  deploy.changeSet.replace("network", existing, { ...spec, id: existing.id, createdAtMs: existing.createdAtMs });
  addStepWithEvent(deploy, "update", "network", existing, "its settings changed");
}

/**
 * True if the stack that created the network no longer uses it, but other stacks do, or if no stack is known to
 * have defined it. Any stack may then define the network.
 */
function isUnusedByOwner(state: State, network: Network): boolean {
  const isUsedByOwner = servicesOn(state, network).some(({ stack }) => stack === network.stack);
  return network.external && (network.isKeptForOthers !== true || !isUsedByOwner);
}

/**
 * Removes the networks that the stack no longer uses. A network that other stacks still use keeps its settings and
 * becomes external.
 */
export function removeNetworks(deploy: DeployContext, namesToKeep: ReadonlySet<string>): void {
  const { state, stack, changeSet } = deploy;
  const unusedNetworks = [...state.network.values()].filter(
    (network) =>
      !namesToKeep.has(network.name) &&
      (network.stack === stack || (network.external && servicesOn(state, network).some((one) => one.stack === stack))),
  );
  for (const network of unusedNetworks.sort(byName)) {
    const names = servicesOn(state, network)
      .flatMap((one) => (one.stack === stack ? [] : one.name))
      .sort();
    if (names.length === 0) {
      changeSet.remove("network", network);
      addStepWithEvent(deploy, "remove", "network", network, "");
    } else if (!network.external) {
      changeSet.replace("network", network, { ...network, external: true, isKeptForOthers: true });
      addStepWithEvent(deploy, "update", "network", network, `it is kept, because it is used by ${names.join(", ")}`);
    }
  }
}

function servicesOn(state: State, { name }: Network): readonly Service[] {
  return [...state.service.values()].filter((service) =>
    specOf(state, service).template.networks.some(({ network }) => network === name),
  );
}

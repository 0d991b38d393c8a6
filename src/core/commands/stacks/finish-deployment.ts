// Ends the computation of a deployment: removes what has left the file, and records the deployment. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { servicesOfStack } from "../../facts/cluster/deployments.ts";
import { currentRolloutOf, isInProgress } from "../../facts/services/rollouts.ts";
import type { ServiceOrigin } from "../../model/deployment.ts";
import type { Service } from "../../model/records.ts";
import type { ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import { removeNetworks } from "./deploy-networks.ts";
import { type DeployContext, stateSoFar } from "./deployment.ts";
import { deploymentChanges } from "./record-deployment.ts";
import { removeLast } from "./remove-services.ts";

/** A deployment of some services removes only those that have left the file before. A whole one spares `kept`. */
export function finishDeployment(
  deploy: DeployContext,
  spec: StackSpec,
  isWhole: boolean,
  kept: readonly ServiceSpec[],
): void {
  const { state, context, changeSet, stack } = deploy;
  const names = new Set(spec.services.map(({ name }) => name));
  const listed = servicesOfStack(stateSoFar(deploy), stack).filter(({ name }) => names.has(name));
  const changed = listed.filter((service) => isChanged(deploy, service));
  const awaited = [
    ...changed,
    ...listed.filter((service) => !changed.includes(service) && isBeingUpdated(deploy, service)),
  ];
  const unwanted = servicesOfStack(state, stack)
    .filter(({ name }) => !names.has(name) && !kept.some((one) => one.name === name))
    .filter(({ leaving }) => isWhole || (leaving !== undefined && changed.length > 0));
  const networks = new Set([
    ...spec.networks.map(({ name }) => name),
    ...kept.flatMap(({ template }) => template.networks.map(({ network }) => network)),
  ]);
  const removed = removeLast(deploy, unwanted, awaited, isWhole ? networks : undefined);
  const after = stateSoFar(deploy);
  const stillUsed = servicesOfStack(after, stack).flatMap(({ leaving }) => leaving?.networks ?? []);
  if (isWhole) removeNetworks(deploy, networks.union(new Set(stillUsed)));
  const details = {
    isWhole,
    removed,
    hasChanges: changed.length > 0,
    awaitedIds: new Set(awaited.map(({ id }) => id)),
    origins: keepComposeFile(deploy, spec, listed),
  };
  changeSet.addChanges(deploymentChanges(state, stateSoFar(deploy), stack, context, details));
}

function keepComposeFile(
  { state, context: { composeFile }, changeSet }: DeployContext,
  spec: StackSpec,
  listed: readonly Service[],
): ReadonlyMap<string, ServiceOrigin> | undefined {
  if (composeFile === undefined || listed.length === 0) return undefined;
  if (!state.secretValue.has(composeFile.id))
    changeSet.addChange({ op: "put", kind: "secretValue", record: composeFile });
  const modes = new Map(spec.services.map(({ name, mode }) => [name, mode]));
  return new Map(
    listed.map(({ id, name, version, mode }) => [id, { file: composeFile.id, version, mode: modes.get(name) ?? mode }]),
  );
}

/** Scaling, and the start of a stopped service, are no changes in this sense. */
function isChanged({ state, steps }: DeployContext, service: Service): boolean {
  const before = state.service.get(service.id);
  if (before?.version !== service.version || before.leaving !== undefined) return true;
  const step = steps.find(({ subject }) => subject.kind === "service" && subject.name === service.name);
  return step?.kind === "update" && (step.replacesTasks || (deepEqual(before.mode, service.mode) && !before.stopped));
}

/** Whether the service still has to get a version that an earlier deployment has asked for. */
function isBeingUpdated({ state }: DeployContext, service: Service): boolean {
  const rollout = currentRolloutOf(state, service);
  return !service.isRollback && rollout?.fromVersion !== undefined && isInProgress(rollout);
}

// Removes the services that a deployment or a rollback no longer wants: at once, or when the rest has succeeded. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { byName } from "../../base/compare.ts";
import { currentVersion, specOf } from "../../facts/services/current-version.ts";
import { mainServiceOf } from "../../facts/services/sidecars.ts";
import { changeResultOf } from "../../facts/stacks/change-result.ts";
import { mayBeCalled, neededFrom } from "../../facts/stacks/leaving-services.ts";
import { serviceUses } from "../../facts/stacks/service-uses.ts";
import { versionViolations } from "../../grants/missing-grants.ts";
import { StackScope } from "../../grants/stack-scope.ts";
import type { Leaving, RemovedService, VersionRef } from "../../model/deployment.ts";
import type { Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { standardEvent } from "../base/command.ts";
import { recordRejections } from "../images/images.ts";
import { releaseAddress } from "../network/service-address.ts";
import { addStep, type DeployContext, stateSoFar } from "./deployment.ts";

type Removal = Pick<DeployContext, "state" | "context" | "changeSet" | "steps" | "stack">;

const LEAVING_NOTE = "it serves until the rest has succeeded, and then its tasks stop";

export function markLeaving(deploy: Removal, service: Service, leaving: Leaving): void {
  deploy.changeSet.replace("service", service, { ...service, leaving });
  deploy.changeSet.addEvent(standardEvent("service.leaving", service, LEAVING_NOTE));
  addStep(deploy, "remove", "service", service.name, LEAVING_NOTE, "service.leaving", true);
}

export function removeAtOnce(
  deploy: Removal,
  services: readonly Service[],
  reasonOf: (service: Service) => string = () => "",
): void {
  deploy.changeSet.addChanges(recordRejections(deploy.state, services, deploy.context));
  for (const service of services.toSorted(byName)) {
    const description = `its tasks stop${reasonOf(service)}`;
    deploy.changeSet.remove("service", service);
    releaseAddress(deploy.changeSet, service);
    deploy.changeSet.addEvent(standardEvent("service.removed", service, description));
    addStep(deploy, "remove", "service", service.name, description, "service.removed", true);
  }
}

/**
 * Call it after all other changes of services. `changed` are the services whose success counts, and `keptNetworks` the
 * networks that stay in any case. Without `keptNetworks`, only some services are deployed, and a leaving one goes only
 * if they need what it has. Returns the services that are removed at once.
 */
export function removeLast(
  deploy: Removal,
  unwanted: readonly Service[],
  changed: readonly Service[],
  keptNetworks: ReadonlySet<string> | undefined,
): readonly RemovedService[] {
  if (unwanted.length === 0) return [];
  const { state } = deploy;
  const after = stateSoFar(deploy);
  const isWhole = keptNetworks !== undefined;
  const awaits = awaitedVersions(after, unwanted, changed, isWhole);
  const needsOf = (service: Service) =>
    changed.flatMap((successor) => {
      const need = neededFrom(state, after, service, successor);
      return need === undefined ? [] : { successor, need };
    });
  const unneeded = awaits.length === 0 ? [] : unwanted.filter((one) => needsOf(one).length === 0);
  const staying = isWhole ? servicesToKeep(deploy, unneeded) : unneeded;
  const removed = unwanted.filter((service) => !staying.includes(service));
  removeAtOnce(deploy, removed, (service) => {
    const [first] = needsOf(service);
    return first === undefined ? "" : ` first, because ${first.successor.name} needs ${first.need}`;
  });
  for (const service of staying.toSorted(byName)) {
    const used = specOf(state, service).template.networks.map(({ network }) => network);
    const networks = isWhole ? used.filter((name) => !keptNetworks.has(name)) : (service.leaving?.networks ?? []);
    if (deepEqual(service.leaving, { awaits, networks }))
      addStep(deploy, "unchanged", "service", service.name, LEAVING_NOTE);
    else markLeaving(deploy, service, { awaits, networks });
  }
  return removed.map((service) => {
    const successorIds = needsOf(service).map(({ successor }) => successor.id);
    const { id, name, version } = service;
    return { id, name, version, ...(successorIds.length > 0 && { successorIds }) };
  });
}

/**
 * A service that has been leaving since an earlier deployment also waits for what is unfinished of that one. Only a whole
 * file gives up a version that has failed.
 */
function awaitedVersions(
  after: State,
  unwanted: readonly Service[],
  changed: readonly Service[],
  isWhole: boolean,
): readonly VersionRef[] {
  const isWanted = ({ id, version }: VersionRef): boolean =>
    after.service.get(id)?.version === version && !unwanted.some((one) => one.id === id);
  const unfinished = unwanted
    .flatMap(({ leaving }) => leaving?.awaits ?? [])
    .filter((awaited) => (!isWhole || isWanted(awaited)) && changeResultOf(after, awaited) !== "succeeded");
  const staying = changed.filter(({ leaving }) => leaving === undefined);
  const versions = new Map([...unfinished, ...staying].map(({ id, version }) => [id, { id, version }]));
  return [...versions.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** A sidecar stays exactly as long as its main service. */
function servicesToKeep({ state, context, stack }: Removal, candidates: readonly Service[]): readonly Service[] {
  const uses = serviceUses(state);
  const mainOf = (service: Service): string | undefined => mainServiceOf(specOf(state, service).template);
  // A confined token can always remove a service that lacks a grant.
  const allowed = candidates.filter(
    (one) =>
      !context.isConfined || versionViolations(new StackScope(state, stack), currentVersion(state, one)).length === 0,
  );
  const called = allowed.filter((one) => mainOf(one) === undefined && mayBeCalled(state, one, uses.get(one.name)));
  // Leaving services do not count towards a stack's limits, so a confined token cannot collect them.
  const fresh = called.filter(({ leaving }) => leaving === undefined);
  const mains = context.isConfined && fresh.length > 0 ? fresh : called;
  return [...mains, ...allowed.filter((one) => mains.some(({ name }) => name === mainOf(one)))];
}

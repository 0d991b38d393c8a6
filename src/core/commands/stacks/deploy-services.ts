// Creates, updates and removes a stack's services during a deployment. Pure.

import { DavitError } from "../../base/errors.ts";
import { itemsMissingAfterRestore } from "../../facts/cluster/missing-items.ts";
import { currentVersion, specOf } from "../../facts/services/current-version.ts";
import { mainServiceOf } from "../../facts/services/sidecars.ts";
import { matchesPortSpec, type PublishedPort } from "../../model/network/published-port.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import { deployedMode } from "../../model/scale.ts";
import { shortReference } from "../../model/services/image.ts";
import { isJobMode, type ServiceSpec, type StackSpec } from "../../model/services/service-spec.ts";
import { hasSameSpec } from "../../model/services/spec-hash.ts";
import type { State } from "../../model/world.ts";
import { canResize } from "../../plan/rollout/resize.ts";
import { type CommandContext, standardEvent } from "../base/command.ts";
import { describeDigestChange, nextImageDigest, nextTemplateHash } from "../images/image-digests.ts";
import { releaseAddress, needsVirtualAddress } from "../network/service-address.ts";
import {
  describeModeChange,
  describeSpecChange,
  formatPorts,
  joinDifferences,
  renderMode,
  renderRoutes,
} from "../services/describe-change.ts";
import { completionRetryOf, deployUnchangedService } from "../services/retry-rollout.ts";
import {
  addRollbackConfirmation,
  applySpec,
  checkPorts,
  newService,
  withoutStoppedFlag,
} from "../services/services.ts";
import { versionRecord, withSourceOfImage } from "../services/versions.ts";
import { stopTasksOnFormerVolumes } from "../volumes/former-volumes.ts";
import { hostFolderWarnings } from "../warnings/check-host-folders.ts";
import { addStep, type DeployContext, nameTakenError } from "./deployment.ts";

export function deployService(deploy: DeployContext, spec: ServiceSpec, stackServices: readonly ServiceSpec[]): void {
  const { state } = deploy;
  const existing = [...state.service.values()].find((service) => service.name === spec.name);
  if (existing !== undefined && existing.stack !== spec.stack) {
    throw nameTakenError("service", spec.name, existing.stack);
  }
  checkPorts(spec, [...specsOutsideStack(state, spec.stack), ...stackServices.slice(0, stackServices.indexOf(spec))]);
  const deployed = { ...spec, mode: deployedMode(spec, existing?.mode) };
  if (existing !== undefined) stopTasksOnHeldVolumes(deploy, existing, spec);
  if (existing === undefined) createService(deploy, deployed);
  else if (!updateServiceIfChanged(deploy, existing, withSidecarMode(deployed, existing, stackServices))) {
    const step = deployUnchangedService(state, deploy.changeSet, existing, deploy.context.nowMs);
    deploy.steps.push(step);
    // The file asks for the version that davit has gone back to, so the failed update is no longer a problem.
    if (step.kind === "unchanged" && existing.isAutoRollback && state.rollout.get(existing.id)?.state === "rolled_back")
      addRollbackConfirmation(state, deploy.changeSet, existing);
  }
}

/** The deployment ends the hold that a restore of the coordinator has put on the volumes that the service may have left. */
function stopTasksOnHeldVolumes(
  { state, context, changeSet }: DeployContext,
  { id }: Service,
  spec: ServiceSpec,
): void {
  const heldNames = itemsMissingAfterRestore(state).flatMap((item) =>
    item.kind === "service" && item.serviceId === id ? (item.heldVolumes ?? []) : [],
  );
  if (heldNames.length === 0) return;
  const changes = stopTasksOnFormerVolumes(state, {
    serviceId: id,
    template: spec.template,
    hasLeft: ({ name }) => heldNames.includes(name),
    nowMs: context.nowMs,
  });
  changeSet.addChanges(changes);
}

/**
 * A sidecar (`network_mode: service:NAME`) has as many replicas as its main service NAME. If the main service scales
 * automatically, this function keeps the sidecar's current number of replicas instead of the number in `spec`.
 */
function withSidecarMode(spec: ServiceSpec, { mode }: Service, stackServices: readonly ServiceSpec[]): ServiceSpec {
  const main = stackServices.find(({ name }) => name === mainServiceOf(spec.template));
  return main?.scale !== undefined && mode.kind === spec.mode.kind ? { ...spec, mode } : spec;
}

function createService(deploy: DeployContext, spec: ServiceSpec): void {
  const { context, changeSet } = deploy;
  const id = context.newId<"service">();
  const record = changeSet.create("service", {
    ...newService(id, spec, context.nowMs),
    ...(needsVirtualAddress(spec) ? { address: deploy.allocateAddress() } : {}),
    ...portsOf(deploy, spec),
    ...(isJobMode(spec.mode) ? { job: { suspended: false, requestedRunCount: 0 } } : {}),
  });
  deploy.warnings.push(...hostFolderWarnings(deploy.state, spec));
  const version = versionRecord(id, 1, spec, "created", withSourceOfImage(deploy.state, spec, context));
  changeSet.addChange({ op: "put", kind: "serviceVersion", record: version });
  const portDescriptions = describeChosenPorts(spec, deploy.ports.get(spec.name) ?? []);
  const description = [
    shortReference(spec.template.container.image),
    renderMode(spec.mode),
    ...(spec.template.ports.length === 0 ? [] : [`ports ${formatPorts(spec.template.ports)}`]),
    ...portDescriptions,
    ...renderRoutes(spec.ingress ?? []),
  ].join(", ");
  changeSet.addEvent(standardEvent("service.created", record, description));
  addStep(deploy, "create", "service", spec.name, description, "service.created");
}

/** Returns the names of the existing services whose tasks the deployment replaces. */
export function servicesWithChangedTemplate(
  state: State,
  spec: StackSpec,
  context: CommandContext,
): ReadonlySet<string> {
  const changed = new Set<string>();
  for (const service of state.service.values()) {
    const next = spec.services.find(({ name }) => name === service.name && service.stack === spec.name);
    if (next === undefined || isJobMode(next.mode)) continue;
    if (needsNewTasks(currentVersion(state, service), next, context)) changed.add(service.name);
  }
  return changed;
}

function needsNewTasks(current: ServiceVersion, spec: ServiceSpec, context: CommandContext): boolean {
  const imageDigest = nextImageDigest(current, spec, context);
  if (imageDigest !== current.imageDigest) return true;
  const hasNewTemplate = nextTemplateHash(current, spec, imageDigest, context) !== current.templateHash;
  return hasNewTemplate && !canResize(current.spec.template, spec.template);
}

/** Updates the service to match `spec`. Returns false if nothing differs. */
function updateServiceIfChanged(deploy: DeployContext, service: Service, spec: ServiceSpec): boolean {
  const { state, context, changeSet } = deploy;
  const current = currentVersion(state, service);
  if (service.mode.kind !== spec.mode.kind) {
    throw new DavitError(
      "not_supported",
      `cannot deploy ${spec.name}: its mode cannot change from ${service.mode.kind} to ${spec.mode.kind}`,
      {
        hint: `remove the service first (\`davit service rm ${spec.name}\`), or give it another name`,
      },
    );
  }
  const modeChange = describeModeChange(service.mode, spec.mode);
  const followsDependency = deploy.servicesToRestart.has(spec.name) && !isJobMode(spec.mode);
  const runsAgain = completionRetryOf(state, service) === "run_again" && !needsNewTasks(current, spec, context);
  const force = followsDependency || runsAgain || deploy.isForced === true;
  const imageDigest = nextImageDigest(current, spec, context, force);
  const isNewVersion = !hasSameSpec(current, spec, context.hash) || imageDigest !== current.imageDigest;
  if (!isNewVersion && modeChange === undefined && !force && (service.stopped ?? service.leaving) === undefined)
    return false;
  const description = joinDifferences([
    ...describeDigestChange(current, { spec, imageDigest }),
    ...(isNewVersion ? describeSpecChange(current.spec, spec) : []),
    ...(modeChange === undefined ? [] : [modeChange]),
    ...(followsDependency ? ["restarted together with a service that it depends on"] : []),
    ...(runsAgain ? ["runs again, because it has not completed"] : []),
    ...(deploy.isForced === true ? ["all tasks replaced (--force)"] : []),
    ...(service.stopped === true ? ["started"] : []),
    ...(service.leaving === undefined ? [] : ["it stays in the stack"]),
  ]);
  if (isNewVersion || force) deploy.warnings.push(...hostFolderWarnings(state, spec, service));
  const change = { createsVersion: isNewVersion, force, reason: description };
  const next = applySpec(
    state,
    changeSet,
    withAddressAndPorts(deploy, withoutLeaving(withoutStoppedFlag(service)), spec),
    spec,
    change,
    context,
  );
  changeSet.addEvent(standardEvent("service.updated", next, description));
  const replacesTasks = force || needsNewTasks(current, spec, context);
  addStep(deploy, "update", "service", spec.name, description, "service.updated", replacesTasks);
  return true;
}

/** Describes which port was assigned to the service from each range. */
function describeChosenPorts({ template }: ServiceSpec, assignedPorts: readonly PublishedPort[]): readonly string[] {
  const ranges = template.ports.filter(({ published }) => published.from !== published.to);
  return assignedPorts
    .filter((port) => ranges.some((range) => matchesPortSpec(port, range)))
    .map(({ published, target, protocol }) => `port ${published} for ${target}/${protocol}`);
}

/** Assigns the service its published ports, and allocates or releases its virtual address as needed. */
function withAddressAndPorts(deploy: DeployContext, service: Service, spec: ServiceSpec): Service {
  const { address, ports: _ports, ...rest } = service;
  const withPorts = { ...rest, ...portsOf(deploy, spec) };
  if (needsVirtualAddress(spec)) return { ...withPorts, address: address ?? deploy.allocateAddress() };
  releaseAddress(deploy.changeSet, service);
  return withPorts;
}

function portsOf({ ports }: DeployContext, { name }: ServiceSpec): Pick<Service, "ports"> {
  const assignedPorts = ports.get(name);
  return assignedPorts === undefined ? {} : { ports: assignedPorts };
}

export function withoutLeaving({ leaving: _leaving, ...service }: Service): Service {
  return service;
}

/** Returns the specifications of all services outside the stack. */
export function specsOutsideStack(state: State, stack: string | undefined): readonly ServiceSpec[] {
  return [...state.service.values()]
    .filter((service) => service.stack !== stack)
    .map((service) => specOf(state, service));
}

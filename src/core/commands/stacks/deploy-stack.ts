// Computes the changes of a stack deployment: networks and volumes first, then services in file order, then removals.
// Equivalent settings cause no change. Each step has a description and, if it changes something, an event. A dry run
// returns the same steps. Pure.

import type { DeployStepView } from "#contract/services/stacks.ts";
import { DavitError } from "../../base/errors.ts";
import { dashboardOf } from "../../facts/access/dashboard.ts";
import { deploymentsOf } from "../../facts/cluster/deployments.ts";
import { findLeftData } from "../../facts/dangers/left-data.ts";
import { lostNameDangers } from "../../facts/dangers/lost-names.ts";
import { ambiguousNameWarnings } from "../../facts/dangers/shared-names.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { findKeptImage, keptImageWarnings } from "../../facts/services/rolled-back-images.ts";
import { historyChanges } from "../../facts/stacks/deployment-history.ts";
import { perReplicaVolumesOf } from "../../facts/volumes/per-replica-volumes.ts";
import type { MissingItem } from "../../model/cluster/restore.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { deleteEntry } from "../../model/lists.ts";
import { namedConfigsOf } from "../../model/services/named-config.ts";
import { type ServiceSpec, type StackSpec, withImage } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { checkRequestedSize } from "../access/limits.ts";
import { storeSecret } from "../access/secret-values.ts";
import { ChangeSet } from "../base/change-set.ts";
import type { Command, CommandContext } from "../base/command.ts";
import { dependentsToRestart, validateDependencies } from "../checks/check-dependencies.ts";
import { type CheckedStack, withUsableFolderSettings } from "../checks/check-folder-settings.ts";
import { findDashboardConflicts } from "../checks/check-ingress.ts";
import type { IncomingSecret } from "../checks/check-secrets.ts";
import { checkStackFitsOneNode, sleepingStackWarnings } from "../checks/check-sleeping-stacks.ts";
import { checkStack } from "../checks/check-spec.ts";
import { checkStartable } from "../checks/check-startable.ts";
import { volumeReplicaWarnings } from "../checks/check-volume-replicas.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";
import { withMissingItemsResolved } from "../cluster/restore.ts";
import { checkStoredFolders, withStoredImage } from "../images/images.ts";
import { validateCertificateReferences } from "../network/certificates.ts";
import { assignPublishedPorts } from "../network/published-ports.ts";
import { createAddressAllocator } from "../network/service-address.ts";
import { addConfigEvent, servicesUsingConfig } from "../services/configs.ts";
import { checkAnonymousVolumeNames } from "../volumes/anonymous-volumes.ts";
import { resolveFolderVolumes } from "../volumes/folder-volumes.ts";
import { globalVolumeWarnings } from "../warnings/check-global-volumes.ts";
import {
  protectionWarnings,
  unlistedVolumeWarnings,
  serviceWarnings,
  missingStandbyWarnings,
} from "../warnings/deploy-warnings.ts";
import { deployNetwork, removeNetworks } from "./deploy-networks.ts";
import { deployService, servicesWithChangedTemplate, specsOutsideStack } from "./deploy-services.ts";
import {
  deployVolume,
  mayHaveOtherStacksData,
  mustStayListed,
  describeKeptVolumes,
  previewVolumeDangers,
  removeStackVolume,
  volumesFromBeforePreview,
  withoutOldDataOfKeptVolumes,
} from "./deploy-volumes.ts";
import { type DeployContext, addStep } from "./deployment.ts";
import { finishDeployment } from "./finish-deployment.ts";
import { afterDeployment, afterStackRemoval } from "./former-data.ts";
import { checkCancelsDataRollback } from "./guard-data-rollbacks.ts";
import { withPreviousFiles } from "./previous-files.ts";
import { removeAtOnce } from "./remove-services.ts";
import { removeSecrets, removeUnlistedSecrets, resolveSecrets } from "./stack-secrets.ts";

export type DeployResult = {
  readonly stack: string;
  readonly steps: readonly DeployStepView[];
  readonly warnings: readonly string[];
};

/**
 * Changes the stack to match `desired`. `secrets` are the secret values sent with it. The services in `keptNames` stay
 * as they are, although `desired` lacks them. Throws `invalid_input` with all errors, `conflict`, `already_exists`,
 * `not_yet` or `not_supported`.
 */
export function deployStack(
  desired: StackSpec,
  secrets: readonly IncomingSecret[] = [],
  keptNames: readonly string[] = [],
): Command<DeployResult> {
  return deployScope(keptNames, desired, secrets);
}

/**
 * Deploys only the services of `desired` and leaves the stack's other services as they are. It removes nothing, and
 * restarts no dependents. Throws like `deployStack`.
 */
export function deployPartOfStack(desired: StackSpec, secrets: readonly IncomingSecret[] = []): Command<DeployResult> {
  return deployScope("all", desired, secrets);
}

function deployScope(
  keptNames: readonly string[] | "all",
  desired: StackSpec,
  secrets: readonly IncomingSecret[],
): Command<DeployResult> {
  const isWhole = keptNames !== "all";
  return (state, context) => {
    const keptServices = unlistedServices(state, desired).filter(({ name }) => !isWhole || keptNames.includes(name));
    const { spec, warnings: folderWarnings } = resolveStack(state, { desired, keptServices }, secrets, context);
    const outside = specsOutsideStack(state, spec.name);
    if (isWhole && keptServices.length === 0) checkStack(spec, outside, context);
    else checkPartOfStack(spec, keptServices, outside, context);
    checkRoutes(state, spec);
    const complete = withPreviousFiles(state, spec, context);
    const allServices = [...keptServices, ...complete.services];
    const servicesToRestart = isWhole
      ? dependentsToRestart(spec.services, servicesWithChangedTemplate(state, complete, context))
      : new Set<string>();
    const deploy = beginDeployment(state, context, spec, allServices, servicesToRestart);
    deploy.steps.push(...secrets.map((secret) => storeSecret(state, secret, spec.name, context, deploy.changeSet)));
    if (isWhole) removeUnlistedSecrets(deploy, allServices, secrets);
    for (const network of spec.networks) deployNetwork(deploy, network);
    for (const volume of spec.volumes) deployVolume(deploy, volume);
    for (const service of complete.services) deployService(deploy, service, allServices);
    finishDeployment(deploy, spec, isWhole, isWhole ? keptServices : []);
    const outcome = afterDeployment(state, spec, isWhole, deploy.changeSet.finish(undefined));
    checkCancelsDataRollback(state, spec.name, outcome.changes);
    const after = stateAfter(state, outcome.changes);
    checkStackFitsOneNode(`deploy ${spec.name}`, after, spec.name);
    const leftData = findLeftData(state, after, spec, context.foundData);
    const warnings = [
      ...(isWhole
        ? unlistedVolumeWarnings(state, spec, keptServices)
        : missingDependencyWarnings(spec.services, allServices)),
      ...folderWarnings,
      ...volumeReplicaWarnings(state, { ...spec, services: allServices }),
      ...serviceWarnings(state, spec.services),
      ...sharedVolumeWarnings(state, spec, allServices),
      ...leftData.warnings,
      ...sleepingStackWarnings(after, spec.name),
      ...ambiguousNameWarnings(state, after),
      ...missingStandbyWarnings(spec.services, context),
      ...keptImageWarnings(state, desired),
      ...deploy.warnings,
      ...protectionWarnings(state, outcome.changes, spec),
    ];
    const isResolved = (item: MissingItem): boolean =>
      (isWhole && isPartOfStack(item, spec.name)) || isInDeployment(item, spec, secrets);
    const result = { stack: spec.name, steps: deploy.steps, warnings };
    const dangers = [...leftData.dangers, ...lostNameDangers(state, after)];
    return withMissingItemsResolved(state, isResolved, { ...outcome, result, dangers });
  };
}

/** Returns the stack's deployed services that `spec` does not have, except those that have left its file. */
function unlistedServices(state: State, spec: StackSpec): readonly ServiceSpec[] {
  return [...state.service.values()]
    .filter((service) => service.stack === spec.name && !spec.services.some(({ name }) => name === service.name))
    .filter(({ leaving }) => leaving === undefined)
    .map((service) => specOf(state, service));
}

/** Whether a service or secret that was lost in a restore of the coordinator belongs to this stack. */
function isPartOfStack(item: MissingItem, stack: string): boolean {
  return item.kind !== "image" && item.stack === stack;
}

/** Whether the deployment contains this item, which was lost in a restore of the coordinator. */
function isInDeployment(item: MissingItem, { services }: StackSpec, secrets: readonly IncomingSecret[]): boolean {
  const deployedItems: readonly { readonly name: string }[] = { service: services, secret: secrets, image: [] }[
    item.kind
  ];
  return deployedItems.some(({ name }) => name === item.name);
}

/**
 * Prepares a one-off container (`davit run`). `desired` must contain exactly one service. Validates that service, and
 * stores the networks, volumes and secrets that it needs. Those that already exist are not changed, because deployed
 * services use them. Throws like `deployStack`.
 */
export function prepareOneOff(desired: StackSpec, secrets: readonly IncomingSecret[]): Command<ServiceSpec> {
  return (state, context) => {
    const keptServices = unlistedServices(state, desired);
    const { spec } = resolveStack(state, { desired, keptServices }, secrets, context);
    const [service, ...others] = spec.services;
    if (service === undefined || others.length > 0)
      throw new DavitError("invalid_input", "cannot run a container: the specification needs exactly one service");
    checkPartOfStack(spec, keptServices, specsOutsideStack(state, spec.name), context);
    const deploy = beginDeployment(state, context, spec, [], new Set());
    for (const { value } of secrets)
      if (!state.secretValue.has(value.id))
        deploy.changeSet.addChange({ op: "put", kind: "secretValue", record: value });
    // An existing network or volume is deployed into this throwaway change set. This step changes nothing, and only
    // checks whether the stack may use the network or volume.
    const checkOnly = { ...deploy, changeSet: new ChangeSet() };
    const deployContextFor = (records: Iterable<{ readonly name: string }>, name: string): DeployContext =>
      [...records].some((record) => record.name === name) ? checkOnly : deploy;
    for (const network of spec.networks) deployNetwork(deployContextFor(state.network.values(), network.name), network);
    for (const volume of spec.volumes) deployVolume(deployContextFor(state.volume.values(), volume.name), volume);
    return deploy.changeSet.finish(service);
  };
}

function sharedVolumeWarnings(state: State, spec: StackSpec, stackServices: readonly ServiceSpec[]): readonly string[] {
  const services = [...stackServices, ...specsOutsideStack(state, spec.name)];
  return spec.services.flatMap((service) => globalVolumeWarnings(state, service, services, spec.volumes));
}

export function checkRoutes(state: State, { name, services }: Pick<StackSpec, "name" | "services">): void {
  throwIfInvalid(`deploy ${name}`, [
    ...findDashboardConflicts(services, dashboardOf(state)),
    ...validateCertificateReferences(services, state),
  ]);
}

/** Like `checkStack`, but allows dependencies on services that are not deployed yet. */
export function checkPartOfStack(
  spec: StackSpec,
  otherServices: readonly ServiceSpec[],
  outsideServices: readonly ServiceSpec[],
  context: CommandContext,
): void {
  const withOptionalDependencies = (service: ServiceSpec): ServiceSpec => ({
    ...service,
    ...(service.dependsOn && {
      dependsOn: service.dependsOn.map((dependency) => ({ ...dependency, required: false })),
    }),
  });
  const services = spec.services.map(withOptionalDependencies);
  checkStack({ ...spec, services }, [...outsideServices, ...otherServices], context);
  throwIfInvalid(
    `deploy ${spec.name}`,
    validateDependencies([...otherServices.map(withOptionalDependencies), ...services]),
  );
}

function missingDependencyWarnings(services: readonly ServiceSpec[], deployed: readonly ServiceSpec[]): string[] {
  return services.flatMap(({ name, dependsOn = [] }) =>
    dependsOn
      .filter(({ service }) => !deployed.some((other) => other.name === service))
      .map(
        ({ service }) =>
          `${name} depends on ${service}, which is not deployed; to deploy both, run \`davit deploy\` without service names`,
      ),
  );
}

/**
 * Resolves the specification's references: local folders to volumes, image names to stored images, and secret names to
 * their stored values.
 */
function resolveStack(
  state: State,
  { desired, keptServices }: { readonly desired: StackSpec; readonly keptServices: readonly ServiceSpec[] },
  secrets: readonly IncomingSecret[],
  context: CommandContext,
): CheckedStack {
  checkRequestedSize(state, desired, context.limitedPattern);
  const resolved = resolveFolderVolumes(state, desired, context.hash);
  const { spec, warnings } = withUsableFolderSettings(state, { desired, resolved, keptServices }, context);
  checkAnonymousVolumeNames(state, spec, context.hash);
  const services = spec.services.map((service) => {
    const kept = findKeptImage(state, service);
    return kept === undefined ? withStoredImage(state, `deploy ${spec.name}`, service) : withImage(service, kept);
  });
  context.noteSupplied?.(spec);
  context.authorizeStack?.({ ...spec, services }, secrets);
  checkStartable(state, `deploy ${spec.name}`, services);
  if (context.isDryRun !== true) checkStoredFolders(state, spec);
  return { spec: { ...spec, services: resolveSecrets(state, { ...spec, services }, secrets) }, warnings };
}

/** Assigns ports and stores the configs. `allServices` are the stack's services after the deployment. */
function beginDeployment(
  state: State,
  context: CommandContext,
  spec: StackSpec,
  allServices: readonly ServiceSpec[],
  servicesToRestart: ReadonlySet<string>,
): DeployContext {
  const changeSet = new ChangeSet();
  for (const config of spec.configs ?? [])
    if (!state.configFile.has(config.id)) changeSet.addChange({ op: "put", kind: "configFile", record: config });
  return {
    state,
    context,
    changeSet,
    steps: [],
    warnings: [],
    stack: spec.name,
    servicesToRestart,
    allocateAddress: createAddressAllocator(state),
    ports: assignPublishedPorts(state, spec.name, allServices, context),
  };
}

/**
 * Removes a stack's services and networks. With `volumes`, also removes its volumes and their data on every node. If
 * `volumes` is `"unshared"`, external volumes and volumes that another stack mounts are kept. The volumes in
 * `keptVolumes` are always kept.
 */
export function removeStack(input: {
  readonly name: string;
  readonly volumes: boolean | "unshared";
  readonly keptVolumes?: readonly string[];
}): Command<DeployResult> {
  return (state, context) => {
    const deploy: DeployContext = {
      state,
      context,
      changeSet: new ChangeSet(),
      steps: [],
      warnings: [],
      stack: input.name,
      servicesToRestart: new Set(),
      allocateAddress: createAddressAllocator(state),
      ports: new Map(),
    };
    removeAtOnce(
      deploy,
      [...state.service.values()].filter(({ stack }) => stack === input.name),
    );
    deploy.changeSet.addChanges(historyChanges(deploymentsOf(state, input.name), []));
    removeNetworks(deploy, new Set());
    const volumes = [...state.volume.values()].filter((volume) => volume.stack === input.name);
    const earlierData = volumesFromBeforePreview(deploy, volumes);
    const candidates = volumes
      .filter(({ name, isDeclaredExternal }) => isDeclaredExternal !== true && !input.keptVolumes?.includes(name))
      .filter(({ name }) => !earlierData.includes(name))
      .filter((volume) => !volume.external || !mustStayListed(deploy, volume))
      .filter((volume) =>
        input.volumes === "unshared" ? !volume.external && !mayHaveOtherStacksData(deploy, volume) : input.volumes,
      );
    // The volumes of replicas cannot stay without their template.
    const removedVolumes = withoutOldDataOfKeptVolumes(candidates).filter((volume) =>
      perReplicaVolumesOf(state, volume).every((replica) => candidates.includes(replica)),
    );
    const keptVolumes = volumes.filter((volume) => !removedVolumes.includes(volume));
    removeSecrets(deploy, removedVolumes);
    removeNamedConfigs(deploy);
    const stackExists = deploy.steps.length > 0 || (input.volumes !== false && volumes.length > 0);
    if (!stackExists) {
      const volumesNote = volumes.length > 0 ? ` (only its volumes are left)` : "";
      throw new DavitError("not_found", `there is no stack '${input.name}'${volumesNote}`, {
        hint: "list the stacks: `davit stack ls`",
      });
    }
    const warnings = removedVolumes.flatMap((volume) => removeStackVolume(deploy, volume));
    warnings.push(...describeKeptVolumes(deploy, keptVolumes, input.volumes));
    const result = { stack: input.name, steps: deploy.steps, warnings: [...deploy.warnings, ...warnings] };
    const removal = afterStackRemoval(state, input.name, input.volumes !== false, deploy.changeSet.finish(result));
    const outcome = { ...removal, dangers: previewVolumeDangers(deploy) };
    return withMissingItemsResolved(state, (item) => isPartOfStack(item, input.name), outcome);
  };
}

/** `docker stack deploy` creates named configs. One stays if a service of another stack mounts it. */
function removeNamedConfigs(deploy: DeployContext): void {
  const { state, stack, changeSet } = deploy;
  const removed = namedConfigsOf(state).filter(
    (config) => config.stack === stack && servicesUsingConfig(state, config).every((user) => user.stack === stack),
  );
  for (const config of removed) {
    changeSet.addChange(deleteEntry("namedConfig", config));
    addStep(deploy, "remove", "config", config.name, "", "config.removed");
    addConfigEvent(changeSet, config, "removed");
  }
}

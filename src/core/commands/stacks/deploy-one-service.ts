// Creates or replaces one service from its whole specification. Unlike a deployment of a stack, it changes no existing
// volume or network, takes its configs from the stored ones, and allows a service without a stack. Pure.

import type { ServiceRequest } from "#contract/services/services.ts";
import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import { confinedPatternsOf } from "../../facts/access/confined-stacks.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { usedConfigIds } from "../../facts/services/used-configs.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Service } from "../../model/records.ts";
import type { Mount } from "../../model/services/mounts.ts";
import { namedConfigsOf } from "../../model/services/named-config.ts";
import type { ServiceSpec, StackSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import type { Command, CommandContext } from "../base/command.ts";
import { checkStackFitsOneNode, sleepingStackWarnings } from "../checks/check-sleeping-stacks.ts";
import { checkStartable } from "../checks/check-startable.ts";
import { withMissingItemsResolved } from "../cluster/restore.ts";
import { checkStoredFolders, withStoredImage } from "../images/images.ts";
import { assignPublishedPorts } from "../network/published-ports.ts";
import { createAddressAllocator } from "../network/service-address.ts";
import { findServiceForUpdate, restartDependents, type ServiceRef } from "../services/services.ts";
import { withEditsInMounts } from "../volumes/volume-edits.ts";
import { globalVolumeWarnings } from "../warnings/check-global-volumes.ts";
import { missingStandbyWarnings, serviceWarnings } from "../warnings/deploy-warnings.ts";
import { deployService } from "./deploy-services.ts";
import { checkPartOfStack, checkRoutes, type DeployResult } from "./deploy-stack.ts";
import { deployVolume } from "./deploy-volumes.ts";
import { type DeployContext, isOwnedByOtherStack, nameTakenError } from "./deployment.ts";
import { resolveSecrets } from "./stack-secrets.ts";

/** The stack name that validation uses for a service without a stack. This name appears in error messages. */
const PLACEHOLDER_STACK_NAME = "service";

/** Creates the service, or replaces the specification of `target`. Throws like `deployStack`. */
export function deployOneService(
  request: ServiceRequest,
  target?: ServiceRef & { readonly force: boolean },
): Command<DeployResult> {
  return (state, context) => {
    const existing = target && findServiceForUpdate(state, "update", target);
    const stack = request.spec.stack ?? PLACEHOLDER_STACK_NAME;
    const newVolumes = (request.volumes ?? []).filter(({ name }) => volumeByName(state, name) === undefined);
    const withImage = withStoredImage(state, `deploy ${request.spec.name}`, request.spec);
    // A client builds an update from the current specification, so only a new service is entirely the caller's own.
    if (existing === undefined) context.noteSupplied?.({ services: [request.spec], volumes: [] });
    // An existing volume is only used, like an external one. `checkVolume` would tell whether its options were guessed.
    const volumes = (request.volumes ?? []).map((one) => (newVolumes.includes(one) ? one : { ...one, external: true }));
    context.authorizeStack?.({ name: stack, services: [withImage], volumes, networks: [] }, []);
    checkIdentity(state, request.spec, existing);
    checkStartable(state, `deploy ${request.spec.name}`, [request.spec]);
    checkStoredFolders(state, { name: stack, services: [request.spec], volumes: newVolumes });
    for (const volume of request.volumes ?? []) checkVolume(state, request.spec, volume);
    const services = [withEditsInMounts(state, resolveConfigs(state, withImage, existing, context), [])];
    const [spec = withImage] = resolveSecrets(state, { name: stack, services, volumes: [] }, []);
    const others = [...state.service.values()].filter((one) => one !== existing).map((one) => specOf(state, one));
    const siblings = others.filter((other) => other.stack === spec.stack);
    const asStack = describeAsStack(state, stack, spec, newVolumes);
    const outside = others.filter((other) => other.stack !== spec.stack);
    checkPartOfStack(asStack, siblings, outside, context);
    checkRoutes(state, asStack);
    const deploy: DeployContext = {
      state,
      context,
      changeSet: new ChangeSet(),
      steps: [],
      warnings: [
        ...serviceWarnings(state, [spec]),
        ...globalVolumeWarnings(state, spec, [...others, spec], asStack.volumes),
        ...missingStandbyWarnings([spec], context),
      ],
      stack,
      servicesToRestart: new Set(),
      isForced: target?.force === true,
      allocateAddress: createAddressAllocator(state),
      ports: assignPublishedPorts(state, spec.stack, [...siblings, spec], context),
    };
    for (const volume of newVolumes) deployVolume(deploy, volume);
    deployService(deploy, spec, [...siblings, spec]);
    const step = deploy.steps.at(-1);
    if (existing !== undefined && step?.eventType === "service.updated" && step.replacesTasks)
      restartDependents(state, deploy.changeSet, [existing], context);
    const finished = deploy.changeSet.finish(undefined);
    const after = stateAfter(state, finished.changes);
    if (spec.stack !== undefined) checkStackFitsOneNode(`deploy ${spec.name}`, after, spec.stack);
    const warnings = [
      ...deploy.warnings,
      ...(spec.stack === undefined ? [] : sleepingStackWarnings(after, spec.stack)),
    ];
    const outcome = { ...finished, result: { stack, steps: deploy.steps, warnings } };
    return withMissingItemsResolved(state, (item) => item.kind === "service" && item.name === spec.name, outcome);
  };
}

function checkIdentity(state: State, { name, stack }: ServiceSpec, existing: Service | undefined): void {
  if (existing === undefined && [...state.service.values()].some((service) => service.name === name))
    throw new DavitError("already_exists", `cannot create service ${name}: it exists`, {
      hint: "update that service, or choose another name",
    });
  if (existing !== undefined && (existing.name !== name || existing.stack !== stack))
    throw new DavitError("invalid_input", `cannot update ${existing.name}: its name and its stack cannot change`, {
      hint: "create a new service, and remove this one",
    });
}

/** Throws unless the volume is new, or the existing one has the requested driver. */
function checkVolume(state: State, service: ServiceSpec, volume: VolumeSpec): void {
  const { name, stack, driver, driverOpts, backup, copy, folder } = volume;
  if (stack !== service.stack || (backup ?? copy ?? folder) !== undefined)
    throw new DavitError(
      "invalid_input",
      `cannot deploy ${service.name}: volume ${name} must be in the service's stack, without backups, copies or files`,
      { hint: "deploy a Compose file instead" },
    );
  const existing = volumeByName(state, name);
  // Swarm lets stacks share a volume by its name. But a confined token may have taken the name before the stack came.
  const belongsToConfinedStack = existing?.external === false && confinedPatternsOf(state, existing.stack).length > 0;
  if (belongsToConfinedStack && stack !== undefined && isOwnedByOtherStack(existing, volume))
    throw nameTakenError("volume", name, existing.stack);
  const isDefault = driver === "local" && Object.keys(driverOpts).length === 0;
  if (existing === undefined || isDefault) return;
  if (existing.driver !== driver || !deepEqual(existing.driverOpts, driverOpts))
    throw new DavitError(
      "conflict",
      `cannot deploy ${service.name}: volume ${name} exists, and the driver and options of a volume cannot change`,
      { hint: "give the new volume another name and copy the data" },
    );
}

/**
 * In the service's mounts, replaces the ID of each named config with the ID (the hash) of that config's contents. A
 * mount may give such a hash directly only if the service already mounts those contents. So nobody can read the config
 * of another stack by naming its hash.
 */
function resolveConfigs(
  state: State,
  spec: ServiceSpec,
  existing: Service | undefined,
  { isConfined }: CommandContext,
): ServiceSpec {
  const { template } = spec;
  const mountedIds = usedConfigIds(existing === undefined ? [] : [specOf(state, existing).template]);
  const named = namedConfigsOf(state).filter(({ stack }) => isConfined !== true || stack === spec.stack);
  const mounts = template.container.mounts.map((mount): Mount => {
    if (mount.kind !== "config" && mount.kind !== "folder") return mount;
    if ((mount.kind === "config" ? [mount.config] : mount.parts).every((id) => mountedIds.has(id))) return mount;
    const config = named.find(({ id }) => mount.kind === "config" && id === mount.config);
    if (config !== undefined && mount.kind === "config") return { ...mount, name: config.name, config: config.file };
    throw new DavitError("not_found", `cannot deploy ${spec.name}: there is no config '${mount.name}'`, {
      hint: "list the configs: `davit docker config ls`",
    });
  });
  return { ...spec, template: { ...template, container: { ...template.container, mounts } } };
}

/** Describes the service and the objects that it uses as a stack, so that the checks of a deployment apply. */
function describeAsStack(state: State, stack: string, spec: ServiceSpec, newVolumes: readonly VolumeSpec[]): StackSpec {
  const { container, networks } = spec.template;
  const mounted = [...state.volume.values()].filter(({ name }) =>
    container.mounts.some((mount) => mount.kind === "volume" && mount.volume === name),
  );
  return {
    name: stack,
    services: [{ ...spec, stack }],
    volumes: [...mounted, ...newVolumes].map(({ backup: _backup, folder: _folder, ...volume }) => ({
      ...volume,
      stack,
    })),
    networks: [...state.network.values()]
      .filter(({ name }) => networks.some(({ network }) => network === name))
      .map((network) => ({ ...network, stack })),
    configs: [...usedConfigIds([spec.template])].flatMap((id) => state.configFile.get(id) ?? []),
  };
}

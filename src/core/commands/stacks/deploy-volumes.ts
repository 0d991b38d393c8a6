// Creates and updates a stack's volumes during a deployment, and removes them with the stack. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { type Danger, DavitError } from "../../base/errors.ts";
import { formatRoundedDuration } from "../../facts/services/rollouts.ts";
import { copiesWith, pinOf } from "../../facts/volumes/copies.ts";
import { perReplicaVolumesOf } from "../../facts/volumes/per-replica-volumes.ts";
import { expiresWithPreview } from "../../facts/volumes/preview-volumes.ts";
import { formerServicesOf, mountsVolume, servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { Change, Service, Volume } from "../../model/records.ts";
import type { VolumeSpec } from "../../model/services/service-spec.ts";
import { volumeByName } from "../../model/world.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { observe } from "../../volumes/observe.ts";
import { withFirstDigest } from "../../volumes/sent-listing.ts";
import { takeOverImageVolume } from "../volumes/host-data.ts";
import { keptDataWarning } from "../volumes/kept-volumes.ts";
import { checkPerReplicaNames } from "../volumes/per-replica-volumes.ts";
import { describeDeletion, planDataDeletion } from "../volumes/volume-deletions.ts";
import { editsAfter } from "../volumes/volume-edits.ts";
import {
  describeSettingsChange,
  hasSameBackupAndReplica,
  hasBackupOrReplica,
  settingsOwnerOf,
  owningStackOf,
  desiredVolume,
  withSettings,
} from "../volumes/volume-settings.ts";
import { type DeployContext, nameTakenError, isOwnedByOtherStack, addStepWithEvent, addStep } from "./deployment.ts";

/**
 * Creates or updates a volume. If no stack owns the volume, `configuredByStack` is the stack that manages its settings for
 * backups and replication. `perReplica` is unrelated to replication: it gives each replica of a service its own volume.
 */
export function deployVolume(deploy: DeployContext, spec: VolumeSpec): void {
  const existing = volumeByName(deploy.state, spec.name);
  if (existing === undefined) return createVolume(deploy, spec);
  if (isOwnedByOtherStack(existing, spec) && existing.isUnclaimed !== true) checkMayTakeOver(deploy, existing);
  checkSettingsOwner(deploy, existing, spec);
  // A per-replica volume is only a template. Mounting it by name would create an empty volume that davit does not track.
  if (spec.external && existing.perReplica === true)
    throw new DavitError(
      "conflict",
      `cannot deploy ${deploy.stack}: volume ${spec.name} exists once for each replica`,
      {
        hint: `name the volume of one replica, such as ${spec.name}.1`,
      },
    );
  if (existing.expiresAtMs !== undefined && existing.stack !== deploy.stack)
    deploy.warnings.push(
      `volume ${spec.name} belongs to the preview ${existing.stack ?? ""}. If no service of ${deploy.stack} mounts it when the preview has expired, davit deletes its data`,
    );
  const next = desiredVolume(deploy.state, deploy.stack, withEdit(deploy, existing, spec), spec);
  if (spec.backup !== undefined || next.backup === undefined) confirmRetention(deploy, existing);
  const { index: _index, configuredByStack: previousSettingsOwner, ...before } = existing;
  const { configuredByStack: settingsOwner, ...after } = next;
  if (
    settingsOwner === undefined &&
    owningStackOf(next) === undefined &&
    existing.stack === deploy.stack &&
    hasBackupOrReplica(next)
  )
    deploy.warnings.push(
      `volume ${spec.name} keeps its backups and second copy, because another stack that mounts it may have configured them. To turn them off, deploy once with their current settings in the Compose file, then again without those settings`,
    );
  if (deepEqual(before, after)) {
    if (settingsOwner !== previousSettingsOwner) deploy.changeSet.replace("volume", existing, next);
    addStep(deploy, "unchanged", "volume", spec.name, "");
    return;
  }
  checkSameKind(deploy, existing, next);
  const edit =
    next.edits !== undefined || existing.folder?.digest === next.folder?.digest
      ? {}
      : { editedAtMs: deploy.context.nowMs };
  deploy.changeSet.replace("volume", existing, { ...next, ...edit });
  for (const perReplicaVolume of perReplicaVolumesOf(deploy.state, existing))
    deploy.changeSet.replace("volume", perReplicaVolume, withSettings(withOwnerStack(perReplicaVolume, next), next));
  addStepWithEvent(deploy, "update", "volume", existing, describeSettingsChange(existing, next));
}

/** Docker cannot change a volume. The message has no values, because an option may hold a password. */
function checkSameKind({ state, stack }: DeployContext, existing: Volume, next: Omit<Volume, "index">): void {
  const differences = [
    ...(existing.driver === next.driver ? [] : ["driver"]),
    ...Object.keys({ ...existing.driverOpts, ...next.driverOpts })
      .filter((key) => existing.driverOpts[key] !== next.driverOpts[key])
      .map((key) => `driver_opts.${key}`),
    ...(existing.perReplica === next.perReplica ? [] : ["per_replica"]),
  ];
  if (differences.length === 0) return;
  const { name } = existing;
  const services = servicesMounting(state, existing).map((service) => service.name);
  const removal = services.length === 0 ? "" : `run \`davit service rm ${services.join(" ")}\`, then `;
  throw new DavitError(
    "conflict",
    `cannot deploy ${stack}: volume ${name} exists and differs in ${differences.join(", ")}, but the driver, options and per_replica of a volume cannot change`,
    {
      hint: `give the new volume another name and copy the data. Or, if the data of ${name} may be deleted, ${removal}run \`davit volume rm ${name}\`, and deploy again`,
    },
  );
}

/** A stack without services has no more use for its volume. A folder's volume has no name that a file could mean. */
function checkMayTakeOver({ state, context, stack, warnings }: DeployContext, volume: Volume): void {
  const { name, stack: owner, external, folder, expiresAtMs } = volume;
  const isPlain = owner !== undefined && !external && (folder ?? expiresAtMs) === undefined;
  if (!isPlain || context.isConfined === true) throw nameTakenError("volume", name, owner);
  if (state.service.values().some((service) => service.stack === owner))
    throw new DavitError("already_exists", `cannot create volume ${name}: it exists and belongs to stack ${owner}`, {
      hint: `to share it, declare it with external: true. To take it over, first run \`davit stack rm ${owner}\`, which keeps its volumes. For separate data, give the volume another name`,
    });
  warnings.push(`${stack} takes over the volume ${name} with its data, because the stack ${owner} has no services`);
}

/** Earlier writes may be gone, or be a part of the edit now, so the nodes are asked again. */
function withEdit({ state, context, changeSet }: DeployContext, volume: Volume, spec: VolumeSpec): Volume {
  const edits = editsAfter(state, volume, spec);
  if (edits === undefined) return volume;
  const before = pinOf(state, volume.id);
  const pin = copiesWith(before, "current")
    .filter(({ content }) => content === "written")
    .reduce((next, { nodeId }) => observe(next, { kind: "content", nodeId, content: undefined }), before);
  if (pin !== before) changeSet.addChange(putPin(pin));
  return { ...withFirstDigest(state, volume, context.hashBytes), edits };
}

function createVolume(deploy: DeployContext, spec: VolumeSpec): void {
  checkPerReplicaNames(deploy.state, spec);
  const warning = spec.external ? undefined : keptDataWarning(deploy.state, spec.name);
  if (warning !== undefined) deploy.warnings.push(warning);
  const id = deploy.context.newId<"volume">();
  const settingsOwner =
    owningStackOf(spec) === undefined && hasBackupOrReplica(spec) ? { configuredByStack: deploy.stack } : {};
  const check = spec.external ? {} : ({ checksDriver: true } as const);
  const volume = deploy.changeSet.create("volume", {
    ...spec,
    ...settingsOwner,
    ...check,
    id,
    createdAtMs: deploy.context.nowMs,
  });
  deploy.changeSet.addChanges(takeOverImageVolume(deploy.state, volume));
  addStepWithEvent(deploy, "create", "volume", { id, name: spec.name }, describeNewVolume(spec));
}

function describeNewVolume({ external, driver, folder }: VolumeSpec): string {
  if (external) return "external";
  if (folder?.parts === undefined || folder.isDevice === true) return `driver ${driver}`;
  return `a copy of '${folder.path}', which stays on one node once a task writes to it`;
}

/**
 * After the coordinator is restored from a backup, the volume's retention policy is paused. This function resumes it,
 * because the deployment confirms the policy.
 */
function confirmRetention({ state, changeSet }: DeployContext, volume: Volume): void {
  for (const { id } of [volume, ...perReplicaVolumesOf(state, volume)]) {
    const stored = state.volumeBackup.get(id);
    if (stored?.isRetentionUnconfirmed !== true) continue;
    const { isRetentionUnconfirmed: _isKeepUnconfirmed, ...record } = stored;
    changeSet.addChange({ op: "put", kind: "volumeBackup", record });
  }
}

/** A per-replica volume belongs to the stack of the volume from which it was created. */
function withOwnerStack(volume: Volume, { stack }: VolumeSpec): Volume {
  const { isUnclaimed: _isUnclaimed, ...rest } = volume;
  return stack === undefined ? volume : { ...rest, stack };
}

/**
 * Throws `conflict` if the deployment would change volume settings that another stack manages. Repeating the owning
 * stack's settings only causes a warning.
 */
function checkSettingsOwner({ state, stack, warnings }: DeployContext, existing: Volume, spec: VolumeSpec): void {
  const settingsOwner = settingsOwnerOf(state, existing);
  if (settingsOwner === undefined || settingsOwner === stack || owningStackOf(existing) === stack) return;
  const alsoOwnsVolume = owningStackOf(existing) === settingsOwner;
  const ownership = alsoOwnsVolume
    ? `belongs to stack ${settingsOwner}`
    : `gets the settings for its backups and second copy from stack ${settingsOwner}`;
  const message = `cannot deploy ${stack}: volume ${spec.name} ${ownership}`;
  if (owningStackOf(spec) !== undefined)
    throw new DavitError("conflict", message, { hint: "declare it with external: true" });
  if (!hasBackupOrReplica(spec)) return;
  if (!hasSameBackupAndReplica(existing, spec))
    throw new DavitError("conflict", `${message}, so this file cannot set x-davit.backup or x-davit.copies for it`, {
      hint: `remove these keys here, and set them in the file of stack ${settingsOwner}`,
    });
  if (alsoOwnsVolume)
    warnings.push(
      `volume ${spec.name} ${ownership}, so x-davit.backup and x-davit.copies have no effect here: set them in the file of stack ${settingsOwner}`,
    );
}

/** Whether an external volume must stay listed: another stack mounts it, or its replaced data could not come back. */
export function mustStayListed(deploy: DeployContext, volume: Volume): boolean {
  return (
    findMountingServiceOutsideStack(deploy, volume) !== undefined ||
    deploy.state.volume.values().some(({ originalName }) => originalName === volume.name)
  );
}

/** Whether a service of another stack mounts the volume, now or in a version to which it can roll back. */
export function mayHaveOtherStacksData(deploy: DeployContext, volume: Volume): boolean {
  return (
    findMountingServiceOutsideStack(deploy, volume) !== undefined ||
    formerServicesOf(deploy.state, volume).some(({ stack }) => stack !== deploy.stack)
  );
}

/** Returns a service of another stack that mounts the volume, if there is one. */
function findMountingServiceOutsideStack({ state, stack }: DeployContext, volume: Volume): Service | undefined {
  return [...state.service.values()].find((service) => service.stack !== stack && mountsVolume(state, service, volume));
}

/**
 * Returns the names of the stack's volumes with data from before a preview, and of their replaced data. Per-replica
 * volumes count together. The removal of the preview, or of what its expiry has left, keeps them. An ordinary stack owns them.
 */
export function volumesFromBeforePreview(
  { state, stack }: DeployContext,
  volumes: readonly Volume[],
): readonly string[] {
  if (
    [...state.service.values()].some(
      (service) => service.stack === stack && service.expiresAtMs === undefined && service.oneOffSourceId === undefined,
    )
  )
    return [];
  const names = volumes.flatMap(({ name, replica, predatesPreview }) =>
    predatesPreview === true ? [replica?.templateName ?? name] : [],
  );
  const marked = volumes.filter(({ name, replica }) => names.includes(replica?.templateName ?? name));
  return volumes.flatMap(({ name, originalName = name }) =>
    marked.some((one) => one.name === originalName) ? [name] : [],
  );
}

/**
 * Of the volumes that a stack's removal would remove, leaves out replaced data unless the data that replaced it is
 * deleted too. Replaced data has its volume's stack, which for an external volume is only the first that mounted it.
 */
export function withoutOldDataOfKeptVolumes(volumes: readonly Volume[]): readonly Volume[] {
  const deleted = new Map(volumes.flatMap((volume) => (volume.external ? [] : [[volume.name, volume]])));
  const goesWithOriginal = ({ originalName }: Volume): boolean => {
    const original = deleted.get(originalName ?? "");
    return originalName === undefined || (original !== undefined && goesWithOriginal(original));
  };
  return volumes.filter(goesWithOriginal);
}

/**
 * Says what becomes of the volumes that a stack's removal keeps. A preview's volumes still expire, unless this removal
 * is the expiry (`"unshared"`).
 */
export function describeKeptVolumes(
  deploy: DeployContext,
  volumes: readonly Volume[],
  deletesVolumes: boolean | "unshared",
): readonly string[] {
  const earlierData = volumesFromBeforePreview(deploy, volumes);
  const expiryMs =
    deletesVolumes === "unshared"
      ? undefined
      : volumes.find(({ expiresAtMs }) => expiresAtMs !== undefined)?.expiresAtMs;
  const expires = ({ name, external, isDeclaredExternal }: Volume): boolean =>
    expiryMs !== undefined && !external && isDeclaredExternal !== true && !earlierData.includes(name);
  const expiringVolumes = new Set(withoutOldDataOfKeptVolumes(volumes.filter(expires)));
  const [staying, expiring] = [false, true].map((value) =>
    volumes.flatMap((volume) => (expiringVolumes.has(volume) === value ? volume.name : [])).join(", "),
  );
  const lines = staying === "" ? [] : [`these volumes stay: ${staying}`];
  if (expiryMs !== undefined && expiring !== "")
    lines.push(
      `davit deletes these volumes when the preview expires, in ${formatRoundedDuration(Math.max(0, Math.floor((expiryMs - deploy.context.nowMs) / 1_000) * 1_000))}: ${expiring}. To keep them, deploy ${deploy.stack} again with --expires never`,
    );
  const oldData = volumes.flatMap(({ name, originalName }) =>
    originalName === undefined || earlierData.includes(name) || volumes.some((one) => one.name === originalName)
      ? []
      : name,
  );
  if (oldData.length > 0 && deletesVolumes === true)
    lines.push(`to delete the old data too, run \`davit volume rm ${oldData.join(" ")}\``);
  if (earlierData.length > 0 && deletesVolumes !== false)
    lines.push(`to delete the data from before the preview, run \`davit volume rm ${earlierData.join(" ")}\``);
  return lines;
}

/** A preview's expiry keeps a volume while another stack mounts it. This stack's removal ends that. */
export function previewVolumeDangers({ state, stack }: DeployContext): readonly Danger[] {
  const services = [...state.service.values()].filter((service) => service.stack === stack);
  return [...state.volume.values()]
    .filter((volume) => expiresWithPreview(volume) && volume.stack !== stack)
    .filter((volume) => services.some((service) => mountsVolume(state, service, volume)))
    .map(({ name, stack: preview = "" }) => ({
      kind: "data_expires",
      subject: name,
      message: `volume ${name} belongs to the preview ${preview}. If no other stack mounts it when the preview expires, davit deletes it with the data of ${stack}`,
      hint: `to keep it, deploy ${preview} again with --expires never`,
    }));
}

/** A host may have a Docker volume from before a preview that davit has not noticed yet. It must not be deleted. */
function limitDeletionToCreatedVolumes(change: Change): Change {
  if (change.op !== "put" || change.kind !== "volumeDeletion") return change;
  const targets = change.record.targets.map((target) => ({ ...target, requiresClusterOwnership: true as const }));
  return { ...change, record: { ...change.record, targets } };
}

/** Removes a volume together with its stack. Returns a warning if its data stays without its backups. */
export function removeStackVolume(deploy: DeployContext, volume: Volume): readonly string[] {
  const mountingService = findMountingServiceOutsideStack(deploy, volume);
  if (mountingService !== undefined) {
    throw new DavitError("in_use", `cannot remove volume ${volume.name}: service ${mountingService.name} mounts it`, {
      hint: "keep the volumes, or remove that service first. If you remove several stacks, name its stack first",
    });
  }
  deploy.changeSet.remove("volume", volume);
  deploy.changeSet.addChange({ op: "delete", kind: "volumePin", id: volume.id });
  if (volume.external) {
    addStepWithEvent(deploy, "remove", "volume", volume, "its data stays, because it is external");
    return (volume.backup ?? volume.copy) === undefined
      ? []
      : [`volume ${volume.name} is no longer backed up or copied`];
  }
  const { changes, deletingNodeNames } = planDataDeletion(deploy.state, volume, deploy.context.nowMs);
  const isPreview = [...deploy.state.volume.values()].some(
    ({ stack, expiresAtMs }) => stack === deploy.stack && expiresAtMs !== undefined,
  );
  for (const change of changes) deploy.changeSet.addChange(isPreview ? limitDeletionToCreatedVolumes(change) : change);
  const exception = isPreview ? ", unless that Docker volume existed before the preview" : "";
  addStepWithEvent(
    deploy,
    "remove",
    "volume",
    volume,
    deletingNodeNames.length === 0 ? "" : describeDeletion(volume, deletingNodeNames) + exception,
  );
  return [];
}

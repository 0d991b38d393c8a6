// Collects the warnings for a deployment that is valid but may surprise the user. Pure.

import { intendedConsistencyOf } from "../../backups/consistency.ts";
import { backupSettingsErrors } from "../../backups/settings-errors.ts";
import { deepEqual } from "../../base/canonical.ts";
import { isDesiredOrNotTerminated, serviceNameOf, taskLeaseMs, templateOf } from "../../facts/services/tasks.ts";
import { nodesWith, tiedNodesOf } from "../../facts/volumes/copies.ts";
import { localDataOf } from "../../facts/volumes/local-data.ts";
import { declaredVolumeName, nonTemplateVolumes } from "../../facts/volumes/per-replica-volumes.ts";
import { expiresWithPreview } from "../../facts/volumes/preview-volumes.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { isMountedOnlyGlobally, mountsVolume } from "../../facts/volumes/volume-users.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Change, Volume } from "../../model/records.ts";
import type { ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { CommandContext } from "../base/command.ts";
import { portAddressWarnings } from "../network/published-ports.ts";
import { keptReplicaDataWarnings } from "../volumes/kept-volumes.ts";
import { retainedDataNote } from "../volumes/per-replica-volumes.ts";
import { nameWarnings } from "./name-warnings.ts";
import { placementWarnings } from "./placement-warnings.ts";
import { overlapWarning, sharedVolumeWarning } from "./shared-volumes.ts";
import { traefikWarnings } from "./traefik-warnings.ts";

/**
 * `state` is the state before the deployment. A volume with `originalName` holds the old data that an import or a
 * restore replaced. No stack lists such a volume, so it gets no warning.
 */
export function unlistedVolumeWarnings(state: State, spec: StackSpec, kept: readonly ServiceSpec[]): readonly string[] {
  const keptMounts = kept.flatMap(({ template }) => template.container.mounts.filter((one) => one.kind === "volume"));
  const names = new Set([...spec.volumes.map(({ name }) => name), ...keptMounts.map(({ volume }) => volume)]);
  const orphanedVolumes = nonTemplateVolumes(state).filter(
    (volume) =>
      volume.stack === spec.name && volume.originalName === undefined && !names.has(declaredVolumeName(volume)),
  );
  return orphanedVolumes.map(
    (volume) =>
      `volume ${volume.name} is no longer in the stack; its data stays${expiresWithPreview(volume) ? " until the preview expires" : ""}`,
  );
}

export function serviceWarnings(state: State, services: readonly ServiceSpec[]): readonly string[] {
  return [
    ...placementWarnings(state, services),
    ...nameWarnings(state, services),
    ...portAddressWarnings(state, services),
    ...services.flatMap((service) => sharedVolumeWarning(service, configurationNamesOf(state)) ?? []),
    ...services.flatMap((service) => overlapWarning(service) ?? []),
    ...services.flatMap((service) => retainedDataNote(service, state.volume.values()) ?? []),
    ...services.flatMap((service) =>
      service.mode.kind === "replicated" ? keptReplicaDataWarnings(state, service, service.mode.replicas) : [],
    ),
    ...services.flatMap((service) => tasksWithoutLeaseWarning(state, service) ?? []),
    ...traefikWarnings(state, services),
  ];
}

function tasksWithoutLeaseWarning(state: State, { name, template }: ServiceSpec): string | undefined {
  if (template.onLeaseLost !== "stop") return undefined;
  const hasTaskWithoutLease = [...state.task.values()].some(
    (task) =>
      task.nodeId !== undefined &&
      isDesiredOrNotTerminated(state, task) &&
      serviceNameOf(task, state) === name &&
      templateOf(state, task)?.onLeaseLost === "keep",
  );
  if (!hasTaskWithoutLease) return undefined;
  return `${name}: its present tasks have no lease, so on_lease_lost: stop holds only once they have all stopped`;
}

/**
 * Warns if there is no standby coordinator. A task with `on_lease_lost: stop` needs a lease (a time-limited permission
 * to run), and stops when no coordinator renews that lease.
 */
export function missingStandbyWarnings(
  services: readonly ServiceSpec[],
  { hasStandby }: CommandContext,
): readonly string[] {
  if (hasStandby !== false) return [];
  return services.flatMap(({ name, template }) => {
    const leaseMs = taskLeaseMs(template);
    if (leaseMs === undefined) return [];
    return `${name}: its tasks stop when no coordinator runs for ${leaseMs / 1_000} s, and the coordinator has no standby: \`davit standby add NODE\``;
  });
}

/** Warns about backups and second copies that will not work once the deployment's `changes` are applied. */
export function protectionWarnings(before: State, changes: readonly Change[], spec: StackSpec): readonly string[] {
  const names = new Set(
    spec.volumes.filter(({ backup, copy }) => (backup ?? copy) !== undefined).map(({ name }) => name),
  );
  if (names.size === 0) return [];
  const state = stateAfter(before, changes);
  return [...state.volume.values()]
    .filter(({ name }) => names.has(name))
    .flatMap((volume) => [
      ...backupSettingsErrors(state, volume).map((text) => `volume ${volume.name} cannot be backed up: ${text}`),
      ...globalBackupWarning(state, volume),
      ...unmountedWarning(state, volume),
    ])
    .concat(spec.services.flatMap((service) => differentMomentsWarning(service, spec)));
}

/** Only backups that are due together share a pause. */
function differentMomentsWarning({ name, template }: ServiceSpec, { volumes }: StackSpec): readonly string[] {
  const written = localDataOf(template.container).map(({ source }) => source);
  const paused = volumes
    .filter((volume) => written.includes(volume.name))
    .filter(({ backup }) => backup !== undefined && intendedConsistencyOf(backup) === undefined);
  const { schedule } = paused[0]?.backup ?? {};
  const hasAfter = paused.some(({ backup }) => backup?.after !== undefined);
  const isDueTogether = schedule !== undefined && paused.every(({ backup }) => deepEqual(backup?.schedule, schedule));
  if (paused.length < 2 || (isDueTogether && !hasAfter)) return [];
  return [
    `${name}: the backups of ${paused.map((volume) => volume.name).join(", ")} show different moments. If their files must fit together, give them the same schedule${hasAfter ? ", and no 'after'" : ""}`,
  ];
}

/** A service that mounts `./data` by mistake gets another volume than `data`, without its protection. */
function unmountedWarning(state: State, volume: Volume): readonly string[] {
  if (volume.external || state.service.values().some((service) => mountsVolume(state, service, volume))) return [];
  const protection = volume.backup === undefined ? "a second copy" : "backups";
  return [`volume ${volume.name} asks for ${protection}, but no service mounts it: check the services' volumes`];
}

/** `backupSettingsErrors` sees the separate data of a global service only after its tasks have been placed. */
function globalBackupWarning(state: State, volume: Volume): readonly string[] {
  const pin = state.volumePin.get(volume.id);
  if (volume.backup?.schedule === undefined || !isMountedOnlyGlobally(state, volume)) return [];
  if (nodesWith(pin, "current").length > 1 || tiedNodesOf(pin).length > 0) return [];
  return [
    `volume ${volume.name} cannot be backed up once its global service runs on a second node: use x-davit.per_replica instead of a global service`,
  ];
}

function configurationNamesOf(state: State): readonly string[] {
  return [...state.volume.values()].flatMap((volume) => (isConfiguration(state, volume) ? volume.name : []));
}

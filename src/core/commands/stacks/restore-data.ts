// Decides which data of a stack gets which part of a backup. A backup of another stack goes to the mounts with the same
// service and path. That stack is never written to, so data that both mount is refused. Pure.

import { type ClusterData, labelOf } from "../../backups/cluster/data.ts";
import { findSaved } from "../../backups/cluster/entries.ts";
import { isIncidental, type LeftOutCause } from "../../backups/cluster/left-out.ts";
import { allDataOf, type StackSnapshot } from "../../backups/cluster/stack-snapshots.ts";
import { DavitError } from "../../base/errors.ts";
import { optionalField } from "../../base/optional-field.ts";
import { dataRollbackOf } from "../../facts/cluster/data-rollbacks.ts";
import { describeItem } from "../../facts/cluster/rebuild.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isWithin } from "../../facts/volumes/host-folders.ts";
import { plainPath } from "../../facts/volumes/local-data.ts";
import { declaredVolumeName } from "../../facts/volumes/per-replica-volumes.ts";
import { hasSentFiles, isConfiguration } from "../../facts/volumes/sent-files.ts";
import type { ClusterBackup } from "../../model/cluster/cluster-backup.ts";
import type { Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import {
  chooseData,
  type ChosenData,
  isWrittenBy,
  placeData,
  SINGLE_FILE,
  type WantedData,
} from "./data-rollback-items.ts";

export type RestoreChoice = {
  readonly stack: string;
  readonly from: string;
  readonly setting: ClusterBackup;
  readonly snapshot: StackSnapshot;
  readonly isAdmin: boolean;
};

/** Data that the backups leave out for another reason is on no single node, or is not the stack's to exchange. */
const EXCHANGEABLE: ReadonlySet<LeftOutCause | undefined> = new Set([
  undefined,
  "per_replica",
  "dump",
  "preview",
] as const);

export function chooseRestoredData(state: State, choice: RestoreChoice): ChosenData {
  const { stack, from, setting } = choice;
  const all = allDataOf(state, setting);
  if (from !== stack) return chooseCopiedData(state, choice, all);
  const own = all.filter(
    (data) =>
      data.stack === stack &&
      isExchangeable(data) &&
      (!hasOnlySentFiles(state, data) || mayHaveHadData(state, choice, data)),
  );
  return chooseData(
    state,
    stack,
    own.flatMap((data) => wantedDataOf(choice, data, data) ?? []),
    setting,
  );
}

function hasOnlySentFiles(state: State, { volume }: ClusterData): boolean {
  return volume !== undefined && isConfiguration(state, volume);
}

/** A project's folder loses its writes when its stack is deployed anew, or gets a backup from before the first one. */
function mayHaveHadData(state: State, { stack, snapshot }: RestoreChoice, { name, volume }: ClusterData): boolean {
  if (volume?.folder?.isFile === true) return false;
  const wasRestored = dataRollbackOf(state, stack)?.items.some((item) => item.name === name) === true;
  return wasRestored || (volume?.createdAtMs ?? 0) > snapshot.atMs;
}

function isExchangeable({ nodeId, leftOut }: ClusterData): boolean {
  return nodeId !== undefined && EXCHANGEABLE.has(leftOut);
}

function wantedDataOf(
  choice: RestoreChoice,
  source: ClusterData,
  { kind, name, node }: ClusterData,
): WantedData | undefined {
  const part = choice.snapshot.parts.find(({ label }) => label === labelOf(source));
  if (part === undefined) return undefined;
  const wanted = { kind, name, node, snapshot: part.id, ...optionalField("bytes", part.bytes) };
  if (findSaved(choice.setting, source)?.isFile === true) return { ...wanted, refusal: SINGLE_FILE };
  if (kind !== "host_folder") return { ...wanted, ...(source.kind === "host_folder" && { isOfFolder: true }) };
  return choice.isAdmin ? wanted : { ...wanted, refusal: "it is a folder of the host, which only an admin returns" };
}

function chooseCopiedData(state: State, choice: RestoreChoice, all: readonly ClusterData[]): ChosenData {
  const { stack, from } = choice;
  checkNothingShared(state, choice, all);
  const writtenBy = (writer: string): readonly (ClusterData & { readonly mounts: readonly string[] })[] =>
    all
      .filter((data) => !isIncidental(data.leftOut) && isWrittenBy(state, writer, data))
      .map((data) => ({ ...data, mounts: mountsOf(state, writer, data) }));
  const sources = writtenBy(from).filter((data) => !hasOnlySentFiles(state, data));
  const targets = writtenBy(stack);
  const [wanted, staying, warnings]: [WantedData[], string[], string[]] = [[], [], []];
  for (const target of targets) {
    const [source, second] = sources.filter(({ mounts }) => mounts.some((one) => target.mounts.includes(one)));
    const copy = source && wantedDataOf(choice, source, target);
    const stays = (reason: string): void => void staying.push(`${nameOf(target)}: ${reason}`);
    if (source === undefined && hasOnlySentFiles(state, target)) continue;
    if (source?.volume !== undefined && hasSentFiles(source.volume))
      warnings.push(`${nameOf(target)} gets all files of ${nameOf(source)}, also those that were deployed to ${from}`);
    if (source === undefined) warnings.push(`${nameOf(target)} stays as it is: ${noPartner(from, target.mounts)}`);
    else if (second !== undefined) stays(`both ${nameOf(source)} and ${nameOf(second)} have its place in ${from}`);
    else if (copy === undefined) stays(`the backup lacks ${nameOf(source)}`);
    else if (isExchangeable(target)) wanted.push(copy);
    else stays("it is no volume or folder on the disk of one node");
  }
  for (const source of sources)
    if (!targets.some(({ mounts }) => mounts.some((one) => source.mounts.includes(one))))
      warnings.push(`${nameOf(source)} is not copied: ${noPartner(stack, source.mounts)}`);
  const placed = placeData(state, stack, wanted);
  return { items: placed.items, staying: [...placed.staying, ...staying], warnings };
}

function nameOf(data: ClusterData): string {
  return data.node === "" ? data.name : describeItem(data);
}

function noPartner(stack: string, mounts: readonly string[]): string {
  return `${stack} has no data at ${mounts.join(" or ")}`;
}

/** Returns where the stack mounts the data, as SERVICE:PATH. Each replica's volume has the number of its slot too. */
function mountsOf(state: State, stack: string, data: ClusterData): readonly string[] {
  const slot = data.volume?.replica === undefined ? "" : `.${data.volume.replica.slot}`;
  return data.services
    .filter((service) => service.stack === stack)
    .flatMap((service) =>
      pathsOf(state, service, data).map((path) => `${service.name.slice(stack.length + 1)}${slot}:${path}`),
    );
}

function pathsOf(state: State, service: Service, { kind, name, source, volume }: ClusterData): readonly string[] {
  if (kind === "image_volume") return [name.slice(service.name.length + 1)];
  return specOf(state, service).template.container.mounts.flatMap((mount) => {
    const isVolume = mount.kind === "volume" && volume !== undefined && mount.volume === declaredVolumeName(volume);
    const isFolder = mount.kind === "bind" && kind === "host_folder" && plainPath(mount.source) === source;
    // Another part of a volume, or a file with another name, would not be found in the copy.
    if (isVolume && mount.subpath !== undefined) return `${plainPath(mount.target)} (${mount.subpath})`;
    return isVolume || isFolder ? plainPath(mount.target) : [];
  });
}

/** Both may read the same data, and have the same folder for logs. */
function checkNothingShared(state: State, { stack, from }: RestoreChoice, all: readonly ClusterData[]): void {
  const written = all.filter(
    (data) => !isIncidental(data.leftOut) && [stack, from].some((one) => isWrittenBy(state, one, data)),
  );
  const mountedBy = (user: string): readonly ClusterData[] =>
    written.filter(({ services }) => services.some((service) => service.stack === user));
  const sources = mountedBy(from);
  const shared = mountedBy(stack).find((data) => sources.some((source) => overlaps(data, source)));
  if (shared === undefined) return;
  throw new DavitError("conflict", `cannot copy the data of ${from} to ${stack}: both mount ${nameOf(shared)}`, {
    hint: `nothing was changed. Give ${stack} a volume or folder of its own, and deploy it again`,
  });
}

function overlaps(a: ClusterData, b: ClusterData): boolean {
  if (a.kind !== "host_folder" || b.kind !== "host_folder") return a === b;
  const mayShareDisk = a.node === b.node || a.node === "" || b.node === "" || a.leftOut === "share";
  return mayShareDisk && (isWithin(a.source, b.source) || isWithin(b.source, a.source));
}

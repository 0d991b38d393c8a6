// Decides which images may go when disk space is short: on nodes, which can fetch them again, and on the coordinator,
// where they are then lost. The images of what runs, and of what a rollback would choose, stay everywhere. Pure.

import { versionsKeptForRollback } from "../../facts/cluster/deployments.ts";
import { findRolledBackVersion, imagesHeldByRejections } from "../../facts/services/rolled-back-images.ts";
import { isGoodVersion, lastGoodVersion } from "../../facts/services/rollouts.ts";
import { hasReleasedResources } from "../../facts/services/tasks.ts";
import { rollbackTarget, versionsOf } from "../../facts/services/versions.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import { blobsOf, shortReference, type StoredImage, totalBytes } from "../../model/services/image.ts";
import { type State, versionKey } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, eventOf } from "../base/command.ts";
import { imageReferencesToKeep, imageUses, retentionMsOf, wasDeployedSincePush } from "./images.ts";

/** Returns the versions that run or can start at any time, as those of stopped services and of jobs can. */
function essentialVersions(state: State): ReadonlySet<ServiceVersion> {
  const tasks = [...state.task.values()].filter((task) => !hasReleasedResources(state, task));
  const runs = [...state.run.values()].filter((run) => run.state === "running");
  const keys = [
    ...versionsKeptForRollback(state),
    ...[...tasks, ...runs].map(({ serviceId, specVersion }) => versionKey(serviceId, specVersion)),
    ...[...state.service.values()].flatMap((service) =>
      [service.version, ...rollbackChoices(state, service)].map((version = 0) => versionKey(service.id, version)),
    ),
  ];
  return new Set(keys.flatMap((key) => state.serviceVersion.get(key) ?? []));
}

/** Returns the versions that a user's rollback, an aborted update and a failed update would return to. */
function rollbackChoices(state: State, service: Service): readonly (number | undefined)[] {
  const rollout = state.rollout.get(service.id);
  const versionOf = (version: number): ServiceVersion | undefined =>
    state.serviceVersion.get(versionKey(service.id, version));
  const mayFail = rollout !== undefined && versionOf(rollout.toVersion)?.stable !== true;
  return [
    rollbackTarget(state, service)?.version,
    versionsOf(state, service.id).findLast((version) => isGoodVersion(service, version))?.version,
    ...(mayFail ? [rollout.fromVersion, lastGoodVersion(service, versionOf, rollout)?.version] : []),
    // The image's name still refers to this one. Without it, the next deployment would ask a registry.
    findRolledBackVersion(state, service)?.version,
  ];
}

/**
 * Returns the images that a node keeps even when its space is short. That includes stored images whose layers the
 * coordinator lacks, as after a restore.
 */
export function imagesToKeep(state: State, hasLayers: (image: StoredImage) => boolean): readonly string[] {
  const dispensable = new Set([...state.serviceVersion.values()].flatMap(({ droppedImages = [] }) => droppedImages));
  for (const image of state.image.values())
    if (hasLayers(image)) dispensable.add(image.reference);
    else dispensable.delete(image.reference);
  const essential = [...essentialVersions(state)].map(({ spec: { template }, imageDigest }) =>
    imageDigest === undefined ? template.container.image : `${template.container.image}@${imageDigest}`,
  );
  return [...imageReferencesToKeep(state).difference(dispensable).union(new Set(essential))];
}

/** Returns the stored images that a push may displace: first those that no version uses, and then the oldest. */
export function spareImages(state: State, nowMs: number): readonly StoredImage[] {
  const essential = essentialVersions(state);
  const usesByReference = Map.groupBy(imageUses(state), ({ reference }) => reference);
  const held = imagesHeldByRejections(state);
  const isSpare = (image: StoredImage): boolean => {
    const uses = usesByReference.get(image.reference) ?? [];
    if (held.has(image.reference) || uses.some(({ version }) => essential.has(version))) return false;
    return wasDeployedSincePush(image, uses) || nowMs - image.pushedAtMs >= retentionMsOf(image);
  };
  const rankOf = ({ reference }: StoredImage): number => Number(usesByReference.has(reference));
  return [...state.image.values()]
    .filter(isSpare)
    .sort((a, b) => rankOf(a) - rankOf(b) || a.pushedAtMs - b.pushedAtMs || (a.id < b.id ? -1 : 1));
}

/** Returns the size of the layers that only these images have. */
export function bytesFreedBy(
  state: State,
  images: readonly StoredImage[],
  isDeletable: (digest: string) => boolean = () => true,
): number {
  const blobs = new Map(images.flatMap(blobsOf).map((blob) => [blob.digest, blob]));
  for (const other of new Set(state.image.values()).difference(new Set(images)))
    for (const { digest } of blobsOf(other)) blobs.delete(digest);
  return totalBytes([...blobs.values()].filter(({ digest }) => isDeletable(digest)));
}

export type SpaceRequest = {
  readonly shortfallBytes: number;
  /** False for a layer that is not on the disk, or that a push under way relies on. */
  readonly isDeletable: (digest: string) => boolean;
  readonly mayRemove: (image: StoredImage) => boolean;
};

/** Removes as few spare images as make room, and none if all of them would not. Returns a message for each. */
export function dropImagesForSpace(request: SpaceRequest): Command<readonly string[]> {
  return (state, { nowMs }) => {
    const images = chooseImages(state, request, nowMs);
    const remaining = [...state.image.values()].filter((image) => !images.includes(image));
    const lost = referencesOf(images).difference(referencesOf(remaining));
    const lostUses = imageUses(state).filter(({ reference }) => lost.has(reference));
    const changeSet = new ChangeSet();
    for (const [version, uses] of Map.groupBy(lostUses, (use) => use.version)) {
      const droppedImages = [...referencesOf(uses).union(new Set(version.droppedImages))];
      changeSet.addChange({ op: "put", kind: "serviceVersion", record: { ...version, droppedImages } });
    }
    const messages = images.map(({ id, name, reference, stack }) => {
      const versions = lostUses
        .filter((use) => use.reference === reference && (stack === undefined || use.spec.stack === stack))
        .map(({ spec, version }) => `version ${version.version} of ${spec.name}`);
      const effect = versions.length === 0 ? "" : `; ${versions.join(", ")} cannot return`;
      const message = `image ${shortReference(reference)} removed for lack of disk space${effect}`;
      changeSet.addChange({ op: "delete", kind: "image", id });
      changeSet.addEvent(eventOf("image.removed", { id, name }, message));
      return message;
    });
    return changeSet.finish(messages);
  };
}

function chooseImages(state: State, request: SpaceRequest, nowMs: number): readonly StoredImage[] {
  const isEnough = (images: readonly StoredImage[]): boolean =>
    bytesFreedBy(state, images, request.isDeletable) >= request.shortfallBytes;
  const spare = spareImages(state, nowMs).filter(request.mayRemove);
  if (!isEnough(spare)) return [];
  let chosen = spare.slice(0, spare.findIndex((_, index) => isEnough(spare.slice(0, index + 1))) + 1);
  // An old image stays if its removal adds too little, as when it shares its layers with one that stays.
  for (const image of chosen.toReversed()) {
    const others = chosen.filter((other) => other !== image);
    if (isEnough(others)) chosen = others;
  }
  return chosen;
}

function referencesOf(items: readonly { readonly reference: string }[]): ReadonlySet<string> {
  return new Set(items.map(({ reference }) => reference));
}

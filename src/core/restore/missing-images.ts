// Finds the images that were pushed after the backup was made. In the backup, such an image's name still refers to an
// older image. This module untags the older image, so that the next deployment does not bring old code back. The
// evidence comes from the nodes' reports. Nodes record for which stack each image was pushed, so a push for one stack
// leaves the others alone. Pure.

import { imageReferencesToKeep } from "../commands/images/images.ts";
import { isEdgeNode } from "../facts/nodes/sites.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { MissingImage } from "../model/cluster/restore.ts";
import type { Change } from "../model/records.ts";
import {
  isClusterImage,
  referenceHasName,
  normalizeImageName,
  shortReference,
  splitDigest,
} from "../model/services/image.ts";
import type { ImagePush, StoredImage } from "../model/services/image.ts";
import type { State } from "../model/world.ts";
import { type NodeReports, tasksOfUnknownVersions } from "./reports.ts";

/** `outdated` are the tagged images of the backup whose names a later push has taken. */
type Finding = { readonly missing: readonly MissingImage[]; readonly outdated: readonly StoredImage[] };

export function findMissingImages(
  backup: State,
  reports: NodeReports,
): { readonly missing: readonly MissingImage[]; readonly changes: readonly Change[] } {
  const taggedImages = [...backup.image.values()].filter(({ isTagged }) => isTagged);
  const tasks = tasksOfUnknownVersions(backup, reports);
  const findings = referencesPushedSinceBackup(backup, reports, tasks).flatMap((reference) => {
    const pushes = reportedPushes(backup, reports, reference);
    if (pushes.length === 0) return findingWithoutPush(taggedImages, reference, tasks);
    return pushes.filter((push) => !isInBackup(backup, push)).map((push) => findingOfPush(taggedImages, push));
  });
  const outdatedImages = new Set([
    ...taggedImages.filter((image) => tasks.some((task) => wasReplacedByRegistryImage(backup, image, task))),
    ...findings.flatMap(({ outdated }) => outdated),
  ]);
  const changes = [...outdatedImages].map((image): Change => ({
    op: "put",
    kind: "image",
    record: { ...image, isTagged: false },
  }));
  return { missing: findings.flatMap(({ missing }) => missing), changes };
}

/** A push lets its stack run the image. An edge node may be stolen, so it counts only if no other node knows the image. */
function reportedPushes(backup: State, reports: NodeReports, reference: string): readonly ImagePush[] {
  const reportedBy = (isEdge: boolean): readonly ImagePush[] =>
    [...reports]
      .flatMap(([id, { imagePushes = [] }]) => (isEdgeNode(backup.node.get(id)) === isEdge ? imagePushes : []))
      .filter((push) => push.reference === reference && referenceHasName(reference, push.name));
  const ofMainSite = reportedBy(false);
  return ofMainSite.length > 0 ? ofMainSite : reportedBy(true);
}

function isInBackup(backup: State, { reference, stack, pushedAtMs }: ImagePush): boolean {
  return backup.image
    .values()
    .some((image) => image.reference === reference && image.stack === stack && image.pushedAtMs >= pushedAtMs);
}

/** As in `addImage`, a push without a stack takes the name in all stacks. */
function findingOfPush(taggedImages: readonly StoredImage[], push: ImagePush): Finding {
  return {
    missing: [missingImage(push.reference, push)],
    outdated: taggedImages.filter(({ name, stack }) => name === push.name && (push.stack ?? stack) === stack),
  };
}

/** Older agents record no pushes. The image may then have replaced any image of its name that its tasks could use. */
function findingWithoutPush(
  taggedImages: readonly StoredImage[],
  reference: string,
  tasks: readonly TaskAssignment[],
): Finding {
  const users = tasks.filter(({ container }) => container.image === reference);
  const outdated = taggedImages.filter(
    (image) =>
      referenceHasName(reference, image.name) &&
      (users.length === 0 || users.some((task) => isImageAvailableTo(image, task))),
  );
  const names = outdated.length > 0 ? outdated : [splitDigest(shortReference(reference))];
  return { missing: names.map((named) => missingImage(reference, named)), outdated };
}

function missingImage(reference: string, { name, stack }: Pick<ImagePush, "name" | "stack">): MissingImage {
  return { kind: "image", name, ...(stack === undefined ? {} : { stack }), reference };
}

/** Returns the images that nodes have but the backup lacks, and the backup's untagged images that were pushed again. */
function referencesPushedSinceBackup(
  backup: State,
  reports: NodeReports,
  tasks: readonly TaskAssignment[],
): readonly string[] {
  const knownReferences = imageReferencesToKeep(backup);
  const unknown = [
    ...tasks.map(({ container }) => container.image),
    ...[...reports.values()].flatMap(({ images = [] }) => images),
  ].filter((image) => isClusterImage(image) && !knownReferences.has(image));
  // Rollbacks can use untagged images too, but they create no new service version, so they are not among `tasks`.
  const pushedAgain = tasks
    .filter((task) => task.container.image !== imageInBackup(backup, task))
    .map(({ container }) => container.image)
    .filter((image) => {
      const records = [...backup.image.values()].filter(({ reference }) => reference === image);
      return records.length > 0 && !records.some(({ isTagged }) => isTagged);
    });
  return [...new Set([...unknown, ...pushedAgain])].sort();
}

/** True if a service has changed from a pushed image to the registry's image of that name, as after `image rm`. */
function wasReplacedByRegistryImage(backup: State, image: StoredImage, task: TaskAssignment): boolean {
  const { image: taskImage } = task.resolvedFrom ?? task.container;
  return (
    isImageAvailableTo(image, task) &&
    normalizeImageName(taskImage) === image.name &&
    referenceHasName(imageInBackup(backup, task) ?? "", image.name)
  );
}

function isImageAvailableTo({ stack }: StoredImage, task: TaskAssignment): boolean {
  return stack === undefined || stack === task.stack;
}

function imageInBackup(backup: State, { serviceId }: TaskAssignment): string | undefined {
  const service = backup.service.get(serviceId);
  return service === undefined ? undefined : currentVersion(backup, service).spec.template.container.image;
}

// Finds the images that were pushed after the backup was made. In the backup, such an image's name still refers to an
// older image. That image is untagged, because the next deployment would otherwise bring the older code back. A node's
// report can thus block a deployment until the next push, but it never decides what other services run. Pure.

import { keptReferences } from "../commands/images.ts";
import { currentVersion } from "../commands/versions.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import { isClusterImage, isReferenceOf, normalizeImageName, shortReference, splitDigest } from "../model/image.ts";
import type { StoredImage } from "../model/image.ts";
import type { Change } from "../model/records.ts";
import type { MissingImage } from "../model/restore.ts";
import type { State } from "../model/world.ts";
import { type NodeReports, tasksOfUnknownVersions } from "./reports.ts";

export function findMissingImages(
  backup: State,
  reports: NodeReports,
): { readonly missing: readonly MissingImage[]; readonly changes: readonly Change[] } {
  const taggedImages = [...backup.image.values()].filter(({ isCurrent }) => isCurrent);
  const tasks = tasksOfUnknownVersions(backup, reports);
  const outdatedImages = new Set(taggedImages.filter((image) => tasks.some((task) => wasRemoved(backup, image, task))));
  const missing: MissingImage[] = [];
  for (const reference of newerReferences(backup, reports, tasks)) {
    const users = tasks.filter(({ container }) => container.image === reference);
    // If no task uses the image, it may belong to any stack.
    const olderImages = taggedImages.filter(
      (image) =>
        isReferenceOf(reference, image.name) && (users.length === 0 || users.some((task) => isVisible(image, task))),
    );
    if (olderImages.length === 0)
      missing.push({ kind: "image", name: splitDigest(shortReference(reference)).name, reference });
    for (const image of olderImages) {
      outdatedImages.add(image);
      const { name, stack } = image;
      missing.push({ kind: "image", name, ...(stack === undefined ? {} : { stack }), reference });
    }
  }
  const changes = [...outdatedImages].map((image): Change => ({
    op: "put",
    kind: "image",
    record: { ...image, isCurrent: false },
  }));
  return { missing, changes };
}

/** Returns the images on the nodes that the backup lacks, and its untagged images that were pushed once more. */
function newerReferences(backup: State, reports: NodeReports, tasks: readonly TaskAssignment[]): readonly string[] {
  const knownReferences = keptReferences(backup);
  const unknown = [
    ...tasks.map(({ container }) => container.image),
    ...[...reports.values()].flatMap(({ images = [] }) => images),
  ].filter((image) => isClusterImage(image) && !knownReferences.has(image));
  // A rollback also returns to an untagged image, but it creates no version.
  const pushedAgain = tasks
    .filter((task) => task.container.image !== imageInBackup(backup, task))
    .map(({ container }) => container.image)
    .filter((image) => {
      const records = [...backup.image.values()].filter(({ reference }) => reference === image);
      return records.length > 0 && !records.some(({ isCurrent }) => isCurrent);
    });
  return [...new Set([...unknown, ...pushedAgain])].sort();
}

/** True if a service has changed from a pushed image to the registry's image of that name, as after `image rm`. */
function wasRemoved(backup: State, image: StoredImage, task: TaskAssignment): boolean {
  const { image: taskImage } = task.resolvedFrom ?? task.container;
  return (
    isVisible(image, task) &&
    normalizeImageName(taskImage) === image.name &&
    isReferenceOf(imageInBackup(backup, task) ?? "", image.name)
  );
}

function isVisible({ stack }: StoredImage, task: TaskAssignment): boolean {
  return stack === undefined || stack === task.stack;
}

function imageInBackup(backup: State, { serviceId }: TaskAssignment): string | undefined {
  const service = backup.service.get(serviceId);
  return service === undefined ? undefined : currentVersion(backup, service).spec.template.container.image;
}

// Finds the images that were pushed after the backup was made. In the backup, such an image's name still refers to an
// older image. This module untags the older image, so that the next deployment does not bring old code back. The
// evidence comes from the nodes' reports. A false report can at worst block a deployment until the next push; it cannot
// make a service run another image. Pure.

import { imageReferencesToKeep } from "../commands/images.ts";
import { currentVersion } from "../commands/versions.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import { isClusterImage, referenceHasName, normalizeImageName, shortReference, splitDigest } from "../model/image.ts";
import type { StoredImage } from "../model/image.ts";
import type { Change } from "../model/records.ts";
import type { MissingImage } from "../model/restore.ts";
import type { State } from "../model/world.ts";
import { type NodeReports, tasksOfUnknownVersions } from "./reports.ts";

export function findMissingImages(
  backup: State,
  reports: NodeReports,
): { readonly missing: readonly MissingImage[]; readonly changes: readonly Change[] } {
  const taggedImages = [...backup.image.values()].filter(({ isTagged }) => isTagged);
  const tasks = tasksOfUnknownVersions(backup, reports);
  const outdatedImages = new Set(
    taggedImages.filter((image) => tasks.some((task) => wasReplacedByRegistryImage(backup, image, task))),
  );
  const missing: MissingImage[] = [];
  for (const reference of referencesPushedSinceBackup(backup, reports, tasks)) {
    const tasksUsingImage = tasks.filter(({ container }) => container.image === reference);
    // If no task uses the image, it may belong to any stack.
    const olderImages = taggedImages.filter(
      (image) =>
        referenceHasName(reference, image.name) &&
        (tasksUsingImage.length === 0 || tasksUsingImage.some((task) => isImageAvailableTo(image, task))),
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
    record: { ...image, isTagged: false },
  }));
  return { missing, changes };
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

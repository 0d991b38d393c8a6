// Stores in a snapshot which deployment and images have written its data, because the history of deployments is shorter
// than that of backups. Like the consistency, it is an exclude pattern that matches no file. Pure.

import type { WrittenBy } from "../model/volumes/volume-backup.ts";

const PREFIX = "/davit-written-by/";
/** These limits keep restic's command line short, and the listing of a repository that somebody else can write. */
const MAX_IMAGES = 16;
const MAX_IMAGE_CHARS = 512;

/** The pattern ends in one name without wildcards, which is never `..`. So no image's name can exclude a file. */
export function writtenByPattern({ deployment, images = [] }: WrittenBy): string {
  const encoded = limited(images).map((image) => encodeURIComponent(image.toWellFormed()).replaceAll("*", "%2A"));
  return `${PREFIX}${deployment ?? ""},${encoded.join(",")}`;
}

export function parseWrittenBy(patterns: readonly string[]): WrittenBy {
  const pattern = patterns.find((candidate) => candidate.startsWith(PREFIX)) ?? "";
  const [deployment = "", ...encoded] = pattern.slice(PREFIX.length).split(",");
  const images = limited(encoded.map(decode).filter((image) => image !== ""));
  return {
    ...(/^\d{1,9}$/.test(deployment) && { deployment: Number(deployment) }),
    ...(images.length > 0 && { images }),
  };
}

function limited(images: readonly string[]): readonly string[] {
  return images.slice(0, MAX_IMAGES).map((image) => image.slice(0, MAX_IMAGE_CHARS));
}

function decode(encoded: string): string {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return "";
  }
}

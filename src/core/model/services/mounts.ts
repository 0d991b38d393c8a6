// Exports the types of container mounts, and defines the constants for their volumes and configs. Pure.

import type { Mount, VolumeMount } from "#contract/services/container.ts";

export type {
  BindMount,
  ConfigFile,
  ConfigMount,
  FolderMount,
  Mount,
  SecretMount,
  TmpfsMount,
  VolumeMount,
} from "#contract/services/container.ts";
export { MAX_CONFIG_BYTES } from "#contract/base/constants.ts";

/** The name prefix of the volumes that an agent creates for the VOLUME instructions in a task's image. */
export const IMAGE_VOLUME_PREFIX = "davit-image-volume.";

/** Anonymous volumes count too, because older versions of the agent did not name the volumes for VOLUME paths. */
export function isImageVolumeName(name: string): boolean {
  return name.startsWith(IMAGE_VOLUME_PREFIX) || /^[0-9a-f]{64}$/.test(name);
}

/** Size limit for all configs of one stack, because they are sent in one request and stored in one commit. */
export const MAX_STACK_CONFIG_BYTES = 8 * 1024 * 1024;

/** The names of the Docker volumes for an image's VOLUME instructions, by their paths in the container. */
export type ImageVolumes = Readonly<Record<string, string>>;

/**
 * How many of these davit notes for a replica, and allows in a confined stack. Real images have a few. With thousands,
 * one task would keep Docker busy, and use up the disk's inodes.
 */
export const MAX_IMAGE_VOLUMES = 64;

export const VOLUME_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/;

/** Of all kinds of data, only this one never has an old and a new task at once, whatever the Compose file says. */
export function isWritableVolume(mount: Mount): mount is VolumeMount & { readonly readOnly: false } {
  return mount.kind === "volume" && !mount.readOnly;
}

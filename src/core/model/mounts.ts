// Exports the types of container mounts, and defines the constants for their volumes and configs. Pure.

export type {
  BindMount,
  ConfigFile,
  ConfigMount,
  FolderMount,
  Mount,
  SecretMount,
  TmpfsMount,
  VolumeMount,
} from "../../contract/container.ts";
export { MAX_CONFIG_BYTES } from "../../contract/constants.ts";

/** Starts the name of each volume that an agent creates for a task because its image has a VOLUME instruction. */
export const IMAGE_VOLUME_PREFIX = "davit-image-volume.";

/** Size limit for all configs of one stack, because they are sent in one request and stored in one commit. */
export const MAX_STACK_CONFIG_BYTES = 8 * 1024 * 1024;

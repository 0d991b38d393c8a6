// Exports the types of container mounts, and the size limits for configs that are deployed with a stack. Pure.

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

/** Size limit for all configs of one stack, because they are sent in one request and stored in one commit. */
export const MAX_STACK_CONFIG_BYTES = 8 * 1024 * 1024;

// Defines secrets, each with a name and a current value. A service stores the id of the value that it was deployed
// with, so a new value changes the service. Pure.

import { MAX_SECRET_BYTES } from "#contract/base/constants.ts";
import type { Id, WallMs } from "../../base/ids.ts";
import type { ContainerSpec, Labels } from "../services/service-spec.ts";

export type SecretId = Id<"secret">;

export type Secret = {
  readonly id: SecretId;
  readonly index: number;
  /** Unique in the cluster. */
  readonly name: string;
  /** The stack that the secret belongs to. Absent if stacks share it. */
  readonly stack?: string;
  /** Set if a command created this secret of a stack. Its value is in no Compose file, so no deployment removes it. */
  readonly isCreatedByCommand?: true;
  readonly labels?: Labels;
  /** The id of the current `SecretValue`. */
  readonly value: string;
  readonly createdAtMs: WallMs;
  readonly updatedAtMs: WallMs;
};

/** An encrypted, immutable value of a secret. */
export type SecretValue = {
  /**
   * A digest that depends on the cluster's key. The same name and value give the same id, but without that key the id
   * cannot be used to check a guessed value.
   */
  readonly id: string;
  /** The base64 form of the value, encrypted. */
  readonly sealed: string;
  /** Whether the value is valid in an environment variable. */
  readonly isText: boolean;
};

/** Returns the end of an error sentence ("is empty") if the value is invalid, otherwise undefined. */
export function secretValueProblem(bytes: Uint8Array): string | undefined {
  if (bytes.length === 0) return "is empty";
  if (bytes.length < MAX_SECRET_BYTES) return undefined;
  return `has ${Math.ceil(bytes.length / 1024)} KB, and a secret must be smaller than ${MAX_SECRET_BYTES / 1024} KB`;
}

/** Whether the value is valid in an environment variable: UTF-8 without NUL bytes. */
export function isValidEnvValue(bytes: Uint8Array): boolean {
  if (bytes.includes(0)) return false;
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}

/** One use of a secret in a container. `value` is the id of a `SecretValue`. */
export type SecretUse = { readonly secret: string; readonly value?: string };

/** Returns the secrets that a container uses as files or environment variables. */
export function secretUses({
  mounts,
  secretEnv = [],
}: Pick<ContainerSpec, "mounts" | "secretEnv">): readonly SecretUse[] {
  return [...mounts.flatMap((mount) => (mount.kind === "secret" ? [mount] : [])), ...secretEnv];
}

/** Returns the ids of the secret values that the containers use. */
export function secretValueIdsOf(
  containers: Iterable<Pick<ContainerSpec, "mounts" | "secretEnv">>,
): ReadonlySet<string> {
  const ids = new Set<string>();
  for (const container of containers)
    for (const { value } of secretUses(container)) if (value !== undefined) ids.add(value);
  return ids;
}

export type SecretSettings = Pick<Secret, "name" | "labels">;

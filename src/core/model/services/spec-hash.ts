// Hashes a service's spec in canonical form, so that key order does not matter. The number of replicas is excluded,
// because scaling creates no new version. Pure.

import { canonicalJson, deepEqual } from "../../base/canonical.ts";
import type { ServiceMode, ServiceSpec } from "./service-spec.ts";

export type SpecHashes = {
  /** Hash of the whole spec except the number of replicas and the fields that `hasSameSpec` compares. */
  readonly hash: string;
  /** Hash of the task template. Tasks are replaced only if this changes. */
  readonly templateHash: string;
};

/** Returns the digest of a text, such as SHA-256 in hex. */
type Hash = (text: string) => string;

/** A deployment asks for a service's hashes about ten times. Specs are immutable, so each is serialised only once. */
const knownHashes = new WeakMap<object, { readonly hash: Hash; readonly digest: string }>();

export function specHashes(spec: ServiceSpec, hash: Hash): SpecHashes {
  const { automatic: _automatic, hasDefaultRestart: _hasDefault, ...hashed } = spec;
  return {
    hash: hashOnce(spec, { ...hashed, mode: withoutReplicas(spec.mode) }, hash),
    templateHash: templateHashOf(spec, hash),
  };
}

/**
 * Old versions of a service lack `automatic`, and the previous release sends no `hasDefaultRestart`. An unchanged
 * Compose file must stay unchanged for them.
 */
export function hasSameSpec(
  stored: { readonly spec: ServiceSpec; readonly hash: string },
  spec: ServiceSpec,
  hash: Hash,
): boolean {
  const isSame = (field: "automatic" | "hasDefaultRestart"): boolean =>
    deepEqual(stored.spec[field] ?? spec[field], spec[field] ?? stored.spec[field]);
  return stored.hash === specHashes(spec, hash).hash && isSame("automatic") && isSame("hasDefaultRestart");
}

export function templateHashOf({ template }: ServiceSpec, hash: Hash): string {
  return hashOnce(template, template, hash);
}

function hashOnce(key: object, value: object, hash: Hash): string {
  const known = knownHashes.get(key);
  if (known?.hash === hash) return known.digest;
  const digest = hash(canonicalJson(value));
  knownHashes.set(key, { hash, digest });
  return digest;
}

function withoutReplicas(mode: ServiceMode): unknown {
  switch (mode.kind) {
    case "replicated":
    case "global":
    case "global-job":
      return { kind: mode.kind };
    case "replicated-job":
      return mode;
  }
}

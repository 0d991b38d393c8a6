// Hashes a service's spec in canonical form, so that key order does not matter. The number of replicas is excluded,
// because scaling creates no new version. Pure.

import { canonicalJson } from "./canonical.ts";
import type { ServiceMode, ServiceSpec } from "./service-spec.ts";

export type SpecHashes = {
  /** Hash of the whole spec except the number of replicas. A different hash means a new version. */
  readonly hash: string;
  /** Hash of the task template. Tasks are replaced only if this changes. */
  readonly templateHash: string;
};

/** `hash` returns the digest of a text, such as SHA-256 in hex. */
export function specHashes(spec: ServiceSpec, hash: (text: string) => string): SpecHashes {
  return {
    hash: hash(canonicalJson({ ...spec, mode: withoutReplicas(spec.mode) })),
    templateHash: hash(canonicalJson(spec.template)),
  };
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

// Classifies the error of an image pull: image not found, access denied, or registry temporarily unavailable. The
// messages are those of Docker 20.10 to 29, with both the classic and the containerd image store.

import type { EngineErrorKind } from "#ports/container-engine.ts";

/**
 * Patterns that classify pull errors. The first match wins. A private registry denies access even if the image does not
 * exist, so a missing image there counts as `registry_denied`.
 */
const ERROR_PATTERNS: readonly { readonly kind: EngineErrorKind; readonly pattern: RegExp }[] = [
  {
    kind: "registry_denied",
    pattern:
      /pull access denied|unauthorized|authentication required|authorization failed|no basic auth|access forbidden|token has expired|\bdenied:|(?<!permission )\bdenied$|access to the resource is denied|40[13] (unauthorized|forbidden)/i,
  },
  { kind: "wrong_platform", pattern: /no matching manifest|no match for platform/i },
  {
    kind: "image_not_found",
    pattern:
      /no such image|manifest( for .*)? (unknown|not found)|not found: manifest|(repository|name|reference) .*not (found|known)|does not exist|: not found$/i,
  },
  {
    kind: "registry_unreachable",
    pattern:
      /dial tcp|lookup .* (no such host|on )|connection (refused|reset)|timeout|tls: |x509: |context deadline exceeded|no route to host|network is unreachable|request canceled|\bEOF\b/i,
  },
  {
    // A rate limit, or a registry under maintenance.
    kind: "registry_unreachable",
    pattern:
      /too ?many ?requests|rate limit|service unavailable|\bunavailable:|status\b.*: (429|5\d\d)\b|HTTP (429|5\d\d) response/i,
  },
];

/**
 * Classifies the error of a pull. The containerd store passes on only the registry's own words, so the engine's status
 * counts first. An error in the middle of a pull has no status.
 */
export function classifyPullError(message: string, status?: number): EngineErrorKind {
  if (status === 401 || status === 403) return "registry_denied";
  if (status === 429) return "registry_unreachable";
  return ERROR_PATTERNS.find(({ pattern }) => pattern.test(message.trim()))?.kind ?? "failed";
}

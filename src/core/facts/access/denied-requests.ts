// Combines refused requests for the audit trail. Refusals with the same caller, action and subject become one entry
// with a count, and each caller has a limited number of entries. This stops a caller from flooding the trail and
// evicting other entries. Pure.

import type { AuditDraft, AuditEntry } from "../../model/records.ts";

export type DeniedRequest = Omit<AuditDraft, "outcome" | "count" | "firstAtMs"> & {
  readonly count: number;
  readonly firstAtMs: number;
  readonly lastAtMs: number;
};

/** Refusals by caller, then by action and subject. */
export type DeniedRequestsByActor = Map<string, Map<string, DeniedRequest>>;

/** The number of subjects that are tracked separately per caller. Further subjects share one entry per action. */
export const MAX_SUBJECTS = 50;
export const OTHER_SUBJECTS = "(others)";

/** Merges a refusal into the matching entry, and returns the updated entry. */
export function addDeniedRequest(deniedRequests: DeniedRequestsByActor, newRefusal: DeniedRequest): DeniedRequest {
  const actorDeniedRequests = deniedRequests.get(newRefusal.actor) ?? new Map<string, DeniedRequest>();
  deniedRequests.set(newRefusal.actor, actorDeniedRequests);
  const isOverLimit = actorDeniedRequests.size >= MAX_SUBJECTS && !actorDeniedRequests.has(keyOf(newRefusal));
  const entry = isOverLimit ? { ...newRefusal, subject: OTHER_SUBJECTS } : newRefusal;
  const existingEntry = actorDeniedRequests.get(keyOf(entry));
  const merged = {
    ...entry,
    count: (existingEntry?.count ?? 0) + entry.count,
    firstAtMs: Math.min(existingEntry?.firstAtMs ?? entry.firstAtMs, entry.firstAtMs),
    lastAtMs: Math.max(existingEntry?.lastAtMs ?? entry.lastAtMs, entry.lastAtMs),
  };
  actorDeniedRequests.set(keyOf(entry), merged);
  return merged;
}

/**
 * Merges new refusals into the stored audit entries. Returns the sequence numbers of the entries to delete, and the
 * entries to append in their place.
 */
export function mergeDeniedRequests(
  storedEntries: readonly AuditEntry[],
  newRefusals: readonly DeniedRequest[],
): { readonly replacedSeqs: readonly number[]; readonly entries: readonly (AuditDraft & { readonly atMs: number })[] } {
  const deniedRequests: DeniedRequestsByActor = new Map();
  const seqByKey = new Map<string, number>();
  for (const { seq, atMs, revision: _revision, outcome: _outcome, count, firstAtMs, ...entry } of storedEntries) {
    // entries from earlier releases have no count and stay unchanged
    if (count === undefined) continue;
    const deniedRequest = { ...entry, count, firstAtMs: firstAtMs ?? atMs, lastAtMs: atMs };
    const actorDeniedRequests = deniedRequests.get(entry.actor) ?? new Map<string, DeniedRequest>();
    deniedRequests.set(entry.actor, actorDeniedRequests.set(keyOf(deniedRequest), deniedRequest));
    seqByKey.set(keyWithActor(deniedRequest), seq);
  }
  const mergedByKey = new Map(
    newRefusals
      .map((deniedRequest) => addDeniedRequest(deniedRequests, deniedRequest))
      .map((merged) => [keyWithActor(merged), merged]),
  );
  return {
    replacedSeqs: [...mergedByKey.keys()].flatMap((key) => seqByKey.get(key) ?? []),
    entries: [...mergedByKey.values()].map(({ lastAtMs: atMs, ...deniedRequest }) => ({
      ...deniedRequest,
      outcome: "refused",
      atMs,
    })),
  };
}

function keyOf({ action, subject }: DeniedRequest): string {
  return JSON.stringify([action, subject]);
}

function keyWithActor(deniedRequest: DeniedRequest): string {
  return JSON.stringify([deniedRequest.actor, keyOf(deniedRequest)]);
}

// Combines refused requests for the audit trail. Refusals with the same caller, action and subject become one entry
// with a count, and each caller has a limited number of entries. So a caller cannot flood the trail and push out other
// entries. Pure.

import type { AuditDraft, AuditEntry } from "./records.ts";

export type Refusal = Omit<AuditDraft, "outcome" | "count" | "firstAtMs"> & {
  readonly count: number;
  readonly firstAtMs: number;
  readonly lastAtMs: number;
};

/** Refusals by caller, then by action and subject. */
export type Refusals = Map<string, Map<string, Refusal>>;

/** The number of subjects that are tracked separately per caller. Further subjects share one entry per action. */
export const MAX_SUBJECTS = 50;
export const OTHER_SUBJECTS = "(others)";

/** Merges a refusal into the matching entry, and returns the updated entry. */
export function addRefusal(known: Refusals, added: Refusal): Refusal {
  const own = known.get(added.actor) ?? new Map<string, Refusal>();
  known.set(added.actor, own);
  const isTooMuch = own.size >= MAX_SUBJECTS && !own.has(keyOf(added));
  const one = isTooMuch ? { ...added, subject: OTHER_SUBJECTS } : added;
  const before = own.get(keyOf(one));
  const sum = {
    ...one,
    count: (before?.count ?? 0) + one.count,
    firstAtMs: Math.min(before?.firstAtMs ?? one.firstAtMs, one.firstAtMs),
    lastAtMs: Math.max(before?.lastAtMs ?? one.lastAtMs, one.lastAtMs),
  };
  own.set(keyOf(one), sum);
  return sum;
}

/**
 * Merges new refusals into the stored audit entries. Returns the sequence numbers of the entries to delete (`gone`),
 * and the entries to append in their place.
 */
export function combineRefusals(
  kept: readonly AuditEntry[],
  added: readonly Refusal[],
): { readonly gone: readonly number[]; readonly entries: readonly (AuditDraft & { readonly atMs: number })[] } {
  const known: Refusals = new Map();
  const places = new Map<string, number>();
  for (const { seq, atMs, revision: _revision, outcome: _outcome, count, firstAtMs, ...entry } of kept) {
    // entries from earlier releases have no count and stay unchanged
    if (count === undefined) continue;
    const refusal = { ...entry, count, firstAtMs: firstAtMs ?? atMs, lastAtMs: atMs };
    const own = known.get(entry.actor) ?? new Map<string, Refusal>();
    known.set(entry.actor, own.set(keyOf(refusal), refusal));
    places.set(placeOf(refusal), seq);
  }
  const sums = new Map(added.map((one) => addRefusal(known, one)).map((sum) => [placeOf(sum), sum]));
  return {
    gone: [...sums.keys()].flatMap((place) => places.get(place) ?? []),
    entries: [...sums.values()].map(({ lastAtMs: atMs, ...one }) => ({ ...one, outcome: "refused", atMs })),
  };
}

function keyOf({ action, subject }: Refusal): string {
  return JSON.stringify([action, subject]);
}

function placeOf(refusal: Refusal): string {
  return JSON.stringify([refusal.actor, keyOf(refusal)]);
}

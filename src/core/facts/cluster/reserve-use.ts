// Decides which commits may use the reserve: the space that the coordinator sets aside in case its disk fills up. A
// commit may use the reserve to revoke a token, remove something, or complete a removal, but not to store new data.
// Pure.

import type { AuditDraft, Change, RecordKind } from "../../model/records.ts";
import type { State } from "../../model/world.ts";

/** Enough to remove a stack with thousands of tasks. */
export const RESERVE_BYTES = 16 * 1024 * 1024;
/**
 * The part of the reserve that only revocations may use, so that tokens can still be revoked after removals have used
 * up the rest.
 */
export const REVOCATION_RESERVE_BYTES = 2 * 1024 * 1024;

/** A request to commit changes. It has `audit` entries only if it comes from a user. */
type Request = { readonly changes: readonly Change[]; readonly audit?: readonly AuditDraft[] };

/**
 * `indifferent`: davit's own commit that is not part of a removal. `forbidden`: a user's request that must not use the
 * reserve, even if it is written together with a removal.
 */
export type ReserveUse = "revocation" | "removal" | "indifferent" | "forbidden";

const REMOVABLE_KINDS: ReadonlySet<RecordKind> = new Set(["service", "volume", "network", "secret", "image"] as const);
const LARGE_KINDS: ReadonlySet<RecordKind> = new Set([
  "serviceVersion",
  "volume",
  "network",
  "secret",
  "secretValue",
  "configFile",
] as const);

export function reserveUseOf(state: State, { changes, audit = [] }: Request): ReserveUse {
  if (audit.length === 0) return changes.some((change) => continuesRemoval(state, change)) ? "removal" : "indifferent";
  if (changes.some(({ op, kind }) => op === "put" && LARGE_KINDS.has(kind))) return "forbidden";
  if (changes.some(revokesToken)) return "revocation";
  return changes.some(removes) ? "removal" : "forbidden";
}

function revokesToken(change: Change): boolean {
  return change.op === "put" && change.kind === "userToken" && change.record.revokedAtMs !== undefined;
}

function removes({ op, kind }: Change): boolean {
  return op === "delete" && REMOVABLE_KINDS.has(kind);
}

/**
 * Whether the change is part of a removal. This includes changes to the tasks and versions of a removed service,
 * because its containers stop only after the planner's steps and the agents' reports have been saved.
 */
function continuesRemoval(state: State, change: Change): boolean {
  if (removes(change) || change.kind === "volumeDeletion") return true;
  const id = change.op === "put" ? change.record.id : change.id;
  const isAboutTask = change.kind === "task" || change.kind === "taskStatus";
  const record = isAboutTask ? state.task.get(id) : change.kind === "serviceVersion" && state.serviceVersion.get(id);
  return record !== undefined && record !== false && !state.service.has(record.serviceId);
}

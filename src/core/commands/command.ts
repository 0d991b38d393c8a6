// A command is a pure function from the committed state to the changes of one request, or an error. The commit queue runs it when its turn
// comes, so it changes exactly the state that it checked. Pure.

import type { NextTick } from "../model/job.ts";
import type { IdSource } from "../model/ids.ts";
import type { AuditDraft, Change, EventDraft, RecordKind } from "../model/records.ts";
import type { State } from "../model/world.ts";

/** What a command can read besides the state. */
export type CommandContext = {
  /** Wall-clock milliseconds since 1970. */
  readonly nowMs: number;
  readonly newId: IdSource;
  /** Lower-case hex of SHA-256 over a text. */
  readonly hash: (text: string) => string;
  /** Lower-case hex of SHA-256 over bytes. */
  readonly hashBytes: (bytes: Uint8Array) => string;
  readonly nextTick: NextTick;
  /** Nodes have a watchdog that stops tasks without a lease even if the agent is dead. Absent: no node has one yet. */
  readonly hasFence?: boolean;
  /** Who sent the request: "socket" for the local socket, otherwise the token's name. */
  readonly actor?: string;
  /** The coordinator has a hook for DNS challenges. */
  readonly provesByDns?: boolean;
};

/** The record must still be at this index when the commit happens (0: must not exist). */
export type RecordGuard = {
  readonly kind: RecordKind;
  readonly id: string;
  readonly index: number;
};

/** What a command commits. Without changes there are no events and no audit entry. */
export type CommandOutcome<Result> = {
  readonly changes: readonly Change[];
  readonly guards: readonly RecordGuard[];
  readonly events: readonly EventDraft[];
  readonly audit: readonly AuditDraft[];
  readonly result: Result;
};

/** Throws DavitError if the request is invalid. It must be pure, because it may run more than once. */
export type Command<Result> = (state: State, context: CommandContext) => CommandOutcome<Result>;

/** Longest message of an audit entry: a deploy of a hundred services must not fill the history with itself. */
const MAX_AUDIT_MESSAGE = 500;
/** Longest subject: no name is longer, but what a caller writes into a URL may be. */
const MAX_AUDIT_SUBJECT = 255;

/** An audit entry with long texts shortened. */
export function auditEntry(entry: AuditDraft): AuditDraft {
  return { ...entry, subject: cut(entry.subject, MAX_AUDIT_SUBJECT), message: cut(entry.message, MAX_AUDIT_MESSAGE) };
}

function cut(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}

/** Adds an audit entry to a command that changes something. Without `subject` it names that of the first event. */
export function withAudit<Result>(
  actor: string,
  action: string,
  command: Command<Result>,
  subject?: string,
): Command<Result> {
  return (state, context) => {
    const outcome = command(state, { ...context, actor });
    if (outcome.changes.length === 0) return outcome;
    const [first] = outcome.events;
    const message = outcome.events.map((event) => event.message).join("; ");
    const entry = auditEntry({ actor, action, subject: subject ?? first?.subject.name ?? "", outcome: "ok", message });
    return { ...outcome, audit: [...outcome.audit, entry] };
  };
}

/** An outcome without changes. */
export function unchanged<Result>(result: Result): CommandOutcome<Result> {
  return { changes: [], guards: [], events: [], audit: [], result };
}

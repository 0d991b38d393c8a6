// Defines commands. A command is a pure function that maps the committed state to the changes for one request, or
// throws. It runs inside the commit queue, so it changes exactly the state that it checked.

import type { StackInputs, VersionSource } from "#contract/services/service-spec.ts";
import type { Danger } from "../../base/errors.ts";
import type { IdSource, NodeId } from "../../base/ids.ts";
import type { SecretSettings, SecretValue } from "../../model/access/secret.ts";
import type { AuditDraft, Change, EventDraft, RecordKind, CurrentListener } from "../../model/records.ts";
import type { NextRunTime } from "../../model/services/job.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import type { FoundData } from "../../model/volumes/known-folder.ts";
import type { State } from "../../model/world.ts";

export { eventOf, standardEvent } from "../../model/events.ts";

/** Services and volumes that a request describes in full, as it has sent them. */
export type SuppliedSpecs = Pick<StackSpec, "services" | "volumes">;

/** The inputs of a command other than the state. */
export type CommandContext = {
  /** Wall-clock milliseconds since 1970. */
  readonly nowMs: number;
  readonly newId: IdSource;
  /** Returns the SHA-256 of a text as lower-case hex. */
  readonly hash: (text: string) => string;
  /** Returns the SHA-256 of bytes as lower-case hex. */
  readonly hashBytes: (bytes: Uint8Array) => string;
  readonly nextRunTime: NextRunTime;
  /** Whether the coordinator has a standby. Set only for requests to the API. */
  readonly hasStandby?: boolean;
  /** The sender of the request: "socket" for the local socket, otherwise the token's name. */
  readonly actor?: string;
  /** Who uses the socket, as their client says. */
  readonly person?: string | undefined;
  /** The Git commit that a deployment comes from. */
  readonly source?: VersionSource | undefined;
  /** The encrypted Compose file of a deployment. */
  readonly composeFile?: SecretValue | undefined;
  /** The images that a deployment has pushed to registries. */
  readonly builds?: StackInputs["builds"];
  /** True if the coordinator has a hook for ACME DNS challenges. */
  readonly hasDnsHook?: boolean;
  /**
   * Provides the image digests of tags. If absent, tags are not resolved, and a new service version keeps the previous
   * version's digest.
   */
  readonly digests?: DigestSource;
  /** Set for the dry run of a deployment. The client uploads no folders for a dry run, so they may be missing. */
  readonly isDryRun?: boolean;
  /** Set for the deployment of a function with assets: the references of the stack's images that lack layers. */
  readonly incompleteImages?: ReadonlySet<string>;
  /** What nodes have just said about their ports. It counts instead of their last reports. */
  readonly listeners?: ReadonlyMap<NodeId, readonly CurrentListener[]>;
  /** What nodes have just said about the volumes and folders that a deployment changes. */
  readonly foundData?: FoundData;
  /** Set if a confined token has sent the request. */
  readonly isConfined?: boolean;
  /** Set if the limits apply to all stacks of the caller's pattern together. */
  readonly limitedPattern?: string;
  /**
   * Set for a confined token. Throws `forbidden` if the stack or one of the sent secrets lacks a grant (an admin's
   * permission). A command calls this function before its other checks, because their errors would reveal details of
   * the objects that the stack refers to.
   */
  readonly authorizeStack?: (spec: StackSpec, secrets: readonly SecretSettings[]) => void;
  /**
   * A command calls this function if its request describes services in full. Any other new version of a service counts
   * as a change of the current one, which a confined token may have written.
   */
  readonly noteSupplied?: (specs: SuppliedSpecs) => void;
};

/**
 * An image tag to resolve to a digest. Unless `refresh` is set, the image that the nodes already have under this tag is
 * preferred to the registry's.
 */
export type DigestLookup = { readonly image: string; readonly refresh: boolean };

/** Gives a command the digests that were looked up before it ran. */
export type DigestSource = {
  /** True if the user asked for the newest image of every tag. */
  readonly pull: boolean;
  /** True if a stack is deployed. `pull_policy: always` then applies to unchanged services too. */
  readonly isDeployment?: boolean;
  /**
   * Returns the tag's digest, or undefined if the tag could not be resolved. `current` is the digest that the service
   * has now. The service keeps that digest if the result is undefined.
   */
  readonly digestOf: (lookup: DigestLookup, current: string | undefined) => string | undefined;
};

/** The record must still have this index (version counter) at commit time. Index 0 means that it must not exist. */
export type RecordPrecondition = {
  readonly kind: RecordKind;
  readonly id: string;
  readonly index: number;
};

/** The data that a command commits, and its result. Without changes there are no events and no audit entry. */
export type CommandOutcome<Result> = {
  readonly changes: readonly Change[];
  readonly preconditions: readonly RecordPrecondition[];
  readonly events: readonly EventDraft[];
  readonly audit: readonly AuditDraft[];
  readonly result: Result;
  /** The API commits the changes only with consent to these. Controllers ignore them. */
  readonly dangers?: readonly Danger[];
  /** Set if the changes are those of a confined token, and have passed its checks. */
  readonly isConfined?: true;
  /** Set in the dry run that only collects image tags, before their digests are looked up. */
  readonly isBeforeDigestLookup?: true;
};

/** Throws DavitError if the request is invalid. It must be pure, because it may run more than once. */
export type Command<Result> = (state: State, context: CommandContext) => CommandOutcome<Result>;

/** A command that needs no context and has no result, such as one with which a controller records its progress. */
export type Update = (state: State) => CommandOutcome<void>;

/** Maximum length of an audit message, so that deploying a hundred services does not flood the audit log. */
const MAX_AUDIT_MESSAGE_CHARS = 500;
/** Maximum length of an audit subject. No valid name is longer, but a name from a URL may be. */
const MAX_AUDIT_SUBJECT_CHARS = 255;

/** Returns the audit entry with long texts truncated. */
export function truncateAuditEntry(entry: AuditDraft): AuditDraft {
  return {
    ...entry,
    subject: truncate(entry.subject, MAX_AUDIT_SUBJECT_CHARS),
    message: truncate(entry.message, MAX_AUDIT_MESSAGE_CHARS),
  };
}

function truncate(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}

/**
 * Wraps a command so that it adds an audit entry when it changes something. `subject` defaults to the subject of the
 * first event.
 */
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
    const entry = truncateAuditEntry({
      actor,
      action,
      subject: subject ?? first?.subject.name ?? "",
      outcome: "ok",
      message,
    });
    return { ...outcome, audit: [...outcome.audit, entry] };
  };
}

/** Adds dangers to a command's outcome. `stateAfter` gives `find` the state after the changes. */
export function withDangers<Result>(
  command: Command<Result>,
  find: (state: State, outcome: CommandOutcome<Result>) => readonly Danger[],
): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    return { ...outcome, dangers: [...(outcome.dangers ?? []), ...find(state, outcome)] };
  };
}

/** Returns an outcome without changes. */
export function unchanged<Result>(result: Result): CommandOutcome<Result> {
  return { changes: [], preconditions: [], events: [], audit: [], result };
}

/** Returns an outcome without preconditions. Changes to records that have an index need a `ChangeSet`. */
export function outcomeOf<Result>(
  result: Result,
  changes: readonly Change[],
  events: readonly EventDraft[] = [],
): CommandOutcome<Result> {
  return { ...unchanged(result), changes, events };
}

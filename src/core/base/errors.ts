// Defines davit's errors. Each has a stable code, a message that says what failed and why, and a hint. The API returns
// them as problem+json, and the CLI prints them as two lines. Codes are part of the public interface: add new ones, but
// never rename one.

import type { ErrorCode, ErrorKind } from "#contract/base/constants.ts";
import type { DangerView } from "#contract/base/problem.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";

export type { ErrorCode, ErrorKind } from "#contract/base/constants.ts";

/**
 * One of several problems in an error. `at` is its position in a file; `where` names the key, preflight check or
 * service.
 */
export type ErrorDetail = {
  readonly at?: { readonly file: string; readonly line: number; readonly column: number };
  readonly where?: string;
  readonly kind?: ErrorKind;
  /** The node's name, if `kind` is `already_node`. */
  readonly node?: string;
  readonly message: string;
  readonly hint?: string;
};

/**
 * Harm that a command would do, and that its words do not name: data is lost or left behind, something that works stops
 * working, or a secret leaves its place. It belongs to a change, never to a state.
 *
 * `message` says what would happen, and `hint` how to avoid it. Consent covers the kind, the subject and the message, so
 * a message has nothing that changes by itself, such as an age. Only the coordinator's dangers have an `id`.
 */
export type Danger = Omit<DangerView, "id"> & { readonly id?: string };

/**
 * An error that a user can act on. `message` has the form "verb object: reason", and the hint says what to do. `kind`
 * identifies a specific case within the broader `code`.
 */
export class DavitError extends Error {
  override readonly name = "DavitError";
  readonly code: ErrorCode;
  readonly kind: ErrorKind | undefined;
  readonly hint: string | undefined;
  readonly details: readonly ErrorDetail[];
  /** Not empty if nothing was changed, because these dangers need consent. */
  readonly dangers: readonly Danger[];

  constructor(
    code: ErrorCode,
    message: string,
    options: {
      readonly kind?: ErrorKind | undefined;
      readonly hint?: string | undefined;
      readonly details?: readonly ErrorDetail[];
      readonly dangers?: readonly Danger[] | undefined;
      readonly cause?: unknown;
    } = {},
  ) {
    super(message, options.cause === undefined ? {} : { cause: options.cause });
    this.code = code;
    this.kind = options.kind;
    this.hint = options.hint;
    this.details = options.details ?? [];
    this.dangers = options.dangers ?? [];
  }
}

export type ConnectionFailure = NonNullable<NodeView["connectionFailure"]>;

/** Thrown when a node cannot be reached, for a known reason (`failure`). Wraps `cause` with a clearer message. */
export class NodeConnectionError extends DavitError {
  readonly failure: ConnectionFailure;

  constructor(message: string, failure: ConnectionFailure, cause: DavitError, hint?: string) {
    super(cause.code, message, { kind: cause.kind, hint, cause });
    this.failure = failure;
  }
}

/** Thrown when the disk is full. No part of the change was written, and the process keeps running. */
export class DiskFullError extends DavitError {
  constructor(message: string, options: { readonly hint?: string; readonly cause?: unknown } = {}) {
    super("storage_failed", message, options);
  }
}

/** Whether the error means that a node's disk has no space for a volume's data. */
export function isNoSpaceError(error: unknown): boolean {
  return kindOf(error) === "no_space" || kindOf(error) === "no_space_for_both";
}

export function kindOf(thrown: unknown): ErrorKind | undefined {
  return thrown instanceof DavitError ? thrown.kind : undefined;
}

/** An error handler that returns undefined for `not_found`, and rethrows all other errors. */
export function ignoreNotFound(thrown: unknown): undefined {
  if (!(thrown instanceof DavitError) || thrown.code !== "not_found") throw thrown;
}

/** Returns the message of any thrown value, for error messages and logs. */
export function reasonOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

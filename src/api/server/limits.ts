// Limits concurrent requests, open streams and buffered request bodies. Usage is counted per caller, so that one caller
// cannot use up the capacity of others.

import { confinementOfScopes, roleOfScopes } from "#auth/roles.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Actor } from "./context.ts";

/**
 * Maximum concurrent requests, counted separately for TCP and the Unix socket. More requests would only wait for each
 * other. Event streams have their own limit.
 */
export const MAX_CONCURRENT_REQUESTS = 256;
/** Maximum concurrent requests of one token. Half of the total stays available for other tokens. */
export const MAX_REQUESTS_PER_TOKEN = 128;
/**
 * Maximum open event streams and exec sessions of one caller, so that a script that never closes them cannot exhaust
 * the coordinator's memory.
 */
export const MAX_STREAMS = 64;
/**
 * Maximum log and exec streams per node, for one token and for all tokens together. Both are below the agent's limit of
 * 64, so forgotten `logs --follow` commands cannot lock out other tokens or the owner of the Unix socket.
 */
const MAX_NODE_STREAMS_PER_TOKEN = 40;
const MAX_NODE_STREAMS_ALL_TOKENS = 56;
/** All viewers together get only as many streams as a single token, so they cannot lock out deployers and admins. */
const MAX_NODE_STREAMS_ALL_VIEWERS = MAX_NODE_STREAMS_PER_TOKEN;
/** The confined viewers of one stack leave streams for its deployers, and for the viewers of other stacks. */
const MAX_NODE_STREAMS_CONFINED_VIEWERS = 30;
/** Maximum bytes of one caller's request bodies in memory at once: four bodies of the maximum size. */
export const MAX_BUFFERED_BODY_BYTES = 64 * 1_048_576;

/** Counts each caller's usage of a resource and enforces a maximum. */
export class PerCallerLimit {
  readonly #usage = new Map<string, number>();
  readonly #max: number;
  readonly #createError: (name: string, max: number) => DavitError;

  /** `createError` builds the error for a caller who would exceed `max`. */
  constructor(max: number, createError: (name: string, max: number) => DavitError) {
    this.#max = max;
    this.#createError = createError;
  }

  /**
   * Acquires `amount` units for a caller and returns an idempotent release function. Throws `too_many` if this would
   * exceed the limit.
   */
  acquire({ id, name }: { readonly id: string; readonly name: string }, amount = 1): () => void {
    const newUsage = (this.#usage.get(id) ?? 0) + amount;
    if (newUsage > this.#max) throw this.#createError(name, this.#max);
    this.#usage.set(id, newUsage);
    let isAcquired = true;
    return () => {
      if (!isAcquired) return;
      isAcquired = false;
      const remaining = (this.#usage.get(id) ?? amount) - amount;
      if (remaining === 0) this.#usage.delete(id);
      else this.#usage.set(id, remaining);
    };
  }
}

/** The confined tokens of one stack or pattern count as one caller, or two of them could lock out all other stacks. */
export function callerOf({ id, name, scopes }: Actor): { readonly id: string; readonly name: string } {
  const pattern = confinementOfScopes(scopes);
  return pattern === undefined ? { id, name: `'${name}'` } : { id: `stack ${pattern}`, name: `the stack ${pattern}` };
}

/** Limits concurrent requests per token and per transport. */
export class RequestLimits {
  readonly #perTransport = new PerCallerLimit(MAX_CONCURRENT_REQUESTS, (transportName, max) =>
    tooManyRequestsError(`${max} requests over ${transportName} are`),
  );
  readonly #perToken = new PerCallerLimit(MAX_REQUESTS_PER_TOKEN, (name, max) =>
    tooManyRequestsError(`${max} requests of ${name} are`),
  );

  /** Counts a request against the limit of its transport. Returns the release function. */
  acquireForTransport(transport: "tcp" | "socket"): () => void {
    return this.#perTransport.acquire({ id: transport, name: transport === "tcp" ? "TCP" : "the socket" });
  }

  /** Counts a request against the limit of its token. Returns the release function. */
  acquireForToken(actor: Actor): () => void {
    return this.#perToken.acquire(callerOf(actor));
  }
}

function tooManyRequestsError(subject: string): DavitError {
  return new DavitError("too_many", `too many requests: ${subject} already in progress`, {
    hint: "try again later",
  });
}

/** Limits the streams, such as logs, commands and listings of backups, that tokens have open on each node. */
export class NodeStreamLimits {
  readonly #perToken = new PerCallerLimit(MAX_NODE_STREAMS_PER_TOKEN, tooManyStreamsError);
  readonly #confinedViewers = new PerCallerLimit(MAX_NODE_STREAMS_CONFINED_VIEWERS, tooManyStreamsError);
  readonly #allViewers = new PerCallerLimit(MAX_NODE_STREAMS_ALL_VIEWERS, tooManyStreamsError);
  readonly #allTokens = new PerCallerLimit(MAX_NODE_STREAMS_ALL_TOKENS, tooManyStreamsError);

  /**
   * Counts a stream against the limits of a node and returns the release function. The socket's owner is not limited.
   * Throws `too_many`.
   */
  acquire(actor: Actor, node: { readonly id: string; readonly name: string }): () => void {
    if (actor.id === "socket") return () => undefined;
    const { id, name } = callerOf(actor);
    const isViewer = roleOfScopes(actor.scopes) === "viewer";
    const releases = [this.#perToken.acquire({ id: `${node.id} ${id}`, name: `${name} on ${node.name}` })];
    try {
      if (isViewer && confinementOfScopes(actor.scopes) !== undefined)
        releases.push(this.#confinedViewers.acquire({ id: `${node.id} ${id}`, name: `${name} on ${node.name}` }));
      if (isViewer) releases.push(this.#allViewers.acquire({ id: node.id, name: `viewers on ${node.name}` }));
      releases.push(this.#allTokens.acquire({ id: node.id, name: `tokens on ${node.name}` }));
    } catch (error) {
      for (const release of releases) release();
      throw error;
    }
    return () => releases.forEach((release) => release());
  }

  /** Counts a stream for as long as `work` runs. */
  async during<Result>(
    actor: Actor,
    node: { readonly id: string; readonly name: string },
    work: () => Promise<Result>,
  ): Promise<Result> {
    const release = this.acquire(actor, node);
    try {
      return await work();
    } finally {
      release();
    }
  }
}

function tooManyStreamsError(callerName: string, max: number): DavitError {
  return new DavitError("too_many", `too many log streams and exec sessions: ${callerName} already has ${max} open`, {
    hint: "close some `logs --follow` or `exec`, or wait until others have closed theirs",
  });
}

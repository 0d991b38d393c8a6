// Limits concurrent requests, open streams and buffered request bodies. Usage is counted per caller, so that one caller
// cannot use up the capacity of others.

import { DavitError } from "../core/model/errors.ts";
import type { Actor } from "./context.ts";

/**
 * Maximum concurrent requests, counted separately for TCP and the Unix socket. More requests would only wait for each
 * other. Event streams have their own limit.
 */
export const MAX_CONCURRENT = 256;
/** Maximum concurrent requests of one token. Half of the total stays available for other tokens. */
export const MAX_OF_TOKEN = 128;
/**
 * Maximum open event streams and exec sessions of one caller, so that a script that never closes them cannot exhaust
 * the coordinator's memory.
 */
export const MAX_STREAMS = 64;
/**
 * An agent allows 64 concurrent log and exec streams. On each node, one token may use 40 of them and all tokens
 * together 56. So forgotten `logs --follow` commands cannot lock out other tokens or the socket's owner.
 */
const MAX_NODE_STREAMS_OF_TOKEN = 40;
const MAX_NODE_STREAMS_OF_TOKENS = 56;
/** Maximum bytes of one caller's request bodies in memory at once: four bodies of the maximum size. */
export const MAX_BODIES_BYTES = 64 * 1_048_576;

/** Counts each caller's usage of a resource and enforces a maximum. */
export class Limit {
  readonly #held = new Map<string, number>();
  readonly #max: number;
  readonly #refuse: (name: string, max: number) => DavitError;

  /** `createError` builds the error for a caller who would exceed `max`. */
  constructor(max: number, refuse: (name: string, max: number) => DavitError) {
    this.#max = max;
    this.#refuse = refuse;
  }

  /**
   * Acquires `amount` units for a caller and returns an idempotent release function. Throws `too_many` if this would
   * exceed the limit.
   */
  take({ id, name }: { readonly id: string; readonly name: string }, amount = 1): () => void {
    const held = (this.#held.get(id) ?? 0) + amount;
    if (held > this.#max) throw this.#refuse(name, this.#max);
    this.#held.set(id, held);
    let isTaken = true;
    return () => {
      if (!isTaken) return;
      isTaken = false;
      const left = (this.#held.get(id) ?? amount) - amount;
      if (left === 0) this.#held.delete(id);
      else this.#held.set(id, left);
    };
  }
}

/** Limits concurrent requests per token and per transport. */
export class RequestLimits {
  readonly #ofAll = new Limit(MAX_CONCURRENT, (way, max) => tooMany(`${max} requests over ${way} are`));
  readonly #ofToken = new Limit(MAX_OF_TOKEN, (name, max) => tooMany(`${max} requests of '${name}' are`));

  /** Counts a request against the limit of its transport. Returns the release function. */
  enter(transport: "tcp" | "socket"): () => void {
    return this.#ofAll.take({ id: transport, name: transport === "tcp" ? "TCP" : "the socket" });
  }

  /** Counts a request against the limit of its token. Returns the release function. */
  enterAs(actor: Actor): () => void {
    return this.#ofToken.take(actor);
  }
}

function tooMany(what: string): DavitError {
  return new DavitError("too_many", `too many requests: ${what} already in progress`, {
    wayOut: "try again later",
  });
}

/** Limits the log and exec streams that tokens have open on each node. */
export class NodeStreamLimits {
  readonly #ofToken = new Limit(MAX_NODE_STREAMS_OF_TOKEN, inUse);
  readonly #ofTokens = new Limit(MAX_NODE_STREAMS_OF_TOKENS, inUse);

  /**
   * Counts a stream against the limits of a node and returns the release function. The socket's owner is not limited.
   * Throws `too_many`.
   */
  take({ id, name }: Actor, node: { readonly id: string; readonly name: string }): () => void {
    if (id === "socket") return () => undefined;
    const places = [this.#ofToken.take({ id: `${node.id} ${id}`, name: `'${name}' on ${node.name}` })];
    try {
      places.push(this.#ofTokens.take({ id: node.id, name: `tokens on ${node.name}` }));
    } catch (error) {
      places[0]?.();
      throw error;
    }
    return () => places.forEach((giveBack) => giveBack());
  }
}

function inUse(whose: string, max: number): DavitError {
  return new DavitError("too_many", `too many logs and commands: ${whose} already has ${max} open`, {
    wayOut: "close some `logs --follow` or `exec`",
  });
}

// Runs the read requests that make nodes work for seconds, such as listing backups or measuring volumes. Each caller
// runs one request of a kind at a time, so a hundred requests at once load a node no more than one does.

import { SerialQueue } from "#core/base/serial-queue.ts";
import type { Actor } from "./context.ts";
import type { OpenStreams } from "./open-streams.ts";

/**
 * The queries of one caller and one kind. `waiting` maps the subject of each query that has not started to the promise
 * of its result.
 */
type QueryQueue = { readonly queue: SerialQueue; readonly waiting: Map<string, Promise<unknown>> };

export class NodeQueries {
  readonly #streams: Pick<OpenStreams, "tokenErrorOf">;
  readonly #queues = new Map<string, QueryQueue>();

  constructor(streams: Pick<OpenStreams, "tokenErrorOf">) {
    this.#streams = streams;
  }

  /**
   * Runs `query` after the caller's earlier queries of this kind. Waiting requests about the same `subject` share one
   * run. A request never joins a run that has started, because that run might miss a change that the caller has made.
   */
  run<Result>(actor: Actor, kind: string, subject: string, query: () => Promise<Result>): Promise<Result> {
    const key = `${actor.id} ${kind}`;
    const entry = this.#queues.get(key) ?? { queue: new SerialQueue(), waiting: new Map<string, Promise<unknown>>() };
    this.#queues.set(key, entry);
    const result =
      (entry.waiting.get(subject) as Promise<Result> | undefined) ??
      entry.queue.run(async () => {
        entry.waiting.delete(subject);
        try {
          const tokenError = this.#streams.tokenErrorOf(actor);
          if (tokenError !== undefined) throw tokenError;
          return await query();
        } finally {
          if (entry.waiting.size === 0) this.#queues.delete(key);
        }
      });
    entry.waiting.set(subject, result);
    return result;
  }
}

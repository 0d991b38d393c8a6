// Defines what the handlers of the Docker API get and return, and the helpers that several of them use.

import type { DavitClient } from "#client/types.ts";
import { DavitError } from "#core/base/errors.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import type { ClusterReader, Timers } from "./cluster-reader.ts";
import { invalidField } from "./shapes.ts";

export type DockerApiOptions = Timers & {
  readonly client: DavitClient;
  /** Returns a few random letters and digits, for a service that is created without a name. */
  readonly randomName: () => string;
};

export type DockerRequest = DockerApiOptions & {
  readonly cluster: ClusterReader;
  /** The name or ID in the path. */
  readonly ref: string;
  readonly query: URLSearchParams;
  readonly headers: Headers;
  /**
   * Whether the client uses API version 1.46 or later, and so knows a service's newer fields, such as `OomScoreAdj`.
   */
  readonly knowsNewFields: boolean;
  readonly readBody: () => Promise<unknown>;
};

/** Handlers by route, such as "GET /services/{ref}". */
export type Handlers = Readonly<Record<string, (request: DockerRequest) => Response | Promise<Response>>>;

export function created(body: object): Response {
  return Response.json(body, { status: 201 });
}

export function empty(status: 200 | 204): Response {
  return new Response(null, { status });
}

/** Reads a boolean query parameter. As in Docker, every value is true except the listed ones. */
export function isSet(query: URLSearchParams, name: string): boolean {
  return !["", "0", "no", "false", "none"].includes((query.get(name) ?? "").toLowerCase());
}

/** Returns the `Version.Index` that the client has read. */
export function versionOf(query: URLSearchParams): number {
  const version = query.get("version") ?? "";
  if (!/^\d{1,15}$/.test(version)) throw invalidField("the parameter version", "must be the object's Version.Index");
  return Number(version);
}

/** Finds an object by name, ID or the start of its ID. The error has Swarm's wording, because scripts match it. */
export function findObject<Item extends { readonly id: string; readonly name: string }>(
  noun: string,
  items: readonly Item[],
  ref: string,
): Item {
  const exact = items.find(({ id }) => id === ref);
  if (exact !== undefined) return exact;
  if (items.some(({ id, name }) => name === ref || id.startsWith(ref))) return findByNameOrId(noun, items, ref);
  throw new DavitError("not_found", `${noun} ${ref.slice(0, 255)} not found`);
}

/** Reads a time that Docker sends as seconds since 1970, with or without a fraction. Zero means none. */
export function timeOf(query: URLSearchParams, name: string): number | undefined {
  const seconds = query.get(name) || "0";
  if (!/^\d{1,11}(\.\d{1,9})?$/.test(seconds)) throw invalidField(`the parameter ${name}`, "must be a Unix time");
  return Math.floor(Number(seconds) * 1_000) || undefined;
}

/** Streams the chunks. The signal aborts when the client closes the connection. */
export function streamed(contentType: string, produce: (signal: AbortSignal) => AsyncIterable<Uint8Array>): Response {
  const abort = new AbortController();
  const chunks = produce(abort.signal)[Symbol.asyncIterator]();
  const body = new ReadableStream<Uint8Array>({
    pull: async (controller) => {
      try {
        const chunk = await chunks.next();
        if (abort.signal.aborted) return;
        if (chunk.done === true) controller.close();
        else controller.enqueue(chunk.value);
      } catch (error) {
        // Bun prints the reason why a stream failed. For an Error, it would add a stack trace.
        controller.error(error instanceof DavitError ? error.message : error);
      }
    },
    cancel: () => {
      abort.abort();
      void chunks.return?.().catch(() => undefined);
    },
  });
  return new Response(body, { headers: { "content-type": contentType } });
}

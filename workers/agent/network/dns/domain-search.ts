// Looks up a short name that is no service in the host's `search` domains. The node's resolver does this, because a
// container with a `search` line would ask for `db.corp.example` before `db`: an outside name could hide a service, and
// each lookup of a service would need the host's name servers.

import type { Clock } from "#ports/clock.ts";
import type { Forwarder } from "./forwarder.ts";
import { hasRecords, isFinalAnswer, queryInDomain, searchResponseFor } from "./respond.ts";

/** As many as older versions of glibc read. */
const MAX_DOMAINS = 6;
/** Programs often look for a service that does not exist. They should not wait for dead name servers each time. */
const WAIT_AFTER_FAILURE_MS = 200;

export class DomainSearch {
  readonly #forwarder: Forwarder;
  readonly #clock: Clock;
  /** The lists of name servers whose last search has failed. The host's list is the empty text. */
  readonly #failing = new Set<string>();

  constructor(forwarder: Forwarder, clock: Clock) {
    this.#forwarder = forwarder;
    this.#clock = clock;
  }

  /** Returns the response, or undefined if no domain has the name. Never rejects. `servers` replaces the host's. */
  async search(
    query: Uint8Array,
    client: string,
    transport: "udp" | "tcp",
    servers: readonly string[] | undefined,
  ): Promise<Uint8Array | undefined> {
    const key = servers?.join() ?? "";
    const domains = (await this.#forwarder.searchDomains()).slice(0, MAX_DOMAINS);
    const pending = domains
      .flatMap((domain) => queryInDomain(query, domain) ?? [])
      .map((longQuery) => this.#forwarder.forward(longQuery, client, transport, servers));
    if (pending.length === 0) return undefined;
    const { promise, resolve } = Promise.withResolvers<Uint8Array | undefined>();
    const timer = this.#failing.has(key)
      ? this.#clock.after(WAIT_AFTER_FAILURE_MS, () => resolve(undefined))
      : undefined;
    void collectUntilFound(pending).then((responses) => {
      if (responses.every(isFinalAnswer)) this.#failing.delete(key);
      else this.#failing.add(key);
      timer?.cancel();
      resolve(searchResponseFor(query, responses, transport));
    });
    return await promise;
  }
}

/** An earlier domain wins, however late it answers. */
async function collectUntilFound(pending: readonly Promise<Uint8Array>[]): Promise<readonly Uint8Array[]> {
  const responses: Uint8Array[] = [];
  for (const next of pending) {
    const response = await next;
    if (hasRecords(response)) return [response];
    responses.push(response);
  }
  return responses;
}

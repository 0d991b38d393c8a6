// Shares a limited number of places, such as pending queries or connections, among the clients of the name server. A
// stack can have many containers, so a limit for each client is not enough: a few of them could take all places. So
// each client also has a few places that the others cannot take.

export type QuotaLimits = {
  /** While this many places are taken, a client gets only its guaranteed ones. */
  readonly shared: number;
  readonly perClient: number;
  readonly guaranteed: number;
};

/** Guaranteed places are limited too, because tasks of other nodes are clients as well. A node has fewer tasks than this. */
const MAX_GUARANTEED_CLIENTS = 256;

export class ClientQuota {
  readonly #limits: QuotaLimits;
  readonly #takenByClient = new Map<string, number>();
  #total = 0;

  constructor(limits: QuotaLimits) {
    this.#limits = limits;
  }

  /** Takes a place, and returns the function that gives it back. Returns undefined if the client can have no more. */
  take(client: string): (() => void) | undefined {
    const { shared, perClient, guaranteed } = this.#limits;
    const taken = this.#takenByClient.get(client) ?? 0;
    const maxTotal = taken < guaranteed ? shared + guaranteed * MAX_GUARANTEED_CLIENTS : shared;
    if (taken >= perClient || this.#total >= maxTotal) return undefined;
    this.#add(client, 1);
    return () => this.#add(client, -1);
  }

  #add(client: string, amount: 1 | -1): void {
    const taken = (this.#takenByClient.get(client) ?? 0) + amount;
    this.#total += amount;
    if (taken === 0) this.#takenByClient.delete(client);
    else this.#takenByClient.set(client, taken);
  }
}

// Keeps a coordinator's SSH connections to its nodes, so that a stream that ends or cannot be opened costs no new login.
// A node has one connection for each purpose, so that transfers do not delay heartbeats. If its host refuses another
// connection, the purposes share one that is open.

import { deepEqual } from "#core/base/canonical.ts";
import type { Connection } from "../connection/connection.ts";
import { RATE_WINDOW_MS } from "../connection/dial-rules.ts";
import { isRefused } from "../connection/tcp.ts";

/** `member` connects two coordinators. A `spare` connection is left over from a join. */
export type Purpose = "control" | "member" | "bulk" | "spare";

export type PoolKey = {
  readonly nodeId: string;
  /** The address and the host key. */
  readonly host: string;
  /** The jump hosts, or the node that relays the connection. */
  readonly route: string;
  readonly purpose: Purpose;
  /** Tells apart several connections with one purpose. */
  readonly slot?: number;
};

export type Hold = {
  readonly release: () => void;
  /** Like the connection's own promise, which would keep every stream that has ever waited for it in memory. */
  readonly closed: Promise<string>;
};

export type PooledConnection = {
  readonly connection: Connection;
  /** True if the connection was open before, and may have broken unnoticed since. */
  readonly isReused: boolean;
  /** Call it when a stream has opened. */
  readonly hold: () => Hold;
  /** Gives the connection to no further caller, and closes it after its last stream. */
  readonly retire: () => void;
};

/**
 * A connection without streams is closed after this time, also while attempts to open one fail. Only a new login gets a
 * corrected configuration of sshd.
 */
const IDLE_MS = RATE_WINDOW_MS + 5_000;

type Entry = {
  readonly key: PoolKey;
  readonly pending: Promise<Connection>;
  readonly holders: Set<(closeReason: string) => void>;
  connection?: Connection;
  isRetired?: true;
  idleTimer?: ReturnType<typeof setTimeout>;
};

export class ConnectionPool {
  readonly #entriesByNode = new Map<string, Set<Entry>>();

  async get(key: PoolKey, connect: () => Promise<Connection>): Promise<PooledConnection> {
    const entry = this.#usableEntries(key).find((each) => deepEqual(each.key, key)) ?? this.#add(key, connect());
    const isReused = entry.connection !== undefined;
    try {
      return this.#handOut(entry, await entry.pending, isReused);
    } catch (error) {
      const other = this.#usableEntries(key).find(({ connection }) => connection !== undefined);
      if (!isRefused(error) || other?.connection === undefined) throw error;
      return this.#handOut(other, other.connection, false);
    }
  }

  keep(key: PoolKey, connection: Connection): void {
    this.#add(key, Promise.resolve(connection));
  }

  /** Closes connections with their streams. `isAbrupt` does not wait for the host. */
  close(nodeId: string, matches: (key: PoolKey) => boolean = () => true, isAbrupt = false): void {
    for (const entry of this.#entriesByNode.get(nodeId) ?? []) if (matches(entry.key)) this.#close(entry, isAbrupt);
  }

  get nodeIds(): readonly string[] {
    return [...this.#entriesByNode.keys()];
  }

  #usableEntries({ nodeId, host }: PoolKey): readonly Entry[] {
    return [...(this.#entriesByNode.get(nodeId) ?? [])].filter(({ key, isRetired }) => key.host === host && !isRetired);
  }

  #add(key: PoolKey, pending: Promise<Connection>): Entry {
    const entry: Entry = { key, pending, holders: new Set() };
    this.#entriesByNode.set(key.nodeId, (this.#entriesByNode.get(key.nodeId) ?? new Set<Entry>()).add(entry));
    void this.#watch(entry);
    return entry;
  }

  async #watch(entry: Entry): Promise<void> {
    try {
      entry.connection = await entry.pending;
      this.#closeIfUnused(entry);
      const reason = await entry.connection.closed;
      for (const notify of entry.holders) notify(reason);
    } catch {
      // The callers of `get` receive the error.
    }
    this.#forget(entry);
  }

  #handOut(entry: Entry, connection: Connection, isReused: boolean): PooledConnection {
    const hold = (): Hold => {
      const { promise: closed, resolve } = Promise.withResolvers<string>();
      entry.holders.add(resolve);
      clearTimeout(entry.idleTimer);
      return {
        closed,
        release: () => {
          if (entry.holders.delete(resolve)) this.#closeIfUnused(entry);
        },
      };
    };
    const retire = (): void => {
      entry.isRetired = true;
      this.#closeIfUnused(entry);
    };
    return { connection, isReused, hold, retire };
  }

  #closeIfUnused(entry: Entry): void {
    if (entry.holders.size > 0) return;
    if (entry.isRetired) this.#close(entry, false);
    else if (entry.key.purpose !== "bulk")
      entry.idleTimer = setTimeout(() => this.#close(entry, false), IDLE_MS).unref();
  }

  #close(entry: Entry, isAbrupt: boolean): void {
    this.#forget(entry);
    entry.pending.then(
      (connection) => (isAbrupt ? connection.client.destroy() : connection.close()),
      () => undefined,
    );
  }

  #forget(entry: Entry): void {
    clearTimeout(entry.idleTimer);
    const entries = this.#entriesByNode.get(entry.key.nodeId);
    if (entries?.delete(entry) === true && entries.size === 0) this.#entriesByNode.delete(entry.key.nodeId);
  }
}

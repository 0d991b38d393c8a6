// Tracks the public keys and the clock of the token issuer (the coordinator). The first keys are installed over SSH
// when the node joins the cluster, and an authenticated handshake can replace them. The keys are stored on disk, so
// that a key rotation survives a restart. The issuer's time is the last authenticated timestamp plus the monotonic time
// since then. A jump of the node's wall clock therefore cannot disconnect the node.

import { SerialQueue } from "#core/base/serial-queue.ts";
import type { Clock } from "#ports/clock.ts";
import type { AgentDisk } from "../os/disk.ts";
import { readState } from "../state/read-state.ts";

const ISSUERS_FILE = "issuers.json";

/** The file's format. `joined` holds the keys that the join installed, and `keys` the current keys. */
type StoredIssuerKeys = { readonly joined: readonly string[]; readonly keys: readonly string[] };

export class IssuerKeys {
  readonly #disk: AgentDisk;
  readonly #joinKeys: readonly string[];
  #keys: readonly string[];
  readonly #queue = new SerialQueue();

  private constructor(disk: AgentDisk, joinKeys: readonly string[], keys: readonly string[]) {
    this.#disk = disk;
    this.#joinKeys = joinKeys;
    this.#keys = keys;
  }

  /** `joinKeys` are the keys that the last join installed. They apply until a handshake replaces them. */
  static async load(disk: AgentDisk, joinKeys: readonly string[]): Promise<IssuerKeys> {
    const stored = (await readState(disk, ISSUERS_FILE)) as StoredIssuerKeys | undefined;
    return new IssuerKeys(
      disk,
      joinKeys,
      stored !== undefined && hasSameKeys(stored.joined, joinKeys) ? stored.keys : joinKeys,
    );
  }

  get all(): readonly string[] {
    return this.#keys;
  }

  /** The IDs (kid) of the trusted keys, so that a coordinator with several keys can choose one. */
  get ids(): readonly string[] {
    return this.#keys.flatMap((text) => {
      const { kid } = JSON.parse(text) as { readonly kid?: unknown };
      return typeof kid === "string" ? [kid] : [];
    });
  }

  /** Replaces the trusted keys. An empty list is ignored. */
  replace(keys: readonly string[]): Promise<void> {
    // Calls are queued, so that the later of two concurrent handshakes wins.
    return this.#queue.run(() => this.#replace(keys));
  }

  async #replace(keys: readonly string[]): Promise<void> {
    if (keys.length === 0 || hasSameKeys(keys, this.#keys)) return;
    const stored: StoredIssuerKeys = { joined: this.#joinKeys, keys };
    await this.#disk.write(ISSUERS_FILE, JSON.stringify(stored));
    this.#keys = keys;
  }
}

function hasSameKeys(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((key) => b.includes(key));
}

export class CoordinatorClock {
  readonly #clock: Clock;
  #lastSync: { readonly issuerMs: number; readonly bootMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Records an authenticated timestamp: from a lease renewal, or the issue time of a token that is bound to a fresh
   * challenge.
   */
  sync(issuerMs: number): void {
    this.#lastSync = { issuerMs, bootMs: this.#clock.bootMs() };
  }

  /** Returns the issuer's time in milliseconds since 1970, or undefined before the first timestamp. */
  nowMs(): number | undefined {
    if (this.#lastSync === undefined) return undefined;
    return this.#lastSync.issuerMs + this.#clock.bootMs() - this.#lastSync.bootMs;
  }
}

// Simulates the network between machines: which paths work, and how long messages take. Links can be cut in one or both
// directions, and listeners are notified of changes.

import type { Scheduler } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";

/** A machine as the network sees it. */
export interface NetworkMachine {
  readonly address: string;
  readonly isUp: boolean;
}

export type LinkQuality = {
  /** The mean one-way delay. */
  readonly delayMs: number;
  /** The fraction of messages that are lost and retransmitted. */
  readonly loss: number;
};

/** Further rules for single hops, in a cluster with sites. */
export interface HopModel {
  isOpen(from: string, to: string): boolean;
  /** Returns undefined unless the hop leads over a slow link. */
  slowLinkOf(from: string, to: string): { readonly delayMs: number; readonly bitsPerSecond: number } | undefined;
  healAll(): void;
}

export const GOOD_LINK: LinkQuality = { delayMs: 1, loss: 0 };
/** TCP's first retransmission timeout. It doubles with each retry. */
const RESEND_MS = 200;
const MAX_RESENDS = 5;

export class Network {
  readonly scheduler: Scheduler;
  readonly #chance: SeededRandom;
  readonly #machines = new Map<string, NetworkMachine>();
  readonly #cuts = new Set<string>();
  /** The extra delay of each congested address. */
  readonly #congested = new Map<string, number>();
  readonly #listeners = new Set<() => void>();
  linkQuality: LinkQuality = GOOD_LINK;
  hops: HopModel | undefined;

  constructor(scheduler: Scheduler, chance: SeededRandom) {
    this.scheduler = scheduler;
    this.#chance = chance;
  }

  get chance(): SeededRandom {
    return this.#chance;
  }

  add(station: NetworkMachine): void {
    this.#machines.set(station.address, station);
  }

  get addresses(): readonly string[] {
    return [...this.#machines.keys()];
  }

  /** Drops all messages from one address to the other. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`);
    this.notifyChange();
  }

  /** Cuts one machine off from all others, in both directions. */
  isolate(address: string): void {
    for (const other of this.#machines.keys()) {
      if (other === address) continue;
      this.#cuts.add(`${address}>${other}`);
      this.#cuts.add(`${other}>${address}`);
    }
    this.notifyChange();
  }

  /** Whether messages may take longer than usual. */
  get isDegraded(): boolean {
    return this.#congested.size > 0 || this.linkQuality !== GOOD_LINK;
  }

  get hasCuts(): boolean {
    return this.#cuts.size > 0;
  }

  congest(address: string, extraMs: number): void {
    this.#congested.set(address, extraMs);
  }

  /** Removes all cuts and congestion of this address. */
  heal(address: string): void {
    for (const cut of this.#cuts) if (cut.split(">").includes(address)) this.#cuts.delete(cut);
    this.#congested.delete(address);
    this.notifyChange();
  }

  healAll(): void {
    this.#cuts.clear();
    this.#congested.clear();
    this.hops?.healAll();
    this.linkQuality = GOOD_LINK;
    this.notifyChange();
  }

  /** Calls the listener whenever a path may have opened or closed. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  notifyChange(): void {
    for (const listener of this.#listeners) listener();
  }

  /** Whether a message can travel along this path of addresses. */
  isOpen(way: readonly string[]): boolean {
    return way.every((address, at) => {
      if (this.#machines.get(address)?.isUp !== true) return false;
      const next = way[at + 1];
      return (
        next === undefined || (!this.#cuts.has(`${address}>${next}`) && this.hops?.isOpen(address, next) !== false)
      );
    });
  }

  /** Returns how long a message takes on a path, assuming that the path is open. */
  delayMs(way: readonly string[]): number {
    let delayMs = 0;
    for (let hop = 1; hop < way.length; hop++) {
      delayMs += this.linkQuality.delayMs * (0.5 + this.#chance.fraction()) + 0.05;
      delayMs += this.hops?.slowLinkOf(way[hop - 1] ?? "", way[hop] ?? "")?.delayMs ?? 0;
      if (this.linkQuality.loss > 0) delayMs += this.#resendsMs();
    }
    if (this.#congested.size > 0) for (const address of way) delayMs += this.#congested.get(address) ?? 0;
    return delayMs;
  }

  /** Returns how long the slow links on a path need to carry this many bytes. */
  transferMs(way: readonly string[], bytes: number): number {
    const links = way.slice(1).flatMap((to, at) => this.hops?.slowLinkOf(way[at] ?? "", to) ?? []);
    return links.reduce((sum, { bitsPerSecond }) => sum + (bytes * 8_000) / bitsPerSecond, 0);
  }

  #resendsMs(): number {
    let waitMs = 0;
    for (let resend = 0; resend < MAX_RESENDS && this.#chance.happens(this.linkQuality.loss); resend++)
      waitMs += RESEND_MS * 2 ** resend;
    return waitMs;
  }
}

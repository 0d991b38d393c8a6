// Generates random numbers from a seed. Each part of a simulation has its own generator, so that an extra draw in one
// part does not affect the others.

import type { Random } from "#ports/random.ts";

export class SeededRandom {
  readonly #seed: string;
  #a: number;
  #b: number;
  #c: number;
  #d: number;

  constructor(seed: string) {
    this.#seed = seed;
    this.#a = Bun.hash.murmur32v3(seed, 1);
    this.#b = Bun.hash.murmur32v3(seed, 2);
    this.#c = Bun.hash.murmur32v3(seed, 3);
    this.#d = 1;
    for (let round = 0; round < 12; round++) this.#nextUint32();
  }

  /** Returns an independent generator, derived from this seed and the name. */
  fork(name: string): SeededRandom {
    return new SeededRandom(`${this.#seed}/${name}`);
  }

  /** 0 ≤ x < 1. */
  fraction(): number {
    return this.#nextUint32() / 4_294_967_296;
  }

  /** Returns an integer with 0 ≤ x < `below`. */
  below(below: number): number {
    return Math.floor(this.fraction() * below);
  }

  /** Returns a number with `from` ≤ x < `to`. */
  between(from: number, to: number): number {
    return from + this.fraction() * (to - from);
  }

  /** Returns true with this probability. */
  happens(probability: number): boolean {
    return this.fraction() < probability;
  }

  /** Returns an exponentially distributed number with this mean. */
  exponential(mean: number): number {
    return -Math.log(1 - this.fraction()) * mean;
  }

  pick<Item>(items: readonly Item[]): Item | undefined {
    return items[this.below(items.length)];
  }

  /** Returns one of the arguments at random. */
  oneOf<Item>(first: Item, ...others: readonly Item[]): Item {
    return others[this.below(others.length + 1) - 1] ?? first;
  }

  /** This generator as the Random interface that the code under test uses. */
  get port(): Random {
    return {
      bytes: (length) => Uint8Array.from({ length }, () => this.#nextUint32() & 255),
      fraction: () => this.fraction(),
    };
  }

  /** The SFC32 generator (Small Fast Counter, by Chris Doty-Humphrey). */
  #nextUint32(): number {
    const sum = (this.#a + this.#b + this.#d) | 0;
    this.#d = (this.#d + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = ((this.#c << 21) | (this.#c >>> 11)) + sum;
    return sum >>> 0;
  }
}

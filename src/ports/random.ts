// Defines the source of randomness, so that the simulator can inject a seeded one.

export interface Random {
  bytes(length: number): Uint8Array;
  /** Returns a number x with 0 ≤ x < 1. */
  fraction(): number;
}

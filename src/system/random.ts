// Implements the Random interface with the system's cryptographic random number generator.

import { randomBytes } from "node:crypto";
import type { Random } from "#ports/random.ts";

export function createSystemRandom(): Random {
  return {
    bytes: (length) => new Uint8Array(randomBytes(length)),
    fraction: () => randomBytes(6).readUIntBE(0, 6) / 2 ** 48,
  };
}

// Implements the Hasher interface with synchronous SHA-256.

import { hash } from "node:crypto";
import type { Hasher } from "#ports/hasher.ts";

export function createHasher(): Hasher {
  return {
    hash: (text) => hash("sha256", text, "hex"),
    hashBytes: (bytes) => hash("sha256", bytes, "hex"),
  };
}

// Defines the interface for content hashes. It is synchronous, so that code in the simulator never waits for a thread
// pool.

export interface Hasher {
  /** Returns the SHA-256 of the text's UTF-8 bytes in lower-case hex. */
  hash(text: string): string;
  /** Returns the SHA-256 of the bytes in lower-case hex. */
  hashBytes(bytes: Uint8Array): string;
}

// Defines and generates ids: 25 base-36 characters, branded by kind so that a task id cannot be passed as a node id.
// Pure: the caller supplies random bytes or a seed, and the same seed and counter give the same id.

declare const brand: unique symbol;

export type Id<Kind extends string> = string & { readonly [brand]: Kind };
export type ClusterId = Id<"cluster">;
export type NodeId = Id<"node">;
export type ServiceId = Id<"service">;
export type TaskId = Id<"task">;
export type NetworkId = Id<"network">;
export type VolumeId = Id<"volume">;
export type TokenId = Id<"token">;

const ALPHABET = "0123456789abcdefghijklmnopqrstuvwxyz";
export const ID_LENGTH = 25;
/** The number of random bytes for one id. 17 bytes hold more than the 129 bits that 25 base-36 digits can represent. */
export const ID_BYTES = 17;

const ID_PATTERN = /^[0-9a-z]{25}$/;

/** Whether a text has the form of an id (25 characters of [a-z0-9]). */
export function isId(text: string): boolean {
  return ID_PATTERN.test(text);
}

/** Casts a string to an id without checking it. Validate external input with `isId` first. */
export function asId<Kind extends string>(text: string): Id<Kind> {
  return text as Id<Kind>;
}

/** Builds an id from at least ID_BYTES random bytes. */
export function idFromBytes<Kind extends string>(bytes: Uint8Array): Id<Kind> {
  if (bytes.length < ID_BYTES) throw new RangeError(`an id needs ${ID_BYTES} random bytes, got ${bytes.length}`);
  let value = 0n;
  for (const byte of bytes.subarray(0, ID_BYTES)) value = (value << 8n) | BigInt(byte);
  let text = "";
  for (let digit = 0; digit < ID_LENGTH; digit++) {
    text = (ALPHABET[Number(value % 36n)] ?? "0") + text;
    value /= 36n;
  }
  return asId<Kind>(text);
}

/** Returns the next id. The planner gets a seeded source, so that its output depends only on its input. */
export type IdSource = <Kind extends string>() => Id<Kind>;

/** Creates an id source that depends only on `seed`. In production the seed contains at least 128 random bits. */
export function idSourceFrom(seed: string): IdSource {
  let counter = 0;
  return <Kind extends string>() => idFromBytes<Kind>(hashToBytes(`${seed}/${counter++}`));
}

/** The characters in which the ids of one batch differ: 51 bits, and more than container names show. */
const OWN_CHARS_IN_BATCH = 10;

/**
 * Like `idSourceFrom`, but all ids have the same end, which also depends on `seed`. Every node is sent the id of every
 * task, and the shared end is sent only once.
 */
export function batchIdSourceFrom(seed: string): IdSource {
  const newId = idSourceFrom(seed);
  const sharedEnd = idFromBytes(hashToBytes(`${seed}/end`)).slice(OWN_CHARS_IN_BATCH);
  const usedStarts = new Set<string>();
  return <Kind extends string>() => {
    let start = newId().slice(0, OWN_CHARS_IN_BATCH);
    while (usedStarts.has(start)) start = newId().slice(0, OWN_CHARS_IN_BATCH);
    usedStarts.add(start);
    return asId<Kind>(start + sharedEnd);
  };
}

/**
 * Hashes a text to `ID_BYTES` bytes. Each group of four bytes (a "lane") is a separate 32-bit FNV-1a hash, finalised as
 * in MurmurHash3. The hash is not cryptographic, because ids are not secret.
 */
function hashToBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(ID_BYTES);
  for (let lane = 0; lane * 4 < ID_BYTES; lane++) {
    let hash = (0x811c9dc5 ^ Math.imul(lane + 1, 0x9e3779b1)) >>> 0;
    for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193) >>> 0;
    hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b) >>> 0;
    hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35) >>> 0;
    hash = (hash ^ (hash >>> 16)) >>> 0;
    for (let index = 0; index < 4 && lane * 4 + index < ID_BYTES; index++)
      bytes[lane * 4 + index] = (hash >>> (8 * index)) & 0xff;
  }
  return bytes;
}

/**
 * Wall-clock milliseconds since 1970, from the coordinator's clock. Use it for display and delays, never for leases.
 */
export type WallMs = number;

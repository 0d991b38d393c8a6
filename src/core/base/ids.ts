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
const START_CHARS = 10;
const START_COUNT = 36 ** START_CHARS;
/**
 * The step from one id of a batch to the next. It has no factor in common with START_COUNT, so no id repeats. It divides
 * START_COUNT in the golden ratio, so the ids already differ in their first characters.
 */
const BATCH_STEP = 2_259_630_184_213_741;

/** Describes an id by the one before it: the step between their first characters as numbers, and its other characters. */
export type IdStep = { readonly step: number; readonly end: string };

/**
 * Like `idSourceFrom`, but only the first id is random. The others follow in equal steps and have the same end. Every
 * node is sent the id of every task, and such a series compresses to a few bytes.
 */
export function batchIdSourceFrom(seed: string): IdSource {
  let last: string = idFromBytes(hashToBytes(seed));
  const next: IdStep = { step: BATCH_STEP, end: last.slice(START_CHARS) };
  return <Kind extends string>() => asId<Kind>((last = idAfterStep(last, next)));
}

/** Returns the step from one id to another. `previous` is empty for the first id of a list. */
export function stepBetweenIds(previous: string, id: string): IdStep {
  return { step: (startOf(id) - startOf(previous) + START_COUNT) % START_COUNT, end: id.slice(START_CHARS) };
}

/** The reverse of `stepBetweenIds`. */
export function idAfterStep(previous: string, { step, end }: IdStep): string {
  return ((startOf(previous) + step) % START_COUNT).toString(36).padStart(START_CHARS, "0") + end;
}

function startOf(id: string): number {
  return id === "" ? 0 : Number.parseInt(id.slice(0, START_CHARS), 36);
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

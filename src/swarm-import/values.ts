// Converts Swarm's values and names to those of a Compose file, and reports the fields that the import does not
// support. Pure.

import { shortNameOf } from "#docker-api/conventions.ts";

/** A part of a Compose file. */
export type Fields = Readonly<Record<string, unknown>>;

/** Records something that works differently in davit, or that the Compose file lacks. */
export type AddDifference = (text: string) => void;

/** Drops the keys that are undefined, or an empty list or map. */
export function withoutEmpty(fields: Fields): Fields {
  const isEmpty = (value: unknown): boolean =>
    value === undefined || value === null || (typeof value === "object" && Object.keys(value).length === 0);
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => !isEmpty(value)));
}

/** Returns undefined for 0, false and "", because Swarm treats those values like a missing field. */
export function ifSet<Value>(value: Value | undefined): Value | undefined {
  return value || undefined;
}

export function formatDuration(nanoseconds: number | undefined): string | undefined {
  if (nanoseconds === undefined) return undefined;
  if (nanoseconds % 1e9 === 0) return `${nanoseconds / 1e9}s`;
  return `${Math.ceil(nanoseconds / 1e6)}ms`;
}

export function formatSize(bytes: number | undefined): string | number | undefined {
  if (bytes === undefined || bytes === 0) return undefined;
  return bytes % 1_048_576 === 0 ? `${bytes / 1_048_576}M` : bytes;
}

/** Reports each of these fields that is set as left out. Callers pass the fields that they do not translate. */
export function reportUnsupported(addDifference: AddDifference, path: string, fields: object): void {
  for (const [name, value] of Object.entries(fields))
    if (isSet(value)) addDifference(`${path}.${name} is left out: the Compose file has no key for it`);
}

function isSet(value: unknown): boolean {
  return typeof value === "object" && value !== null ? Object.values(value).some(isSet) : Boolean(value);
}

/** Gives each name a key that is unique within one section of a Compose file, and that is safe as a file name. */
export class KeyAllocator {
  readonly #keysByName = new Map<string, string>();

  /** `preferred` is used if it is valid and free. */
  keyOf(name: string, preferred: string): string {
    const known = this.#keysByName.get(name);
    if (known !== undefined) return known;
    // Compose ignores keys that start with "x-".
    const valid =
      preferred
        .replaceAll(/[^\w.-]/g, "_")
        .replace(/^[_.-]+/, "")
        .replace(/^x-/, "x_") || "unnamed";
    const taken = new Set([...this.#keysByName.values()].map((key) => key.toLowerCase()));
    let key = valid;
    for (let count = 2; taken.has(key.toLowerCase()); count++) key = `${valid}-${count}`;
    this.#keysByName.set(name, key);
    return key;
  }
}

/** Removes the stack's prefix from the name of an object: `shop_web` becomes `web`. */
export function shortName(name: string, stack: string | undefined): string {
  return shortNameOf(name, stack) ?? name;
}

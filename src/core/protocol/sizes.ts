// The size of values as they are sent to nodes, and the words for a value that is too large. Pure.

const encoder = new TextEncoder();
const MIB = 1024 * 1024;

/** The size of a value as JSON in UTF-8. */
export function jsonBytes(value: object): number {
  return encoder.encode(JSON.stringify(value)).length;
}

/** "8.6 MiB". It rounds up, so that a size above a limit never reads like the limit. */
export function describeSize(bytes: number): string {
  return `${Math.ceil((bytes / MIB) * 10) / 10} MiB`;
}

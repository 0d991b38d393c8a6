// Measures the size of values as they are sent to nodes, and formats sizes for error messages. Pure.

const encoder = new TextEncoder();
const MIB = 1024 * 1024;

/** Returns the size of a value as UTF-8 JSON. */
export function jsonBytes(value: object): number {
  return encoder.encode(JSON.stringify(value)).length;
}

/** Formats a size like "8.6 MiB". Rounds up, so that a size above a limit never looks equal to the limit. */
export function describeSize(bytes: number): string {
  return `${Math.ceil((bytes / MIB) * 10) / 10} MiB`;
}

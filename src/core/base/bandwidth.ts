// Parses and formats bandwidths as tc writes them: "500kbit", "2mbit", "1gbit". Pure.

import { DavitError } from "./errors.ts";

const UNITS = [
  ["gbit", 1_000_000_000],
  ["mbit", 1_000_000],
  ["kbit", 1_000],
] as const;

/** Returns bits per second. Throws `invalid_input`, also for units such as "MB" that could mean bytes. */
export function parseBandwidth(text: string): number {
  const match = /^(\d{1,6}(?:\.\d{1,6})?) ?([kmg]bit)(?:\/s)?$/.exec(text.toLowerCase());
  const factor = UNITS.find(([unit]) => unit === match?.[2])?.[1];
  if (factor === undefined)
    throw new DavitError("invalid_input", `'${text}' is not a bandwidth: write 500kbit or 2mbit, in bits per second`);
  return Math.round(Number(match?.[1]) * factor);
}

export function formatBandwidth(bitsPerSecond: number): string {
  const [unit, factor] = UNITS.find(([, size]) => bitsPerSecond >= size) ?? UNITS[2];
  return `${Number((bitsPerSecond / factor).toFixed(3))}${unit}`;
}

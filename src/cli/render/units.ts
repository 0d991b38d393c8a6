// Formats durations, sizes, IDs and image names for display. Pure.

import { shortReference } from "../../core/model/image.ts";

/** Formats the time since an ISO timestamp, such as "3 s", "5 min", "2 h" or "4 d". */
export function formatAge(timestamp: string, nowMs: number): string {
  return formatDuration(Math.max(0, nowMs - Date.parse(timestamp)));
}

export function formatDuration(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  const seconds = Math.floor(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} d`;
}

export function formatBytes(amount: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let value = amount;
  let unit = 0;
  while (value >= 1_024 && unit < units.length - 1) {
    value /= 1_024;
    unit += 1;
  }
  return `${value >= 10 || unit === 0 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`;
}

/** The short form of an ID for tables. */
export function shortId(id: string): string {
  return id.slice(0, 12);
}

/** Returns an image reference without its digest, which is too long for tables. */
export function shortImage(image: string): string {
  return shortReference(image).replace(/@sha256:[0-9a-f]{64}$/, "");
}

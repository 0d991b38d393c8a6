// Formats durations, IDs and image names for display. Pure.

import { shortReference } from "#core/model/services/image.ts";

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

/** The short form of an ID for tables. */
export function shortId(id: string): string {
  return id.slice(0, 12);
}

/** Returns an image reference without its digest, which is too long for tables. */
export function shortImage(image: string): string {
  return shortReference(image).replace(/@sha256:[0-9a-f]{64}$/, "");
}

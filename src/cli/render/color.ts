// Colours terminal text by its meaning, such as good or bad. Pure.

import { styleText } from "node:util";

export type Tone = "good" | "bad" | "busy" | "quiet";
export type Paint = (tone: Tone, text: string) => string;

const COLORS = { good: "green", bad: "red", busy: "yellow", quiet: "gray" } as const;

/** A `Paint` that returns the text unchanged. */
export function plain(_tone: Tone, text: string): string {
  return text;
}

/** Returns a function that colours text, or leaves it unchanged if `hasColor` is false. */
export function paintFor(hasColor: boolean): Paint {
  return hasColor ? (tone, text) => styleText(COLORS[tone], text, { validateStream: false }) : plain;
}

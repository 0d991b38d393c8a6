// Colours terminal text by its meaning, such as good or bad. Pure.

import { styleText } from "node:util";

export type Tone = "good" | "bad" | "busy" | "quiet";
export type Colorize = (tone: Tone, text: string) => string;

const COLORS = { good: "green", bad: "red", busy: "yellow", quiet: "gray" } as const;

/** A `Colorize` that returns the text unchanged. */
export function noColor(_tone: Tone, text: string): string {
  return text;
}

/** Returns a function that colours text, or leaves it unchanged if `hasColor` is false. */
export function createColorizer(hasColor: boolean): Colorize {
  return hasColor ? (tone, text) => styleText(COLORS[tone], text, { validateStream: false }) : noColor;
}

// Strips escape sequences from text that comes from users, containers and hosts before it reaches a terminal. Such
// sequences could move the cursor, erase lines or change the window title. Pure.

/**
 * Matches davit's own colour codes (color.ts). Because of the capture group, `split` returns them at the odd indexes.
 */
// eslint-disable-next-line no-control-regex -- the escape character is what is looked for
const OWN_COLORS = /(\u001b\[(?:3[1-3]|39|90)m)/;
const CONTROL = /[^\P{Cc}\n\t]/gu;

/** Removes escape sequences and control characters, but keeps line breaks and tabs. */
export function clean(text: string): string {
  return Bun.stripANSI(text).replaceAll(CONTROL, "");
}

/** Like `sanitize`, but keeps davit's own colour codes if `hasColor` is set. */
export function cleanBut(text: string, hasColor: boolean): string {
  if (!hasColor) return clean(text);
  return text
    .split(OWN_COLORS)
    .map((part, at) => (at % 2 === 1 ? part : clean(part)))
    .join("");
}

/** Joins a text into one line, so that it cannot pose as another row or event. */
export function onOneLine(text: string): string {
  return text.replaceAll(/\s*[\r\n]+\s*/g, " ");
}

/** Returns JSON that is safe for a terminal: it also escapes the control characters that JSON allows in strings. */
export function jsonText(value: unknown, indent?: number): string {
  return JSON.stringify(value, undefined, indent).replaceAll(
    /[\u007f-\u009f]/g,
    (character) => `\\u00${character.charCodeAt(0).toString(16)}`,
  );
}

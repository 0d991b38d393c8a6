// Strips escape sequences from text before it reaches a terminal. The text comes from users, containers and hosts. Its
// escape sequences could move the cursor, erase lines or change the window title. Pure.

/**
 * Matches davit's own colour codes (color.ts). Because of the capture group, `split` returns them at the odd indexes.
 */
// eslint-disable-next-line no-control-regex -- the pattern must match the escape character
const COLOR_CODES = /(\u001b\[(?:3[1-3]|39|90)m)/;
/** Matches any code that sets a colour or a style, also with a capture group. */
// eslint-disable-next-line no-control-regex -- the pattern must match the escape character
const STYLE_CODES = /(\u001b\[[\d;:]*m)/;
const CONTROL_CHARACTERS = /[^\P{Cc}\n\t]/gu;

/** Removes escape sequences and control characters, but keeps line breaks and tabs. */
export function sanitize(text: string): string {
  return Bun.stripANSI(text).replaceAll(CONTROL_CHARACTERS, "");
}

/** Like `sanitize`, but keeps davit's own colour codes if `hasColor` is set. */
export function sanitizeKeepingColors(text: string, hasColor: boolean): string {
  return hasColor ? sanitizeExcept(text, COLOR_CODES) : sanitize(text);
}

/** Like `sanitize`, but keeps all colours and styles. For the output of a container. */
export function sanitizeKeepingStyles(text: string): string {
  return sanitizeExcept(text, STYLE_CODES);
}

function sanitizeExcept(text: string, codes: RegExp): string {
  return text
    .split(codes)
    .map((part, index) => (index % 2 === 1 ? part : sanitize(part)))
    .join("");
}

/** Joins a text into one line, so that it cannot pose as another row or event. */
export function toSingleLine(text: string): string {
  return text.replaceAll(/\s*[\r\n]+\s*/g, " ");
}

/** Returns JSON that is safe for a terminal: it also escapes the control characters that JSON allows in strings. */
export function toSafeJson(value: unknown, indent?: number): string {
  return JSON.stringify(value, undefined, indent).replaceAll(
    /[\u007f-\u009f]/g,
    (character) => `\\u00${character.charCodeAt(0).toString(16)}`,
  );
}

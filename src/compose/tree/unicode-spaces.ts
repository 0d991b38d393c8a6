// Detects Unicode spaces that YAML does not treat as whitespace. They look like normal spaces and usually come from
// text copied from web pages or documents. If a line with such a space has a problem, the problem's message mentions
// the space. Pure.

const UNICODE_SPACE = /[\u00a0\u1680\u2000-\u200b\u202f\u205f\u3000\ufeff]/;
const NO_BREAK_SPACE = "\u00a0";

/** Describes the first Unicode space in a line and how to fix it. Returns undefined if there is none. */
export function describeUnicodeSpace(line: string): string | undefined {
  const index = line.search(UNICODE_SPACE);
  const character = line[index];
  if (character === undefined) return undefined;
  const code = `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;
  const name = character === NO_BREAK_SPACE ? `no-break space (${code})` : `special space (${code})`;
  const previousWord = /\S+$/.exec(line.slice(0, index))?.[0];
  const position = previousWord === undefined ? `in column ${index + 1}` : `after '${previousWord}'`;
  return `there is a ${name} ${position}, as in text copied from a web page: write an ordinary space`;
}

/** Returns a message for each line that contains a Unicode space, by line number. */
export function findUnicodeSpaces(text: string): ReadonlyMap<number, string> {
  const messages = new Map<number, string>();
  if (!UNICODE_SPACE.test(text)) return messages;
  for (const [index, line] of text.split("\n").entries()) {
    const message = describeUnicodeSpace(line);
    if (message !== undefined) messages.set(index + 1, message);
  }
  return messages;
}

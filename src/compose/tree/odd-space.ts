// Detects Unicode spaces that YAML does not treat as whitespace. They come from text copied from web pages or documents
// and look like normal spaces, so a problem on such a line mentions them. Pure.

const ODD_SPACE = /[\u00a0\u1680\u2000-\u200b\u202f\u205f\u3000\ufeff]/;
const NO_BREAK = "\u00a0";

/** Describes the first Unicode space in a line and how to fix it. Returns undefined if there is none. */
export function oddSpaceIn(line: string): string | undefined {
  const at = line.search(ODD_SPACE);
  const found = line[at];
  if (found === undefined) return undefined;
  const code = `U+${(found.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;
  const name = found === NO_BREAK ? `no-break space (${code})` : `special space (${code})`;
  const before = /\S+$/.exec(line.slice(0, at))?.[0];
  const place = before === undefined ? `in column ${at + 1}` : `after '${before}'`;
  return `there is a ${name} ${place}, as in text copied from a web page: write an ordinary space`;
}

/** Returns a message for each line that contains a Unicode space, by line number. */
export function oddSpaces(text: string): ReadonlyMap<number, string> {
  const found = new Map<number, string>();
  if (!ODD_SPACE.test(text)) return found;
  for (const [at, line] of text.split("\n").entries()) {
    const message = oddSpaceIn(line);
    if (message !== undefined) found.set(at + 1, message);
  }
  return found;
}

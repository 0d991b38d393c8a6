// Breaks generated text of the manual into lines. Pure.

export const MAX_COLUMNS = 120;

/** Joins words with spaces, and begins a new line with `indent` before a word that would not fit. */
export function wrapWords(words: readonly string[], indent = ""): string {
  const lines: string[] = [];
  for (const word of words) {
    const last = lines.pop();
    if (last === undefined) lines.push(word);
    else if (`${last} ${word}`.length <= MAX_COLUMNS) lines.push(`${last} ${word}`);
    else lines.push(last, indent + word);
  }
  return lines.join("\n");
}

// Breaks text into lines between words. A terminal would break it inside of them. Pure.

/** A short command in backquotes stays whole, and so does a word that is wider than a line. Both can then be copied. */
export function wrapWords(text: string, columns: number, indent: string): readonly string[] {
  const lines: string[] = [];
  for (const word of text.match(/(?:`[^`\n]{1,60}`|\S)+/g) ?? []) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && Bun.stringWidth(longer) <= columns) lines[lines.length - 1] = longer;
    else lines.push(indent + word);
  }
  return lines;
}

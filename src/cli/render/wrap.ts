// Breaks text into lines between words. A terminal would break it inside of them. Pure.

/** A word that is wider than a line stays whole, so that names and addresses can be copied. */
export function wrapWords(text: string, columns: number, indent: string): readonly string[] {
  const lines: string[] = [];
  for (const word of text.trim().split(/\s+/)) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && Bun.stringWidth(longer) <= columns) lines[lines.length - 1] = longer;
    else if (word !== "") lines.push(indent + word);
  }
  return lines;
}

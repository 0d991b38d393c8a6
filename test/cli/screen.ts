// Works out what a terminal shows after the command line has redrawn its lines of progress.

/**
 * Returns the text that a terminal shows after these writes. Supports line breaks, cursor up, and clearing the screen
 * below the cursor.
 */
export function renderScreen(writes: string): string {
  const lines: string[] = [""];
  let row = 0;
  // Replaces the escape character with a visible one, so that the patterns need no control characters.
  for (const part of writes.replaceAll("\u001b[", "␛").split(/(\n|\r␛\d+A| ␛0J\r)/)) {
    const up = /^\r␛(\d+)A$/.exec(part)?.[1];
    if (part === "\n") row += 1;
    else if (up !== undefined) row -= Number(up);
    else if (part === " ␛0J\r") lines.length = row;
    else lines[row] = (lines[row] ?? "") + part.replaceAll("␛", "\u001b[");
    lines[row] ??= "";
  }
  return lines.join("\n");
}

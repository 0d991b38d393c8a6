// Shows lines at the bottom of a terminal and updates them in place. Other output appears above them.

import type { StreamName, Terminal } from "../base/context.ts";
import { sanitizeKeepingColors } from "../base/sanitize.ts";
import { wrapLines } from "../base/wrap.ts";
import { truncate } from "./table.ts";

/** Its `write` is unfiltered, because moving the cursor needs escape sequences. */
type LiveLinesTerminal = Pick<Terminal, "write" | "size">;

export class LiveLines {
  readonly #terminal: LiveLinesTerminal;
  readonly #stream: StreamName;
  #lines: readonly string[] = [];
  #drawnLineCount = 0;

  constructor(terminal: LiveLinesTerminal, stream: StreamName) {
    this.#terminal = terminal;
    this.#stream = stream;
  }

  /** Replaces the live lines. If they do not fit in the terminal, the last line shows how many are omitted. */
  show(lines: readonly string[]): void {
    this.#lines = lines;
    this.#draw("");
  }

  /** Prints a permanent line above the live lines, and optionally replaces the live lines too. */
  print(line: string, lines: readonly string[] = this.#lines): void {
    this.#lines = lines;
    this.#draw(`${wrapLines(line, this.#terminal.size().columns)}\n`);
  }

  /** Removes the live lines. */
  clear(): void {
    this.show([]);
  }

  #draw(permanentText: string): void {
    const { columns, rows } = this.#terminal.size();
    const maxLines = Math.max(1, rows - 1);
    const lines = this.#lines.slice(0, this.#lines.length > maxLines ? maxLines - 1 : maxLines);
    if (lines.length < this.#lines.length) lines.push(`… and ${this.#lines.length - lines.length} more lines`);
    // The echo of Ctrl-C moves the cursor. And tmux copies the screen to its history if it is erased from the top left
    // corner, so a space comes first.
    const eraseSequence = this.#drawnLineCount === 0 ? "" : `\r\u001b[${this.#drawnLineCount}A \u001b[0J\r`;
    this.#drawnLineCount = lines.length;
    const visibleLines = lines.map((line) => `${truncate(sanitizeKeepingColors(line, true), columns - 1)}\n`);
    const text = `${eraseSequence}${sanitizeKeepingColors(permanentText, true)}${visibleLines.join("")}`;
    if (text !== "") this.#terminal.write(this.#stream, Buffer.from(text));
  }
}

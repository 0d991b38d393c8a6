// Shows lines at the bottom of a terminal and updates them in place. Other output appears above them.

import { cleanBut } from "./clean.ts";
import { cut } from "./table.ts";

export type LiveInput = {
  /** Writes to the terminal unfiltered, because moving the cursor needs escape sequences. */
  readonly write: (text: string) => void;
  readonly size: () => { readonly columns: number; readonly rows: number };
};

export class LiveLines {
  readonly #input: LiveInput;
  #lines: readonly string[] = [];
  #drawn = 0;

  constructor(input: LiveInput) {
    this.#input = input;
  }

  /** Replaces the live lines. If they do not fit in the terminal, the last line shows how many are omitted. */
  show(lines: readonly string[]): void {
    this.#lines = lines;
    this.#draw("");
  }

  /** Prints a permanent line above the live lines, and optionally replaces the live lines too. */
  print(line: string, lines: readonly string[] = this.#lines): void {
    this.#lines = lines;
    this.#draw(`${line}\n`);
  }

  /** Removes the live lines. */
  clear(): void {
    this.show([]);
  }

  #draw(above: string): void {
    const { columns, rows } = this.#input.size();
    const room = Math.max(1, rows - 1);
    const lines = this.#lines.slice(0, this.#lines.length > room ? room - 1 : room);
    if (lines.length < this.#lines.length) lines.push(`… and ${this.#lines.length - lines.length} more lines`);
    const up = this.#drawn === 0 ? "" : `\u001b[${this.#drawn}A\u001b[0J`;
    this.#drawn = lines.length;
    const shown = lines.map((line) => `${cut(cleanBut(line, true), columns - 1)}\n`);
    const text = `${up}${cleanBut(above, true)}${shown.join("")}`;
    if (text !== "") this.#input.write(text);
  }
}

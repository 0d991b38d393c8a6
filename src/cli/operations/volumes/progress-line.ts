// Shows how far an operation has come, once it takes long. A terminal gets one line that changes in place, and a pipe
// gets a new line now and then.

import { type CliContext, printInfo } from "../../base/context.ts";
import { LiveLines } from "../../render/live.ts";

const FIRST_LINE_AFTER_MS = 1_000;
const PIPE_INTERVAL_MS = 10_000;

export class ProgressLine {
  readonly #context: CliContext;
  readonly #liveLines: LiveLines;
  #nextAtMs: number;

  constructor(context: CliContext) {
    this.#context = context;
    this.#liveLines = new LiveLines(context.terminal, "stderr");
    this.#nextAtMs = context.nowMs() + (context.isTerminal ? FIRST_LINE_AFTER_MS : PIPE_INTERVAL_MS);
  }

  /** Without a text, it removes the line. */
  show(text: string | undefined): void {
    if (text === undefined) return this.#liveLines.clear();
    if (this.#context.nowMs() < this.#nextAtMs) return;
    if (this.#context.isTerminal) return this.#liveLines.show([text]);
    this.#nextAtMs = this.#context.nowMs() + PIPE_INTERVAL_MS;
    printInfo(this.#context, text);
  }

  /** Prints a line that stays. */
  print(line: string): void {
    this.#liveLines.clear();
    printInfo(this.#context, line);
  }
}

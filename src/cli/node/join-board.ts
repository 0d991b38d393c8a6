// Prints the progress of hosts that join at the same time. On a terminal, the running steps are updated in place below
// the finished ones. Otherwise it prints one line per finished step, and a periodic line for slow steps.

import type { JoinProgress } from "../../contract/nodes.ts";
import { type CliContext, note } from "../context.ts";
import { clean } from "../render/clean.ts";
import { type Paint, paintFor } from "../render/color.ts";
import { LiveLines } from "../render/live.ts";
import { duration } from "../render/units.ts";

/** The duration of shorter steps is not printed. */
const WORTH_TELLING_MS = 100;
/** Without a terminal, the interval between progress lines for a slow step. */
const SILENT_MS = 10_000;

/** `lastPrintedMs` is the step's elapsed time when its last progress line was printed. */
type Running = { readonly line: string; readonly toldMs: number };

export class JoinBoard {
  readonly #context: CliContext;
  readonly #live: LiveLines;
  readonly #paint: Paint;
  /** The running steps, by host and step name. A host can run several at once. */
  readonly #now = new Map<string, Map<string, Running>>();
  /** Lines buffered while a prompt is on the terminal. Undefined if there is no prompt. */
  #held: string[] | undefined;

  constructor(context: CliContext) {
    this.#context = context;
    this.#paint = paintFor(context.hasColor.stderr);
    this.#live = new LiveLines({
      write: (text) => context.terminal.write("stderr", new TextEncoder().encode(text)),
      size: () => context.terminal.size(),
    });
  }

  /**
   * Records and prints the progress of a step. With `skipResultLine`, the step's result is not printed, because it is
   * reported later or elsewhere.
   */
  step(target: string, progress: JoinProgress, isToldLater = false): void {
    const { state, step, message, elapsedMs } = progress;
    const running = this.#now.get(target) ?? new Map<string, Running>();
    this.#now.set(target, running);
    if (state === "started") {
      const line = `${target}  ${step}: ${clean(message)} …`;
      const toldMs = running.get(step)?.toldMs ?? 0;
      const isLate = !this.#context.isTerminal && elapsedMs - toldMs >= SILENT_MS;
      running.set(step, { line, toldMs: isLate ? elapsedMs : toldMs });
      if (isLate) this.note(line);
      return this.#draw();
    }
    running.delete(step);
    if (isToldLater) return this.#draw();
    const time = elapsedMs >= WORTH_TELLING_MS ? ` (${duration(elapsedMs)})` : "";
    const words = `${state === "skipped" ? "nothing to do: " : ""}${clean(message)}${time}`;
    const tone = state === "failed" ? "bad" : state === "skipped" ? "quiet" : "good";
    this.note(`${target}  ${this.#paint(tone, state === "failed" ? `${step} failed` : step)}: ${words}`);
  }

  /** Removes the host's running steps from the display. */
  ended(target: string): void {
    this.#now.delete(target);
    this.#draw();
  }

  /** Clears the live lines. */
  close(): void {
    if (this.#context.isTerminal) this.#live.clear();
  }

  /** Prints a permanent line. */
  note(line: string): void {
    if (this.#held !== undefined) this.#held.push(line);
    else if (this.#context.isTerminal) this.#live.print(line, this.#lines());
    else note(this.#context, line);
  }

  #draw(): void {
    if (this.#context.isTerminal && this.#held === undefined) this.#live.show(this.#lines());
  }

  #lines(): readonly string[] {
    return [...this.#now.values()].flatMap((running) => [...running.values()].map(({ line }) => line));
  }

  /** Pauses output while `ask` prompts the user. Lines from that time are printed afterwards. */
  async hold<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
    this.close();
    const held: string[] = [];
    this.#held = held;
    try {
      return await ask();
    } finally {
      this.#held = undefined;
      for (const line of held) this.note(line);
      this.#draw();
    }
  }
}

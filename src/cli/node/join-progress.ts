// Prints the progress of hosts that join at the same time. On a terminal, the running steps are updated in place below
// the finished ones. Otherwise it prints one line per finished step, and a periodic line for slow steps.

import type { JoinProgress } from "../../contract/nodes.ts";
import { type CliContext, printInfo } from "../context.ts";
import { sanitize } from "../render/sanitize.ts";
import { type Colorize, createColorizer } from "../render/color.ts";
import { LiveLines } from "../render/live.ts";
import { formatDuration } from "../../client/units.ts";

/** A step's duration is printed only if the step took at least this long. */
const MIN_SHOWN_DURATION_MS = 100;
/** Without a terminal, the interval between progress lines for a slow step. */
const PROGRESS_INTERVAL_MS = 10_000;

type RunningStep = { readonly line: string; readonly elapsedAtLastPrintMs: number };

export class JoinProgressPrinter {
  readonly #context: CliContext;
  readonly #liveLines: LiveLines;
  readonly #paint: Colorize;
  /** The running steps, by host and step name. A host can run several at once. */
  readonly #runningSteps = new Map<string, Map<string, RunningStep>>();
  /** Lines buffered while a prompt is on the terminal. Undefined if there is no prompt. */
  #bufferedLines: string[] | undefined;

  constructor(context: CliContext) {
    this.#context = context;
    this.#paint = createColorizer(context.hasColor.stderr);
    this.#liveLines = new LiveLines(context.terminal, "stderr");
  }

  /**
   * Records and prints the progress of a step. With `skipResultLine`, the step's result is not printed, because it is
   * reported later or elsewhere.
   */
  printStep(target: string, progress: JoinProgress, skipResultLine = false): void {
    const { state, step, message, elapsedMs } = progress;
    const hostSteps = this.#runningSteps.get(target) ?? new Map<string, RunningStep>();
    this.#runningSteps.set(target, hostSteps);
    if (state === "started") {
      const line = `${target}  ${step}: ${sanitize(message)} …`;
      const lastPrintedMs = hostSteps.get(step)?.elapsedAtLastPrintMs ?? 0;
      const isProgressLineDue = !this.#context.isTerminal && elapsedMs - lastPrintedMs >= PROGRESS_INTERVAL_MS;
      hostSteps.set(step, { line, elapsedAtLastPrintMs: isProgressLineDue ? elapsedMs : lastPrintedMs });
      if (isProgressLineDue) this.printLine(line);
      return this.#draw();
    }
    hostSteps.delete(step);
    if (skipResultLine) return this.#draw();
    const durationSuffix = elapsedMs >= MIN_SHOWN_DURATION_MS ? ` (${formatDuration(elapsedMs)})` : "";
    const description = `${state === "skipped" ? "nothing to do: " : ""}${sanitize(message)}${durationSuffix}`;
    const tone = state === "failed" ? "bad" : state === "skipped" ? "quiet" : "good";
    this.printLine(`${target}  ${this.#paint(tone, state === "failed" ? `${step} failed` : step)}: ${description}`);
  }

  /** Removes the host's running steps from the display. */
  endHost(target: string): void {
    this.#runningSteps.delete(target);
    this.#draw();
  }

  /** Removes all running steps from the terminal. */
  clearLiveLines(): void {
    if (this.#context.isTerminal) this.#liveLines.clear();
  }

  /** Prints a permanent line. */
  printLine(line: string): void {
    if (this.#bufferedLines !== undefined) this.#bufferedLines.push(line);
    else if (this.#context.isTerminal) this.#liveLines.print(line, this.#runningLines());
    else printInfo(this.#context, line);
  }

  #draw(): void {
    if (this.#context.isTerminal && this.#bufferedLines === undefined) this.#liveLines.show(this.#runningLines());
  }

  #runningLines(): readonly string[] {
    return [...this.#runningSteps.values()].flatMap((hostSteps) => [...hostSteps.values()].map(({ line }) => line));
  }

  /** Pauses output while `prompt` runs. Lines from that time are printed afterwards. */
  async withOutputPaused<Answer>(prompt: () => Promise<Answer>): Promise<Answer> {
    this.clearLiveLines();
    const bufferedLines: string[] = [];
    this.#bufferedLines = bufferedLines;
    try {
      return await prompt();
    } finally {
      this.#bufferedLines = undefined;
      for (const line of bufferedLines) this.printLine(line);
      this.#draw();
    }
  }
}

// Prints the progress of hosts that join at the same time. On a terminal, the running steps are updated in place below
// the finished ones. Otherwise it prints one line per finished step, and a periodic line for slow steps.
// Without `showsAllSteps`, a host has one line on a terminal, and routine results are not printed.

import { formatDuration } from "#client/units.ts";
import type { JoinProgress } from "#contract/nodes/nodes.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { sanitize } from "../../base/sanitize.ts";
import { type Colorize, createColorizer } from "../../render/color.ts";
import { LiveLines } from "../../render/live.ts";
import { type StatusLine, terminalLines } from "../../render/status-lines.ts";

/** A step's duration is printed only if the step took at least this long. */
const MIN_SHOWN_DURATION_MS = 100;
/** Without a terminal, the interval between progress lines for a slow step. */
const PROGRESS_INTERVAL_MS = 10_000;

type RunningStep = { readonly line: string; readonly message: string; readonly elapsedAtLastPrintMs: number };

/** These steps log in, or install davit's own user, files and services. */
const ROUTINE_STEPS: ReadonlySet<string> = new Set([
  "connect",
  "access",
  "upload",
  "agent",
  "files",
  "coordinator",
  "start",
  "answer",
]);

export class JoinProgressPrinter {
  readonly #context: CliContext;
  readonly #liveLines: LiveLines;
  readonly #paint: Colorize;
  /** The running steps, by host and step name. A host can run several at once. */
  readonly #runningSteps = new Map<string, Map<string, RunningStep>>();
  /** Lines buffered while a prompt is on the terminal. Undefined if there is no prompt. */
  #bufferedLines: string[] | undefined;

  readonly #showsAllSteps: boolean;
  /** The last message of each host, which stays on the terminal between its steps. */
  readonly #lastLines = new Map<string, StatusLine>();

  constructor(context: CliContext, showsAllSteps = true) {
    this.#showsAllSteps = showsAllSteps;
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
      this.#lastLines.set(target, { tone: "busy", name: target, status: message, detail: "" });
      const line = `${target}  ${step}: ${sanitize(message)} …`;
      const lastPrintedMs = hostSteps.get(step)?.elapsedAtLastPrintMs ?? 0;
      const isProgressLineDue = !this.#context.isTerminal && elapsedMs - lastPrintedMs >= PROGRESS_INTERVAL_MS;
      hostSteps.set(step, { line, message, elapsedAtLastPrintMs: isProgressLineDue ? elapsedMs : lastPrintedMs });
      if (isProgressLineDue) this.printLine(line);
      return this.#draw();
    }
    hostSteps.delete(step);
    if (skipResultLine) return this.#draw();
    if (!this.#showsAllSteps && state !== "failed") {
      const note = noteOfStep(progress);
      return note === "" ? this.#draw() : this.printLine(`${target}  ${step}: ${sanitize(note)}`);
    }
    const durationSuffix = elapsedMs >= MIN_SHOWN_DURATION_MS ? ` (${formatDuration(elapsedMs)})` : "";
    const description = `${state === "skipped" ? "nothing to do: " : ""}${sanitize(message)}${durationSuffix}`;
    const tone = state === "failed" ? "bad" : state === "skipped" ? "quiet" : "good";
    this.printLine(`${target}  ${this.#paint(tone, state === "failed" ? `${step} failed` : step)}: ${description}`);
  }

  /** Removes the host's running steps from the display. */
  endHost(target: string): void {
    this.#runningSteps.delete(target);
    this.#lastLines.delete(target);
    this.#draw();
  }

  /** Shows that the host has joined, while others still do. */
  markJoined(target: string): void {
    this.#runningSteps.delete(target);
    this.#lastLines.set(target, { tone: "good", name: target, status: "joined", detail: "" });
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
    if (!this.#showsAllSteps) {
      const lines = [...this.#lastLines.values()].map((line) => {
        const [oldest] = this.#runningSteps.get(line.name)?.values() ?? [];
        return { ...line, status: oldest?.message ?? line.status };
      });
      return terminalLines(lines, this.#context.terminal.size(), this.#paint);
    }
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

/**
 * Returns what the user must see of a finished step even without --verbose, or "". Only results that are known to be
 * routine are left out, so a change to a firewall or a jump host shows.
 */
function noteOfStep({ step, state, message, note }: JoinProgress): string {
  return note ?? (state === "skipped" || ROUTINE_STEPS.has(step) ? "" : message);
}

// Shows one line for each service while a command waits. On a terminal the lines are updated in place. In a pipe, a line
// is printed when the service is done, and before that only if it is late or failing.

import type { ProgressView } from "#contract/cluster/system.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { sanitize, toSingleLine } from "../../base/sanitize.ts";
import { createColorizer } from "../../render/color.ts";
import { LiveLines } from "../../render/live.ts";
import { pipedLine, type StatusLine, terminalLines } from "../../render/status-lines.ts";
import { FailedOutput } from "./failed-output.ts";
import { warningOf } from "./service-status.ts";
import { advance, lineOf, type ServiceTimeline, waitsForOneOf, withoutEarlyFailure } from "./service-timeline.ts";

/** A service is late if it has not advanced for this long. A terminal can take a reason back, and a pipe cannot. */
const LATE_AFTER_MS = { terminal: 3_000, pipe: 10_000 } as const;
/** The coordinator sends nothing while nothing changes, so only a timer notices that a service is late. */
const REFRESH_INTERVAL_MS = 1_250;

export class ProgressPrinter {
  readonly failedOutput = new FailedOutput();
  readonly #context: CliContext;
  readonly #liveLines: LiveLines;
  readonly #startedAtMs: number;
  /** For a pipe: the reasons that were printed, and the last line of each service. */
  readonly #printedReasons = new Set<string>();
  readonly #lastPrinted = new Map<string, { readonly result: string | undefined; readonly atMs: number }>();
  #timelines: readonly ServiceTimeline[] = [];
  #cancelRefresh: (() => void) | undefined;

  constructor(context: CliContext) {
    this.#context = context;
    this.#liveLines = new LiveLines(context.terminal, "stderr");
    this.#startedAtMs = context.nowMs();
  }

  show(progress: readonly ProgressView[]): void {
    this.failedOutput.collect(progress);
    this.#advance(progress.map((view) => withoutEarlyFailure(view, progress)));
    this.#refresh();
  }

  /** Prints the final lines, without the reasons that `errorText` gives, then warnings and failed tasks' output. */
  finish(progress: readonly ProgressView[], errorText: string): void {
    this.#cancelRefresh?.();
    this.#advance(progress);
    const finalLineOf = (timeline: ServiceTimeline): StatusLine => {
      const line = lineOf(timeline, !waitsForOneOf(timeline, this.#timelines));
      return errorText.includes(line.detail) ? { ...line, detail: "" } : line;
    };
    if (!this.#context.isTerminal)
      for (const timeline of this.#timelines) this.#printOnce(timeline, finalLineOf(timeline));
    else if (progress.length > 0)
      this.#liveLines.print(this.#layOut(this.#timelines.map(finalLineOf), Infinity).join("\n"), []);
    for (const warning of progress.flatMap((view) => warningOf(view) ?? []))
      printInfo(this.#context, `warning: ${toSingleLine(sanitize(warning))}`);
    for (const text of this.failedOutput.render(progress)) this.printLine(text);
  }

  /** Prints a message that is not progress, such as a broken connection. */
  printLine(line: string): void {
    if (this.#context.isTerminal) this.#liveLines.print(line);
    else printInfo(this.#context, line);
  }

  get #elapsedMs(): number {
    return this.#context.nowMs() - this.#startedAtMs;
  }

  #advance(progress: readonly ProgressView[]): void {
    const before = new Map(this.#timelines.map((timeline) => [timeline.view.serviceId, timeline]));
    this.#timelines = progress.map((view) => advance(before.get(view.serviceId), view, this.#elapsedMs));
  }

  #refresh(): void {
    this.#cancelRefresh?.();
    if (this.#timelines.every(({ view }) => view.done)) return;
    this.#cancelRefresh = this.#context.setTimer(REFRESH_INTERVAL_MS, () => this.#refresh());
    if (this.#context.isTerminal) {
      const lines = this.#timelines.map((timeline) => lineOf(timeline, this.#isLate(timeline)));
      return this.#liveLines.show(this.#layOut(lines, this.#context.terminal.size().rows));
    }
    for (const timeline of this.#timelines)
      if (timeline.view.done || timeline.failure !== undefined || this.#isLate(timeline))
        this.#printOnce(timeline, lineOf(timeline, true));
  }

  #isLate(timeline: ServiceTimeline): boolean {
    const sinceMs = Math.max(timeline.advancedAtMs, this.#lastPrinted.get(timeline.view.serviceId)?.atMs ?? 0);
    const limitMs = LATE_AFTER_MS[this.#context.isTerminal ? "terminal" : "pipe"];
    return this.#elapsedMs - sinceMs >= limitMs && !waitsForOneOf(timeline, this.#timelines);
  }

  #layOut(lines: readonly StatusLine[], rows: number): readonly string[] {
    const { terminal, hasColor } = this.#context;
    return terminalLines(lines, { columns: terminal.size().columns, rows }, createColorizer(hasColor.stderr));
  }

  #printOnce({ view, failure }: ServiceTimeline, line: StatusLine): void {
    const result = view.done ? line.tone : undefined;
    // A download whose numbers have changed is no new reason.
    const reason = `${view.serviceId}/${failure?.reason ?? line.status + line.detail.replaceAll(/ [\d.]+/g, "")}`;
    if (view.done ? this.#lastPrinted.get(view.serviceId)?.result === result : this.#printedReasons.has(reason)) return;
    this.#printedReasons.add(reason);
    this.#lastPrinted.set(view.serviceId, { result, atMs: this.#elapsedMs });
    const names = this.#timelines.map((timeline) => timeline.view.service);
    this.printLine(pipedLine(line, names));
  }
}

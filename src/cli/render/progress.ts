// Shows the progress of services while a command waits. On a terminal the lines are updated in place; otherwise one
// line is printed per change, and a task that fails again in the same way prints nothing.

import type { ProgressView } from "../../contract/system.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { CliContext } from "../context.ts";
import { sanitize } from "./sanitize.ts";
import { type Paint, paintFor, plain, type Tone } from "./color.ts";
import { LiveLines } from "./live.ts";
import { formatTaskState, hasAttemptFailed, toneOf } from "./tasks.ts";

export class ProgressPrinter {
  readonly #context: CliContext;
  readonly #liveLines: LiveLines;
  readonly #paint: Paint;
  readonly #lastLineByKey = new Map<string, string>();
  /** The failures that were printed, as "task ID/reason". */
  readonly #printedFailures = new Set<string>();
  /** The services and versions whose last output was printed. Replicas usually fail with the same output. */
  readonly #printedOutputs = new Set<string>();

  constructor(context: CliContext) {
    this.#context = context;
    this.#paint = paintFor(context.hasColor.stderr);
    this.#liveLines = new LiveLines({
      write: (text) => context.terminal.write("stderr", new TextEncoder().encode(text)),
      size: () => context.terminal.size(),
    });
  }

  show(progress: readonly ProgressView[]): void {
    if (this.#context.isTerminal) {
      this.#liveLines.show(progressLines(progress, this.#context.terminal.size().rows - 1, this.#paint));
      for (const task of progress.flatMap(({ tasks }) => tasks)) this.#printLastOutput(task);
      return;
    }
    for (const service of progress) {
      for (const task of service.tasks) {
        this.#printTask(task);
        this.#printLastOutput(task);
      }
      this.#printIfChanged(service.serviceId, formatServiceSummary(service, plain));
    }
  }

  #printTask(task: TaskView): void {
    const failure = `${task.id}/${task.reason}`;
    // A new attempt keeps the reason of the failed one until it runs.
    const isRetrying = task.attempt > 1 && task.state === "running" && task.healthy === undefined;
    if (task.desired === "running" && task.healthy !== true && (isRetrying || this.#printedFailures.has(failure)))
      return;
    if (hasAttemptFailed(task)) this.#printedFailures.add(failure);
    const node = task.node === undefined ? "" : ` on ${task.node}`;
    this.#printIfChanged(task.id, `${task.name}${node}: v${task.specVersion} ${formatTaskStatus(task, plain)}`);
  }

  #printLastOutput(task: TaskView): void {
    const output = task.lastOutput?.trim() ?? "";
    const key = `${task.serviceId}/${task.specVersion}`;
    if (output === "" || !hasAttemptFailed(task) || this.#printedOutputs.has(key)) return;
    this.#printedOutputs.add(key);
    this.printLine([`last output of ${task.name}:`, ...output.split("\n").map(sanitize)].join("\n  "));
  }

  /** Prints a message that is not progress, such as a broken connection. */
  printLine(line: string): void {
    if (this.#context.isTerminal) this.#liveLines.print(line);
    else this.#context.process.stderr.write(`${line}\n`);
  }

  #printIfChanged(key: string, line: string): void {
    if (this.#lastLineByKey.get(key) === line) return;
    this.#lastLineByKey.set(key, line);
    this.#context.process.stderr.write(`${line}\n`);
  }
}

/**
 * Returns the most detailed view that fits in `maxLines`: all tasks, only tasks that are changing or have a problem, or
 * only services. Pure.
 */
export function progressLines(progress: readonly ProgressView[], maxLines: number, paint: Paint): readonly string[] {
  const allLines = progress.flatMap((service) => [
    formatServiceSummary(service, paint),
    ...service.tasks.map(taskLineFormatter(paint)),
  ]);
  if (allLines.length <= maxLines) return allLines;
  const unsettledLines = progress.flatMap((service) => {
    const tasks = service.tasks.filter((task) => toneOf(task) === "busy" || toneOf(task) === "bad");
    return [formatServiceSummary(service, paint), ...tasks.map(taskLineFormatter(paint))];
  });
  return unsettledLines.length <= maxLines
    ? unsettledLines
    : progress.map((service) => formatServiceSummary(service, paint));
}

function taskLineFormatter(paint: Paint): (task: TaskView) => string {
  return (task) =>
    `  ${task.name.padEnd(24)}  ${nodeOf(task).padEnd(12)}  v${task.specVersion}  ${formatTaskStatus(task, paint)}`;
}

function nodeOf(task: TaskView): string {
  return task.node ?? "-";
}

function formatTaskStatus(task: TaskView, paint: Paint): string {
  const reason = sanitize(task.reason);
  return `${paint(toneOf(task), formatTaskState(task))}${reason === "" ? "" : `: ${reason}`}`;
}

function formatServiceSummary(service: ProgressView, paint: Paint): string {
  const label = STATE_LABELS[service.state] ?? service.state.replaceAll("_", " ");
  const heading = `${service.service}: ${paint(toneOfService(service), label)}`;
  const healthyCount = service.state.startsWith("remov") ? "" : `${service.healthy} of ${service.desired} healthy`;
  const message = sanitize(withoutRepetitions(service));
  if (message.startsWith(label))
    return `${heading}${message.slice(label.length)}${healthyCount === "" ? "" : `; ${healthyCount}`}`;
  return `${heading}${healthyCount === "" ? "" : `, ${healthyCount}`}${message === "" ? "" : `: ${message}`}`;
}

/** Returns the service's message without the parts that the count of healthy tasks or a task's own line shows. */
function withoutRepetitions({ message, tasks, done, healthy, desired }: ProgressView): string {
  if (!done && tasks.some((task) => task.node !== undefined && message === `${task.name}: ${task.reason}`)) return "";
  const counts = ["every task is healthy", `${healthy} of ${desired} tasks are healthy`];
  return message
    .split("; ")
    .filter((part) => !counts.includes(part))
    .join("; ");
}

/** Display names for some service states of the API. */
const STATE_LABELS: Readonly<Partial<Record<ProgressView["state"], string>>> = {
  unplaceable: "waiting for a node",
  watching: "monitoring",
};

function toneOfService(service: ProgressView): Tone {
  if (service.done) return service.ok ? "good" : "bad";
  return "busy";
}

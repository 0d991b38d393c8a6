// Shows the progress of services while a command waits. On a terminal the lines are updated in place. Otherwise one
// line is printed per change. Nothing is printed for a task that fails again in the same way.

import type { ProgressView } from "../../contract/system.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { CliContext } from "../context.ts";
import { sanitize } from "./sanitize.ts";
import { type Colorize, createColorizer, noColor, type Tone } from "./color.ts";
import { LiveLines } from "./live.ts";
import { formatTaskState, hasAttemptFailed, toneOf } from "./tasks.ts";

export class ProgressPrinter {
  readonly #context: CliContext;
  readonly #liveLines: LiveLines;
  readonly #colorize: Colorize;
  readonly #lastLineByKey = new Map<string, string>();
  /** The service states that were already printed, each with its message. */
  readonly #printedStates = new Set<string>();
  /** The failures that were printed, as "task ID/reason". */
  readonly #printedFailures = new Set<string>();
  /**
   * The last output that was printed for each version of a service. It is printed once per version, because replicas
   * usually fail with the same output.
   */
  readonly #printedOutputs = new Map<string, string>();
  #isFirstUpdate = true;

  constructor(context: CliContext) {
    this.#context = context;
    this.#colorize = createColorizer(context.hasColor.stderr);
    this.#liveLines = new LiveLines(context.terminal, "stderr");
  }

  show(progress: readonly ProgressView[]): void {
    if (this.#context.isTerminal) {
      this.#liveLines.show(progressLines(progress, this.#context.terminal.size().rows - 1, this.#colorize));
      for (const task of progress.flatMap(({ tasks }) => tasks)) this.#printLastOutput(task);
      return;
    }
    for (const service of progress) {
      for (const task of service.tasks) {
        this.#printTask(task, service);
        this.#printLastOutput(task);
      }
      this.#printService(service);
    }
    this.#isFirstUpdate = false;
  }

  /**
   * Prints the service's summary line. Until the service is done, the line is not printed again if only the number of
   * healthy tasks has changed. The task lines already show that change.
   */
  #printService(service: ProgressView): void {
    const stateAndMessage = service.done ? "done" : `${service.state}/${deduplicatedMessage(service)}`;
    const key = `${service.serviceId}/${stateAndMessage}`;
    if (!service.done && this.#printedStates.has(key)) return;
    this.#printedStates.add(key);
    this.#printIfChanged(service.serviceId, formatServiceSummary(service, noColor));
  }

  #printTask(task: TaskView, service: ProgressView): void {
    const failure = `${task.id}/${task.reason}`;
    // A restarting task still reports the reason of its last failure, so do not print that failure again.
    const isRetrying = task.attempt > 1 && task.state === "running" && task.healthy === undefined;
    if (task.desired === "running" && task.healthy !== true && (isRetrying || this.#printedFailures.has(failure)))
      return;
    if (hasAttemptFailed(task)) this.#printedFailures.add(failure);
    const status = formatTaskStatus(task, noColor);
    // Print nothing for a task that was already healthy when the command began, or that is about to be assigned to a
    // node.
    const isSkipped = task.reason === "" && (task.node === undefined || (this.#isFirstUpdate && task.healthy === true));
    const hasChanged = this.#lastLineByKey.get(task.id) !== status;
    this.#lastLineByKey.set(task.id, task.node === undefined && isSkipped ? "" : status);
    const node = task.node === undefined ? "" : ` on ${task.node}`;
    if (hasChanged && !isSkipped) this.printLine(`${labelOf(task, service)}${node}: ${status}`);
  }

  #printLastOutput(task: TaskView): void {
    const output = task.lastOutput?.trim() ?? "";
    const key = outputKeyOf(task);
    // The output of another version would read as if the version that is being deployed had failed.
    if (task.isOutdated === true) return;
    if (output === "" || !hasAttemptFailed(task) || this.#printedOutputs.has(key)) return;
    this.#printedOutputs.set(key, output);
    this.printLine([`last output of ${task.name}:`, ...output.split("\n").map(sanitize)].join("\n  "));
  }

  /** Removes the output that the user has seen, so that the command's error does not repeat it. */
  withoutPrintedOutput(progress: readonly ProgressView[]): readonly ProgressView[] {
    const withoutPrinted = (task: TaskView): TaskView => {
      const { lastOutput, lastFailure: _lastFailure, ...rest } = task;
      const printed = this.#printedOutputs.get(outputKeyOf(task));
      return printed !== undefined && (task.isOutdated === true || printed === lastOutput?.trim()) ? rest : task;
    };
    return progress.map((view) => ({
      ...view,
      tasks: view.tasks.map(withoutPrinted),
      ...(view.failedUpdate?.task && {
        failedUpdate: { ...view.failedUpdate, task: withoutPrinted(view.failedUpdate.task) },
      }),
    }));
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

function outputKeyOf({ serviceId, specVersion }: TaskView): string {
  return `${serviceId}/${specVersion}`;
}

/**
 * Returns the most detailed view that fits in `maxLines`: all tasks, only tasks that are changing or have a problem, or
 * only services. Pure.
 */
export function progressLines(
  progress: readonly ProgressView[],
  maxLines: number,
  colorize: Colorize,
): readonly string[] {
  const allLines = progress.flatMap((service) => [
    formatServiceSummary(service, colorize),
    ...service.tasks.map(taskLineFormatter(service, colorize)),
  ]);
  if (allLines.length <= maxLines) return allLines;
  const unsettledLines = progress.flatMap((service) => {
    const tasks = service.tasks.filter((task) => toneOf(task) === "busy" || toneOf(task) === "bad");
    return [formatServiceSummary(service, colorize), ...tasks.map(taskLineFormatter(service, colorize))];
  });
  return unsettledLines.length <= maxLines
    ? unsettledLines
    : progress.map((service) => formatServiceSummary(service, colorize));
}

function taskLineFormatter(service: ProgressView, colorize: Colorize): (task: TaskView) => string {
  return (task) =>
    `  ${labelOf(task, service).padEnd(24)}  ${nodeOf(task).padEnd(12)}  ${formatTaskStatus(task, colorize)}`;
}

/** Returns the task's name. Adds "(old)" if the task is being replaced, because its replacement has the same name. */
function labelOf({ name, specVersion, createdAt }: TaskView, { tasks }: ProgressView): string {
  const isOld = tasks.some(
    (other) => other.createdAt > createdAt && (other.name === name || other.specVersion !== specVersion),
  );
  return isOld ? `${name} (old)` : name;
}

/**
 * Returns the task's state for display. All startup states are shown as "starting". A running task that should stop is
 * shown as "stopping", even if it is healthy.
 */
function formatPhase(task: TaskView): string {
  const state = formatTaskState(task);
  if (task.desired !== "running" && state.startsWith("running")) return "stopping";
  return state.replace(/^(assigned|preparing|ready|running(?! \())/, "starting");
}

function nodeOf(task: TaskView): string {
  return task.node ?? "-";
}

function formatTaskStatus(task: TaskView, colorize: Colorize): string {
  const reason = sanitize(task.reason);
  return `${colorize(toneOf(task), formatPhase(task))}${reason === "" ? "" : `: ${reason}`}`;
}

function formatServiceSummary(service: ProgressView, colorize: Colorize): string {
  // A stopped or completed service has no task that could be healthy, so its line has no healthy count.
  if (service.result === "stopped" || service.result === "completed")
    return `${service.service}: ${colorize(toneOfService(service), sanitize(service.message))}`;
  const label = STATE_LABELS[service.state] ?? service.state.replaceAll("_", " ");
  const heading = `${service.service}: ${colorize(toneOfService(service), label)}`;
  const healthyCount =
    service.state.startsWith("remov") || service.desired === 0
      ? ""
      : `${service.healthy} of ${service.desired} healthy`;
  const message = sanitize(deduplicatedMessage(service));
  if (message.startsWith(label))
    return `${heading}${message.slice(label.length)}${healthyCount === "" ? "" : `; ${healthyCount}`}`;
  return `${heading}${healthyCount === "" ? "" : `, ${healthyCount}`}${message === "" ? "" : `: ${message}`}`;
}

/**
 * Returns the service's message without the parts that are already shown in the healthy count or in a task's own line.
 */
function deduplicatedMessage({ message, tasks, done, healthy, desired }: ProgressView): string {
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

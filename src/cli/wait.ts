// Waits for services to converge and shows their progress. Stops at convergence, failure, timeout or Ctrl-C, and prints
// what the user can do next.

import type { ProgressView } from "../contract/system.ts";
import type { TaskView } from "../contract/tasks.ts";
import { DavitError } from "../core/model/errors.ts";
import { type CliContext, note, pause } from "./context.ts";
import { parseDuration } from "./durations.ts";
import { Outage, reportDetached } from "./poll.ts";
import { ProgressPrinter } from "./render/progress.ts";
import { duration } from "./render/units.ts";

/** A service to wait for. Its name is kept for display, even after the service is removed. */
export type Awaited = { readonly id: string; readonly name: string };
export type WaitOptions = { readonly timeoutMs: number; readonly waitMonitor: boolean };

const RECONNECT_EVERY_MS = 1_000;
/** The maximum number of failed tasks that an error lists per service. They usually fail for the same reason. */
const MAX_DESCRIBED = 5;
const PLACED_LATER =
  "its tasks start as soon as a node can run them: add a node, or change the service's requirements (davit node ls shows the nodes)";

/** The flags of every command that waits. */
export const WAIT_FLAGS = {
  detach: { kind: "boolean", brief: "do not wait", default: false },
  timeout: { kind: "parsed", parse: parseDuration, brief: "how long to wait", default: "5m", placeholder: "TIME" },
  waitMonitor: {
    kind: "boolean",
    brief: "also wait for update_config.monitor, the time in which a failing task still counts as a failed update",
    default: false,
  },
} as const;
export type WaitFlags = { readonly detach: boolean; readonly timeout: number; readonly waitMonitor: boolean };

/** Waits unless `--detach` is set. Throws like `waitForServices`. */
export async function waitUnlessDetached(
  context: CliContext,
  services: readonly Awaited[],
  flags: WaitFlags,
): Promise<void> {
  if (flags.detach) return;
  await waitFor(context, services, { timeoutMs: flags.timeout, waitMonitor: flags.waitMonitor });
}

/** Waits for services. Sets the exit code on Ctrl-C; throws `rollout_failed`, `unplaceable`, `timeout` or `unavailable`. */
export async function waitFor(context: CliContext, services: readonly Awaited[], options: WaitOptions): Promise<void> {
  if (services.length === 0) return;
  const abort = new AbortController();
  const outcome: { ended?: "interrupted" | "timeout"; last: readonly ProgressView[] } = { last: [] };
  const end = (why: "interrupted" | "timeout"): void => {
    outcome.ended ??= why;
    abort.abort();
  };
  const release = context.onInterrupt(() => end("interrupted"));
  const cancel = context.after(options.timeoutMs, () => end("timeout"));
  try {
    await follow(context, services, options, abort.signal, (progress) => (outcome.last = progress));
  } catch (error) {
    if (outcome.ended === undefined) throw error;
  } finally {
    cancel();
    release();
  }
  if (outcome.ended === "interrupted") detached(context, outcome.last);
  else if (outcome.ended === "timeout") throw timedOut(options, outcome.last);
  else judge(context, outcome.last, options);
}

/**
 * Reads the progress stream until all services are done. If the connection breaks, it reconnects for a limited time.
 */
async function follow(
  context: CliContext,
  services: readonly Awaited[],
  options: WaitOptions,
  signal: AbortSignal,
  seen: (progress: readonly ProgressView[]) => void,
): Promise<void> {
  const printer = new ProgressPrinter(context);
  const ids = services.map(({ id }) => id);
  const outage = new Outage(context, (line) => printer.note(line));
  while (!signal.aborted) {
    try {
      const client = await context.client();
      for await (const heard of client.progress(ids, { waitMonitor: options.waitMonitor }, signal)) {
        const progress = heard.map((view) => named(view, services));
        outage.end();
        seen(progress);
        printer.show(progress);
      }
      return;
    } catch (error) {
      if (signal.aborted) throw error;
      outage.tolerate(error);
    }
    await pause(context, RECONNECT_EVERY_MS, signal);
  }
}

/** Fills in the service's name, which the coordinator no longer has once the service is removed. */
function named(view: ProgressView, services: readonly Awaited[]): ProgressView {
  return { ...view, service: services.find(({ id }) => id === view.serviceId)?.name ?? view.service };
}

function detached(context: CliContext, last: readonly ProgressView[]): void {
  const names = last.filter((service) => !service.done).map((service) => service.service);
  reportDetached(context, { what: "the change", progressCommand: ["davit service ps", ...names].join(" ") });
}

function timedOut({ timeoutMs }: WaitOptions, last: readonly ProgressView[]): DavitError {
  const waiting = last.filter((service) => !service.done);
  const what = waiting.map((service) => `${service.service}: ${service.message}`).join("; ");
  return new DavitError(
    "timeout",
    `timed out after ${duration(timeoutMs)}: ${what || "the coordinator reported no progress"}`,
    {
      details: waiting.flatMap(failureDetails),
      wayOut:
        waiting.length > 0 && waiting.every(({ state }) => state === "unplaceable")
          ? PLACED_LATER
          : "the change continues in the background: see davit service ps. Use --timeout to wait longer",
    },
  );
}

function judge(context: CliContext, progress: readonly ProgressView[], options: WaitOptions): void {
  const failed = progress.filter((service) => !service.ok);
  const [first] = failed;
  if (first !== undefined) throw notConverged(first, failed);
  for (const { service, state, message } of progress) {
    if (state === "trial") note(context, `${service}: ${message}. ${promoteOrAbort(service)}`);
    if (state === "switched") note(context, `${service}: ${message}. ${backOrDone(service)}`);
  }
  const watching = progress.filter((service) => service.state === "watching");
  if (watching.length === 0 || options.waitMonitor) return;
  const names = watching.map((service) => `${service.service} (${service.message})`).join(", ");
  note(context, `done; monitoring continues in the background: ${names}`);
}

function promoteOrAbort(service: string): string {
  return `To continue, run davit rollout promote ${service}; to return to the old version, davit rollout abort ${service}`;
}

function backOrDone(service: string): string {
  return `To return to them, run davit rollout abort ${service}; to remove them now, davit rollout promote ${service}`;
}

function notConverged(first: ProgressView, failed: readonly ProgressView[]): DavitError {
  const isUnplaceable = failed.some((service) => service.state === "unplaceable");
  const others = failed.length > 1 ? `, and ${failed.length - 1} more` : "";
  const name = first.service;
  // After an automatic rollback, there is nothing to roll back.
  const orRollBack = first.state === "rolled_back" ? "" : `, or run davit service rollback ${name}`;
  return new DavitError(
    isUnplaceable ? "unplaceable" : "rollout_failed",
    `${name}: ${first.message === "" ? `it is ${first.state}` : first.message}${others}`,
    {
      details: [
        ...failed.slice(1).map((service) => ({ where: service.service, message: service.message })),
        ...failed.flatMap(failureDetails),
      ],
      wayOut: isUnplaceable
        ? PLACED_LATER
        : `see davit service logs ${name} and davit service ps --all ${name}. Correct the service and deploy again${orRollBack}`,
    },
  );
}

function failureDetails(service: ProgressView): { readonly where: string; readonly message: string }[] {
  return service.tasks
    .filter((task) => isInTrouble(task) && !(task.node === undefined && service.message.endsWith(task.reason)))
    .slice(0, MAX_DESCRIBED)
    .map((task) => ({ where: `${task.name} on ${task.node ?? "no node"}`, message: whatHappened(task) }));
}

function isInTrouble(task: TaskView): boolean {
  const hasFailed = task.state === "failed" || task.state === "rejected" || task.healthy === false;
  return hasFailed || (task.node === undefined && task.reason !== "");
}

function whatHappened(task: TaskView): string {
  const lines = [task.reason];
  if (task.probeAnswer !== undefined) lines.push(`last health check: ${task.probeAnswer.trim()}`);
  if (task.lastOutput !== undefined && task.lastOutput.trim() !== "")
    lines.push(`last output:\n  ${task.lastOutput.trim().replaceAll("\n", "\n  ")}`);
  return lines.filter((line) => line !== "").join("\n");
}

// Waits for services to converge (reach their desired state) and shows their progress. The wait also ends on a failure,
// a timeout or Ctrl-C. In those cases, the command prints what the user can do next.

import type { ServiceView } from "../contract/services.ts";
import type { ProgressView } from "../contract/system.ts";
import type { TaskView } from "../contract/tasks.ts";
import { DavitError } from "../core/model/errors.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import { type CliContext, printInfo, delay } from "./context.ts";
import { parseDuration } from "./durations.ts";
import { booleanFlag, parsedFlag } from "./flags.ts";
import { OutageTracker, reportDetached } from "./poll.ts";
import { ProgressPrinter } from "./render/progress.ts";
import { hasAttemptFailed } from "./render/tasks.ts";
import { formatDuration } from "../client/units.ts";
import { RepeatedFailures } from "./repeated-failures.ts";

/** A service to wait for. Its name is kept for display, even after the service is removed. */
export type AwaitedService = {
  readonly id: string;
  readonly name: string;
  /**
   * The version and mode right after this command's change. If set, the wait fails when a later change has replaced
   * this version or mode.
   */
  readonly expected?: Pick<ServiceView, "version" | "mode">;
  /**
   * The version that the command requested or left unchanged. An automatic rollback to this version does not count as a
   * failure of the command.
   */
  readonly acceptedVersion?: number;
  /** Set for a job of which the command starts no run. The result of its last run is then not the command's. */
  readonly startsNoRun?: boolean;
};
export type WaitOptions = {
  readonly timeoutMs: number;
  readonly waitMonitor: boolean;
  /** Stops waiting for a service whose task keeps failing in the same way. */
  readonly failFast: boolean;
  /** The rollback command to suggest in the error message. The default command rolls back only the failed service; false suggests none. */
  readonly rollbackCommand?: string | false | undefined;
};

const RECONNECT_INTERVAL_MS = 1_000;
/** The maximum number of failed tasks that an error lists per service. They usually fail for the same reason. */
const MAX_LISTED_FAILURES = 5;
const UNSCHEDULABLE_HINT = "the service's tasks start as soon as a node can run them; davit status shows what to do";

/** The flags of every command that waits. */
export const WAIT_FLAGS = {
  detach: booleanFlag("do not wait"),
  timeout: parsedFlag("TIME", parseDuration, "how long to wait (default: 5m)"),
  waitMonitor: booleanFlag(
    "also wait for update_config.monitor, the time in which a failing task still counts as a failed update",
  ),
} as const;
/**
 * The --timeout flag of commands that wait for a volume transfer. It has no default. Without the flag, the wait for the
 * transfer has no time limit.
 */
export const TRANSFER_TIMEOUT_FLAG = {
  kind: "parsed",
  parse: parseDuration,
  optional: true,
  placeholder: "TIME",
} as const;
export const DEFAULT_TIMEOUT_MS = parseDuration("5m");
export type WaitFlags = { readonly detach: boolean; readonly timeout?: number; readonly waitMonitor: boolean };

/**
 * Marks the service's current version as the expected version. The wait fails if the service has a different version
 * when the wait ends.
 */
export function withExpectedVersion({ id, name, version, mode }: ServiceView): AwaitedService {
  return { id, name, expected: { version, mode } };
}

/**
 * Returns the service with its current version marked as accepted, so that a rollback to that version does not fail the
 * wait.
 */
export function withAcceptedVersion({ id, name, version }: ServiceView): AwaitedService {
  return { id, name, acceptedVersion: version };
}

/** Waits unless `--detach` is set. Throws like `waitForServices`. */
export async function waitUnlessDetached(
  context: CliContext,
  services: readonly AwaitedService[],
  flags: WaitFlags & Pick<WaitOptions, "rollbackCommand">,
): Promise<void> {
  if (flags.detach) return;
  await waitForServices(context, services, {
    timeoutMs: flags.timeout ?? DEFAULT_TIMEOUT_MS,
    waitMonitor: flags.waitMonitor,
    failFast: flags.timeout === undefined,
    rollbackCommand: flags.rollbackCommand,
  });
}

/**
 * Waits for services. Sets the exit code on Ctrl-C; throws `rollout_failed`, `unplaceable`, `conflict`, `timeout` or
 * `unavailable`.
 */
export async function waitForServices(
  context: CliContext,
  services: readonly AwaitedService[],
  options: WaitOptions,
): Promise<void> {
  if (services.length === 0) return;
  const abort = new AbortController();
  const outcome: { abortReason?: "interrupted" | "timeout"; lastProgress: readonly ProgressView[] } = {
    lastProgress: [],
  };
  const stopWaiting = (reason: "interrupted" | "timeout"): void => {
    outcome.abortReason ??= reason;
    abort.abort();
  };
  const removeInterruptListener = context.onInterrupt(() => stopWaiting("interrupted"));
  const cancelTimer = context.setTimer(options.timeoutMs, () => stopWaiting("timeout"));
  try {
    await followProgress(context, services, options, abort.signal, (progress) => (outcome.lastProgress = progress));
  } catch (error) {
    if (outcome.abortReason === undefined) throw error;
  } finally {
    cancelTimer();
    removeInterruptListener();
  }
  if (outcome.abortReason === "interrupted") reportInterrupted(context, outcome.lastProgress);
  else if (outcome.abortReason === "timeout") throw timeoutError(options, outcome.lastProgress);
  else {
    const progress = (await acceptEarlierRollbacks(context, services, outcome.lastProgress)).map((view) =>
      services.some(({ id, startsNoRun }) => id === view.serviceId && startsNoRun) ? { ...view, ok: true } : view,
    );
    if (progress.every(({ ok }) => ok)) await requireExpectedVersions(context, services);
    reportOutcome(context, progress, options);
  }
}

/**
 * Treats rollbacks from earlier updates as successes. The coordinator keeps reporting an automatic rollback as a
 * failure until the service's next change, even to commands that did not cause the rollback.
 */
async function acceptEarlierRollbacks(
  context: CliContext,
  services: readonly AwaitedService[],
  progress: readonly ProgressView[],
): Promise<readonly ProgressView[]> {
  const rolledBack = progress.filter(({ state, ok }) => state === "rolled_back" && !ok);
  if (rolledBack.length === 0) return progress;
  const client = await context.client();
  const versions = new Map((await client("GET /v1/services")).map(({ id, version }) => [id, version]));
  return progress.map((view) => {
    const version = services.find(({ id }) => id === view.serviceId)?.acceptedVersion;
    if (!rolledBack.includes(view) || version === undefined || version !== versions.get(view.serviceId)) return view;
    printInfo(context, `${view.service} runs version ${version}; the rollback belongs to an earlier update`);
    return { ...view, ok: true };
  });
}

/**
 * Throws `conflict` if another command has changed a service meanwhile. The reported progress always refers to a
 * service's latest change, so it may not be about this command's change.
 */
async function requireExpectedVersions(context: CliContext, services: readonly AwaitedService[]): Promise<void> {
  if (services.every(({ expected }) => expected === undefined)) return;
  const client = await context.client();
  const current = new Map((await client("GET /v1/services")).map((service) => [service.id, service]));
  for (const { id, name, expected } of services) {
    const change = expected && describeLaterChange(expected, current.get(id));
    if (change === undefined) continue;
    throw new DavitError(
      "conflict",
      `${name} does not run version ${expected?.version}: ${change} while this command waited`,
      { hint: "davit events shows the later change. If your change is still wanted, run the command again" },
    );
  }
}

function describeLaterChange(
  expected: Pick<ServiceView, "version" | "mode">,
  current: ServiceView | undefined,
): string | undefined {
  if (current === undefined) return "it was removed";
  if (current.version !== expected.version) return `it was changed to version ${current.version}`;
  return isScaledToZero(current.mode) && !isScaledToZero(expected.mode) ? "it was scaled to 0" : undefined;
}

function isScaledToZero(mode: ServiceView["mode"]): boolean {
  return mode.kind === "replicated" && mode.replicas === 0;
}

/**
 * Reads the progress stream until all services are done. If the connection breaks, it reconnects for a limited time.
 */
async function followProgress(
  context: CliContext,
  services: readonly AwaitedService[],
  options: WaitOptions,
  signal: AbortSignal,
  onProgress: (progress: readonly ProgressView[]) => void,
): Promise<void> {
  const printer = new ProgressPrinter(context);
  const ids = services.map(({ id }) => id);
  const outage = new OutageTracker(context, (line) => printer.printLine(line));
  const failures = new RepeatedFailures(options.failFast ? expectedVersions(services) : new Map());
  while (!signal.aborted) {
    try {
      const client = await context.client();
      for await (const views of client.watchProgress(ids, { waitMonitor: options.waitMonitor }, signal)) {
        const progress = views.map((view) => withServiceName(view, services));
        outage.end();
        const progressWithFailures = failures.markFailingServices(progress);
        onProgress(progressWithFailures);
        printer.show(progress);
        // Stop if a service keeps failing. Other services may be waiting for it, so the stream would never end.
        if (progressWithFailures.some((view, index) => view.done !== progress[index]?.done)) return;
      }
      return;
    } catch (error) {
      if (signal.aborted) throw error;
      outage.throwUnlessRetryable(error);
    }
    await delay(context, RECONNECT_INTERVAL_MS, signal);
  }
}

/**
 * Returns the expected version of each service, by ID. Jobs are left out, because they have their own limit on
 * attempts.
 */
function expectedVersions(services: readonly AwaitedService[]): ReadonlyMap<string, number> {
  return new Map(
    services.flatMap(({ id, expected }) =>
      expected === undefined || isJobMode(expected.mode) ? [] : [[id, expected.version]],
    ),
  );
}

/** Fills in the service's name, which the coordinator no longer has once the service is removed. */
function withServiceName(view: ProgressView, services: readonly AwaitedService[]): ProgressView {
  return { ...view, service: services.find(({ id }) => id === view.serviceId)?.name ?? view.service };
}

function reportInterrupted(context: CliContext, lastProgress: readonly ProgressView[]): void {
  const names = lastProgress.filter((service) => !service.done).map((service) => service.service);
  reportDetached(context, { operation: "the change", progressCommand: ["davit service ps", ...names].join(" ") });
}

function timeoutError({ timeoutMs }: WaitOptions, lastProgress: readonly ProgressView[]): DavitError {
  const pendingServices = lastProgress.filter((service) => !service.done);
  const summary = pendingServices.map((service) => `${service.service}: ${service.message}`).join("; ");
  return new DavitError(
    "timeout",
    `timed out after ${formatDuration(timeoutMs)}: ${summary || "the coordinator reported no progress"}`,
    {
      details: pendingServices.flatMap((service) =>
        failureDetails(service, (task) => hasProblem(task) || isWaiting(task)),
      ),
      hint:
        pendingServices.length > 0 && pendingServices.every(({ state }) => state === "unplaceable")
          ? UNSCHEDULABLE_HINT
          : "the change continues in the background: see davit service ps. Use --timeout to wait longer",
    },
  );
}

/**
 * Throws if a service has failed; otherwise prints the next steps. In the state `trial`, new tasks run beside the old
 * tasks until the new ones are promoted. In the state `switched`, the new tasks get the traffic, and the old tasks are
 * kept for a rollback. In the state `watching`, davit monitors the service after an update.
 */
function reportOutcome(context: CliContext, progress: readonly ProgressView[], options: WaitOptions): void {
  // The services that only wait for a failed one come last, so that the error starts with the cause.
  const failedServices = progress
    .filter((service) => service.done && !service.ok)
    .toSorted((a, b) => Number(a.failedDependency !== undefined) - Number(b.failedDependency !== undefined));
  const [first] = failedServices;
  if (first !== undefined) throw notConvergedError(first, failedServices, options);
  for (const { service, state, message } of progress) {
    if (state === "trial") printInfo(context, `${service}: ${message}. ${promotionHint(service)}`);
    if (state === "switched") printInfo(context, `${service}: ${message}. ${oldTasksHint(service)}`);
  }
  const monitoredServices = progress.filter((service) => service.state === "watching");
  if (monitoredServices.length === 0 || options.waitMonitor) return;
  const names = monitoredServices.map(({ service }) => service).join(", ");
  printInfo(context, `done; monitoring continues in the background: ${names}`);
}

function promotionHint(service: string): string {
  return `To continue, run davit rollout promote ${service}; to return to the old version, davit rollout abort ${service}`;
}

function oldTasksHint(service: string): string {
  return `To return to the old tasks, run davit rollout abort ${service}; to remove them now, davit rollout promote ${service}`;
}

function notConvergedError(
  first: ProgressView,
  failedServices: readonly ProgressView[],
  { rollbackCommand }: WaitOptions,
): DavitError {
  const isUnschedulable = failedServices.some((service) => service.state === "unplaceable");
  const moreSuffix = failedServices.length > 1 ? `, and ${failedServices.length - 1} more` : "";
  const { service: name, failedDependency: causeName = name } = first;
  // A first deployment has no version to roll back to, and an automatic rollback has already happened.
  const isFirstVersion = first.tasks.length > 0 && first.tasks.every(({ specVersion }) => specVersion === 1);
  if (!isUnschedulable && moreSuffix === "" && first.result === "cancelled")
    return new DavitError("rollout_failed", `${name}: ${first.message}`, {
      hint: `davit job run ${name} starts a new run`,
    });
  const failedTasks = first.tasks.filter(hasAttemptFailed);
  const hasNoLogs = failedTasks.length > 0 && failedTasks.every(({ state }) => state === "rejected");
  // The rollback of a dependency alone would not undo the change of the services that wait for it.
  const isAwaited = failedServices.some(({ failedDependency }) => failedDependency === name);
  const canRollBack = first.state !== "rolled_back" && !isFirstVersion && !isAwaited;
  const rollback = rollbackCommand ?? (canRollBack ? `davit service rollback ${name}` : undefined);
  const culprit = first.tasks.some(
    ({ failureCause, probeAnswer }) => failureCause === "health_check" && probeAnswer !== undefined,
  )
    ? "the program or healthcheck.test (healthcheck.disable: true runs it without a check)"
    : "the service";
  const rollbackHint = rollback === undefined || rollback === false ? "" : `, or run ${rollback}`;
  return new DavitError(
    isUnschedulable ? "unplaceable" : "rollout_failed",
    `${name}: ${first.message === "" ? `it is ${first.state}` : first.message}${moreSuffix}`,
    {
      details: [
        ...failedServices.slice(1).map((service) => ({ where: service.service, message: service.message })),
        ...failedServices.flatMap((service) => failureDetails(service, hasProblem)),
      ],
      hint: isUnschedulable
        ? UNSCHEDULABLE_HINT
        : `see ${hasNoLogs ? "" : `davit service logs ${causeName} and `}davit service ps --all ${causeName}. Correct ${culprit} and deploy again${rollbackHint}`,
    },
  );
}

function failureDetails(
  service: ProgressView,
  isListed: (task: TaskView) => boolean,
): { readonly where: string; readonly message: string }[] {
  return service.tasks
    .filter((task) => isListed(task) && !(task.node === undefined && service.message.endsWith(task.reason)))
    .slice(0, MAX_LISTED_FAILURES)
    .map((task) => ({ where: `${task.name} on ${task.node ?? "no node"}`, message: describeTaskFailure(task) }));
}

function isWaiting({ state, healthy, reason }: TaskView): boolean {
  return state === "running" && healthy === undefined && reason !== "";
}

function hasProblem(task: TaskView): boolean {
  const hasFailed = hasAttemptFailed(task) || task.healthy === false;
  return hasFailed || (task.node === undefined && task.reason !== "");
}

function describeTaskFailure(task: TaskView): string {
  const lines = [task.reason];
  if (task.probeAnswer !== undefined) lines.push(`last health check: ${task.probeAnswer.trim()}`);
  if (task.lastOutput !== undefined && task.lastOutput.trim() !== "")
    lines.push(`last output:\n  ${task.lastOutput.trim().replaceAll("\n", "\n  ")}`);
  return lines.filter((line) => line !== "").join("\n");
}

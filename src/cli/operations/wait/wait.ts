// Waits for services to converge (reach their desired state) and shows their progress. The wait also ends on a failure,
// a timeout or Ctrl-C. In those cases, the command prints what the user can do next.

import type { ProgressView } from "#contract/cluster/system.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { DavitError } from "#core/base/errors.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { type CliContext, printInfo, delay } from "../../base/context.ts";
import { parseDuration } from "../../base/durations.ts";
import { booleanFlag, parsedFlag } from "../../base/flags.ts";
import { OutageTracker, reportDetached } from "../../base/poll.ts";
import { renderError } from "../../render/error.ts";
import { ProgressPrinter } from "./progress.ts";
import { RepeatedFailures } from "./repeated-failures.ts";
import { checkRoutesServed, findFailure, timeoutError } from "./wait-errors.ts";
import { WatchedUpdates } from "./watched-updates.ts";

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
  /** Set if the command has not changed the service. It then does not wait for the monitor time of an earlier update. */
  readonly isUnchanged?: boolean;
};
export type WaitOptions = {
  /** Without it, the wait lasts until there is an outcome. */
  readonly timeoutMs?: number | undefined;
  readonly waitMonitor: boolean;
  /** Returns a line to print once the services serve, if the wait then goes on for their monitor time. */
  readonly describeServing?: ((progress: readonly ProgressView[]) => string | undefined) | undefined;
  /** Stops waiting for a service whose task keeps failing in the same way. */
  readonly failFast: boolean;
  /** The rollback command to suggest in the error message. The default command rolls back only the failed service; false suggests none. */
  readonly rollbackCommand?: string | false | undefined;
  /** Fails if no node serves the HTTP routes of a service. */
  readonly needsRoutes?: boolean | undefined;
};

const RECONNECT_INTERVAL_MS = 1_000;
/** More names would not fit on a line. */
const MAX_NAMED_SERVICES = 3;

/** The flags of every command that waits. */
export const WAIT_FLAGS = {
  detach: booleanFlag("do not wait"),
  timeout: parsedFlag("TIME", parseDuration, "stop waiting after this time"),
  waitMonitor: {
    kind: "boolean",
    optional: true,
    brief:
      "wait for update_config.monitor, in which a crash still fails the update; the default, except for scale and restart. --no-wait-monitor does not",
  },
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
export type WaitFlags = { readonly detach: boolean; readonly timeout?: number; readonly waitMonitor?: boolean };

const STILL_MONITORED = "an early crash can still fail this update";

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
  flags: WaitFlags & Pick<WaitOptions, "rollbackCommand" | "needsRoutes" | "describeServing">,
): Promise<readonly ProgressView[]> {
  if (flags.detach) return [];
  return await waitForServices(context, services, {
    timeoutMs: flags.timeout,
    waitMonitor: flags.waitMonitor ?? true,
    describeServing: flags.describeServing,
    failFast: flags.timeout === undefined,
    rollbackCommand: flags.rollbackCommand,
    needsRoutes: flags.needsRoutes,
  });
}

/**
 * Waits for services, and returns their last progress. Sets the exit code on Ctrl-C; throws `rollout_failed`,
 * `unplaceable`, `conflict`, `timeout` or `unavailable`.
 */
export async function waitForServices(
  context: CliContext,
  services: readonly AwaitedService[],
  options: WaitOptions,
): Promise<readonly ProgressView[]> {
  if (services.length === 0) return [];
  const printer = new ProgressPrinter(context);
  const updates = new WatchedUpdates(options.waitMonitor ? services : []);
  let progress: readonly ProgressView[] = [];
  let end: WaitEnd;
  try {
    end = await runUntilStopped(context, options.timeoutMs, async (signal) => {
      const follow = (waitMonitor: boolean): Promise<void> =>
        followProgress(context, services, { ...options, waitMonitor, printer, updates }, signal, (views) => {
          progress = views;
        });
      await follow(false);
      const monitored = progress.filter((view) => updates.isMonitored(view)).map(({ service }) => service);
      if (signal.aborted || monitored.length === 0 || !updates.haveAllSucceeded(progress)) return;
      const serving = options.describeServing?.(progress);
      if (serving !== undefined) printer.printLine(serving);
      printer.printLine(`watching ${describeServices(monitored)} for an early crash`);
      await follow(true);
    });
    if (end === "timeout") throw timeoutError(options.timeoutMs ?? 0, printer.failedOutput.removeFrom(progress));
    if (end === "done") {
      progress = updates.withCrashes(await acceptEarlierRollbacks(context, services, progress));
      const own = progress.filter(
        (view) => !services.some(({ id, startsNoRun }) => id === view.serviceId && startsNoRun),
      );
      if (own.every(({ ok }) => ok)) await requireExpectedVersions(context, services);
      const failure = findFailure(printer.failedOutput.removeFrom(own), options.rollbackCommand);
      if (failure !== undefined) throw failure;
      if (options.needsRoutes === true) checkRoutesServed(progress);
    }
  } catch (error) {
    printer.finish(progress, renderError(error, false));
    throw error;
  }
  printer.finish(progress, "");
  for (const line of updates.describeCuts(progress)) printInfo(context, `warning: ${line}`);
  if (end === "interrupted") reportInterrupted(context, progress);
  else {
    for (const line of nextSteps(progress)) printInfo(context, line);
    if (!options.waitMonitor && progress.some(isMonitoredUpdate)) printInfo(context, STILL_MONITORED);
  }
  return progress;
}

function describeServices(names: readonly string[]): string {
  return names.length > MAX_NAMED_SERVICES ? `${names.length} services` : names.join(", ");
}

type WaitEnd = "done" | "interrupted" | "timeout";

/** Aborts `run` on Ctrl-C or after the timeout. */
async function runUntilStopped(
  context: CliContext,
  timeoutMs: number | undefined,
  run: (signal: AbortSignal) => Promise<void>,
): Promise<WaitEnd> {
  const abort = new AbortController();
  let end: WaitEnd | undefined;
  const stop = (reason: WaitEnd): void => {
    end ??= reason;
    abort.abort();
  };
  const removeInterruptListener = context.onInterrupt(() => stop("interrupted"));
  const cancelTimer = timeoutMs === undefined ? undefined : context.setTimer(timeoutMs, () => stop("timeout"));
  try {
    await run(abort.signal);
  } catch (error) {
    if (!abort.signal.aborted) throw error;
  } finally {
    cancelTimer?.();
    removeInterruptListener();
  }
  return end ?? "done";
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
    return {
      ...view,
      ok: true,
      message: `${view.service} runs version ${version}; the rollback belongs to an earlier update`,
    };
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
      { hint: "`davit events` shows the later change. If your change is still wanted, run the command again" },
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
  {
    printer,
    updates,
    ...options
  }: WaitOptions & { readonly printer: ProgressPrinter; readonly updates: WatchedUpdates },
  signal: AbortSignal,
  onProgress: (progress: readonly ProgressView[]) => void,
): Promise<void> {
  const ids = services.map(({ id }) => id);
  const progressCommand = `\`davit service ps ${services.map(({ name }) => name).join(" ")}\``;
  const outage = new OutageTracker(context, { operation: "the change", progressCommand }, (line) =>
    printer.printLine(line),
  );
  const failures = new RepeatedFailures(options.failFast ? expectedVersions(services) : new Map());
  while (!signal.aborted) {
    try {
      const client = await context.client();
      for await (const views of client.watchProgress(ids, { waitMonitor: options.waitMonitor }, signal)) {
        outage.end();
        const progress = updates.record(
          views.map((view) => withServiceName(view, services)),
          options.waitMonitor,
        );
        const progressWithFailures = failures.markFailingServices(progress);
        onProgress(progressWithFailures);
        printer.show(
          progress.map((view) => (!options.waitMonitor && updates.isMonitored(view) ? { ...view, done: false } : view)),
        );
        if (options.waitMonitor && progress.every(({ done }) => done)) return;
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
  reportDetached(context, { operation: "the change", progressCommand: `\`davit service ps ${names.join(" ")}\`` });
}

/**
 * Says what the user can do with an update that is not over. In a trial, the new tasks wait for their promotion. After
 * a switch, the old tasks are kept for a rollback.
 */
function nextSteps(progress: readonly ProgressView[]): readonly string[] {
  return progress.flatMap(({ service, state, message }) => {
    if (state === "trial") return `${service}: ${message}. ${promotionHint(service)}`;
    return state === "switched" ? `${service}: ${message}. ${oldTasksHint(service)}` : [];
  });
}

/** A first version has nothing to go back to, and a completed migration cannot fail any more. */
function isMonitoredUpdate({ state, tasks }: ProgressView): boolean {
  return state === "watching" && tasks.some((task) => task.state === "running" && task.specVersion > 1);
}

function promotionHint(service: string): string {
  return `To continue, run \`davit rollout promote ${service}\`; to return to the old version, \`davit rollout abort ${service}\``;
}

function oldTasksHint(service: string): string {
  return `To return to the old tasks, run \`davit rollout abort ${service}\`; to remove them now, \`davit rollout promote ${service}\``;
}

// Starts one service on the restored files of a backup, reports what that has shown, and removes the container. The
// live task is the model, because the node has its image, secrets and configs, and knows how much memory it needs.

import { reasonOf } from "#core/base/errors.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { StartOutcome } from "#core/protocol/verify-calls.ts";
import type { EngineContainer } from "#ports/container-engine.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import type { AgentCore } from "../control/agent-core.ts";
import { readLastLogLines } from "../engine/run-command.ts";
import type { ListeningSocket } from "../host/listening.ts";
import { diskPressure, type HostResources, memoryPressure } from "../host/resource-pressure.ts";
import { BRIDGE } from "../plan/base/types.ts";
import { HOSTNAME_LABEL } from "../plan/container-request.ts";
import { runPostStart } from "../tasks/hooks.ts";
import type { StartRequest } from "../volumes/base/operation.ts";
import { awaitReady, POLL_INTERVAL_MS, type ReadinessPorts } from "./await-ready.ts";
import { lastingListeners } from "./live-ports.ts";
import { planTrial, type Trial, writesTo } from "./plan-trial.ts";
import { createSubstitute, findOtherData } from "./substitutes.ts";

/**
 * The time for a start, besides the service's start period. A program that waits for the network uses all of it in each
 * trial, so it is short at first. Once a failure counts, it is long enough to replay a large log.
 */
const START_LIMIT_MS = { first: 90_000, expected: 600_000 };
/** The node's other trials wait meanwhile. */
const MAX_START_PERIOD_MS = 1_800_000;

export type TrialPorts = ReadinessPorts & {
  readonly core: Pick<
    AgentCore,
    "assignments" | "engineView" | "log" | "readyContainerOf" | "createUnmanagedContainer"
  >;
  readonly volumes: EngineVolumes;
  readonly clusterId: string;
  readonly readResources: () => HostResources;
  /** Reads the TCP listeners of a program, without those of its sidecars or its host. */
  readonly readOwnListeners: (pid: number) => readonly ListeningSocket[];
  readonly usedMemoryBytes: (container: EngineContainer) => number;
};

/** Returns one task of each service that writes to the volume, and a ready one if there is any. */
export function modelTasks({ core }: TrialPorts, volume: string): readonly TaskAssignment[] {
  const writers = [...core.assignments.tasks.values()].filter((task) => writesTo(task, volume));
  return [...Map.groupBy(writers, ({ serviceName }) => serviceName).values()]
    .flatMap((tasks) => tasks.find((task) => core.readyContainerOf(task) !== undefined) ?? tasks.slice(0, 1))
    .toSorted((a, b) => (a.serviceName < b.serviceName ? -1 : 1));
}

/** Rejects if the request's signal aborts, or if Docker cannot remove what the trial has made. */
export async function startService(
  ports: TrialPorts,
  task: TaskAssignment,
  request: StartRequest,
): Promise<StartOutcome> {
  const { core, engine, volumes } = ports;
  const live = core.engineView.container(core.readyContainerOf(task)?.id ?? "");
  // If the live task does not start either, a failure would say nothing about the backup.
  if (live?.pid === undefined) return { kind: "skipped", reason: "its own task is not ready" };
  const trial = planTrial({
    ...request,
    task,
    imagePaths: (await engine.inspectImage(task.container.image))?.volumes ?? [],
    hostname: live.labels[HOSTNAME_LABEL],
    usedMemoryBytes: ports.usedMemoryBytes(live),
    availableMemoryBytes: ports.readResources().memoryBytes.free,
  });
  if (trial.kind === "skipped") return trial;
  const declared = [live.exposedPorts, task.watchedPorts, task.awaits?.declared].flatMap((list) => list ?? []);
  const listeners = lastingListeners(ports.readOwnListeners(live.pid), declared);
  try {
    using guard = watchResources(ports);
    return await runTrial(ports, trial, listeners, {
      ...request,
      signal: AbortSignal.any([request.signal, guard.signal]),
    });
  } catch (error) {
    request.signal.throwIfAborted();
    return { kind: "skipped", reason: `the trial was given up: ${reasonOf(error)}` };
  } finally {
    for (const { id, name } of await volumes.containersUsing(request.restoredVolume))
      if (name === request.restoredVolume) await engine.removeContainer(id);
    for (const { name } of trial.substitutes) await volumes.remove(name);
  }
}

async function runTrial(
  ports: TrialPorts,
  trial: Trial,
  listeners: readonly ListeningSocket[],
  request: StartRequest,
): Promise<StartOutcome> {
  const { core, engine, clock, volumes, clusterId } = ports;
  const { task, substitutes } = trial;
  const { restoredVolume, signal } = request;
  signal.throwIfAborted();
  for (const substitute of substitutes) await createSubstitute(ports, substitute, signal);
  // Without the label of a task, the reconciler leaves the container alone. With this one, `davit node rm` removes it.
  const labels = { "davit.cluster": clusterId };
  const containerId = await core.createUnmanagedContainer({ name: restoredVolume, labels, task, network: BRIDGE });
  const startedAtMs = clock.nowMs();
  await engine.startContainer(containerId);
  const hooks = runPostStart(engine, clock, containerId, task.container.postStart ?? []).then(
    () => undefined,
    reasonOf,
  );
  const failure =
    (await unlessAborted(hooks, signal)) ??
    (await awaitReady(ports, { task, containerId, listeners, limitMs: startLimitMs(task, request), signal }));
  await engine.killContainer(containerId);
  if (failure === undefined) {
    const reason = await findOtherData(volumes, restoredVolume, substitutes, startedAtMs);
    return reason === undefined ? { kind: "started" } : { kind: "skipped", reason };
  }
  if (trial.isMemoryReduced && (await engine.inspectContainer(containerId))?.oomKilled === true)
    return { kind: "skipped", reason: "it needs more memory than the node can spare" };
  const lastOutput = await readLastLogLines(engine, containerId, task.container.tty === true);
  return { kind: "failed", reason: failure, lastOutput };
}

function startLimitMs({ serviceName, health, settleMs }: TaskAssignment, { startedBefore }: StartRequest): number {
  const periodMs = Math.min(MAX_START_PERIOD_MS, Math.max(health.startPeriodMs, settleMs));
  return periodMs + START_LIMIT_MS[startedBefore.includes(serviceName) ? "expected" : "first"];
}

/** The signal aborts when the node gets short of memory or disk space, a little before it would report that. */
function watchResources({ clock, readResources }: TrialPorts): Disposable & { readonly signal: AbortSignal } {
  const abort = new AbortController();
  const watch = async (): Promise<void> => {
    while (!abort.signal.aborted) {
      const resources = readResources();
      const shortage = memoryPressure(resources, true) ?? diskPressure(resources, true);
      if (shortage !== undefined) throw new Error(shortage);
      await clock.sleep(POLL_INTERVAL_MS);
    }
  };
  watch().catch((error: unknown) => abort.abort(error));
  return { signal: abort.signal, [Symbol.dispose]: () => abort.abort() };
}

function unlessAborted<Result>(work: Promise<Result>, signal: AbortSignal): Promise<Result> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    signal.addEventListener("abort", () => reject(signal.reason as Error), { once: true });
    work.then(resolve, reject);
  });
}

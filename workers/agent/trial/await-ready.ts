// Waits until the container of a trial is ready, by the same rules and probes as a task, and listens where the live
// task does. It is never restarted.

import { formatRoundedDuration } from "#core/facts/services/rollouts.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { EngineContainer } from "#ports/container-engine.ts";
import type { AgentPorts } from "../control/agent-ports.ts";
import type { ListeningSocket } from "../host/listening.ts";
import { advanceRun, firstRun } from "../plan/base/transitions.ts";
import type { ReadinessInput } from "../plan/base/types.ts";
import { evaluateHealth, probeOf, withCheckResult } from "../plan/readiness/health.ts";
import { planPorts } from "../plan/readiness/ports.ts";
import { PortWatcher } from "../tasks/port-watcher.ts";
import { Prober } from "../tasks/prober.ts";
import { describeMissingListeners } from "./live-ports.ts";

export const POLL_INTERVAL_MS = 250;
/** A database may open its port before it reads its log, and end then. So a program must stay ready for this long. */
const STAY_READY_MS = 5_000;
const MAX_DETAIL_CHARS = 300;

export type ReadinessPorts = Pick<AgentPorts, "engine" | "clock" | "probes" | "sockets">;

type Wait = {
  readonly task: TaskAssignment;
  readonly containerId: string;
  /** Those of the live task. */
  readonly listeners: readonly ListeningSocket[];
  readonly limitMs: number;
  readonly signal: AbortSignal;
};

/** Returns why the container has not become ready, or undefined if it has. Rejects if `signal` aborts. */
export async function awaitReady(ports: ReadinessPorts, wait: Wait): Promise<string | undefined> {
  const { engine, clock } = ports;
  const { task, containerId, limitMs, signal } = wait;
  const deadlineMs = clock.bootMs() + limitMs;
  // The task's address is that of the live container, which must get no connection from here.
  const { expectedPorts: _expectedPorts, ...withoutComparison } = task;
  using watch = watchReadiness(ports, withoutComparison);
  let unreadyAtMs = clock.bootMs();
  while (clock.bootMs() < unreadyAtMs + STAY_READY_MS) {
    await clock.sleep(POLL_INTERVAL_MS);
    signal.throwIfAborted();
    const container = await engine.inspectContainer(containerId);
    if (container === undefined) throw new Error("its container was removed");
    if (container.state !== "running") return `it ended with exit code ${container.exitCode}`;
    const detail =
      watch.whyNotReady(container)?.slice(0, MAX_DETAIL_CHARS) ??
      describeMissingListeners(wait.listeners, listenersOf(ports, container));
    if (detail === undefined) continue;
    unreadyAtMs = clock.bootMs();
    if (unreadyAtMs >= deadlineMs)
      return `it was not ready after ${formatRoundedDuration(limitMs)}, to which healthcheck.start_period adds: ${detail}`;
  }
  return undefined;
}

function listenersOf({ sockets }: ReadinessPorts, { pid }: EngineContainer): readonly ListeningSocket[] {
  return pid === undefined ? [] : [...sockets.listeners(pid, "tcp"), ...sockets.listeners(pid, "tcp6")];
}

type ReadinessWatch = Disposable & { readonly whyNotReady: (container: EngineContainer) => string | undefined };

function watchReadiness({ clock, probes, sockets }: ReadinessPorts, task: TaskAssignment): ReadinessWatch {
  const portWatcher = new PortWatcher(sockets, clock, () => undefined);
  const prober = new Prober(probes, portWatcher, clock, () => undefined);
  const startedAtMs = clock.nowMs();
  let run = advanceRun(firstRun(task.taskId, clock.bootId(), startedAtMs), "running", startedAtMs, { startedAtMs });
  return {
    whyNotReady: (container) => {
      const input: ReadinessInput = {
        nowMs: clock.nowMs(),
        healthResults: prober.verdicts,
        undisturbedMs: Infinity,
        // The container is inspected for `STAY_READY_MS` more, which finds an exit that is reported late.
        isProcessAlive: () => true,
        portScanOf: (target) => portWatcher.scanOf(target),
      };
      const health = evaluateHealth(input, task, run, container);
      if (health.kind === "unhealthy") return health.output;
      const { readiness, portTarget, ...plan } = planPorts(
        input,
        task,
        withCheckResult(run, health),
        container,
        health,
      );
      run = plan.run;
      const { probe } = probeOf(task, run, container);
      prober.sync(probe === undefined ? [] : [probe]);
      portWatcher.sync(portTarget === undefined ? [] : [portTarget]);
      // A task whose ports stay closed counts as healthy in the end, with a warning. That is no start.
      return readiness.kind === "healthy" ? readiness.warning : (run.status.probeAnswer ?? readiness.reason ?? "");
    },
    [Symbol.dispose]: () => {
      prober.sync([]);
      portWatcher.sync([]);
    },
  };
}

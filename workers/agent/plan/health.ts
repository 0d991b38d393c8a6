// What a running container's health check says, and whether the agent has to ask it itself. Without any check a task is ready when it listens.
// Pure.

import { probeSince } from "../../../src/core/protocol/unknown-to-agent.ts";
import type { TaskWork } from "../../../src/core/model/work.ts";
import type { AgentCheck, ListenProbe, PlanInput, ProbeTarget, SeenContainer, TaskRun } from "./types.ts";

/** Looks cost little: often at first, then once a second, until it listens or has had its time (tasks/probe-listening.ts). */
const LISTEN_CHECK = {
  intervalMs: 1_000,
  timeoutMs: 1_000,
  retries: 1,
  startPeriodMs: 0,
  startIntervalMs: 1_000,
} as const;

/** What the agent itself has to look at, if anything. */
export function probeOf(work: TaskWork, container: SeenContainer): { readonly probe?: ProbeTarget } {
  const health = ownCheck(work, container);
  if (health === undefined) return {};
  return { probe: targetOf(work, container.id, health) };
}

/** The task's health check, if it goes over the network and so works without the engine. */
export function networkProbeOf(work: TaskWork, containerId: string): ProbeTarget | undefined {
  return isOwnProbe(work) && "port" in work.health.probe ? targetOf(work, containerId, work.health) : undefined;
}

function targetOf(work: TaskWork, containerId: string, health: AgentCheck): ProbeTarget {
  return {
    containerId,
    taskId: work.taskId,
    // in the host's own network a task has no address of its own
    address: work.container.networkMode === "host" ? "127.0.0.1" : work.address,
    health,
  };
}

function ownCheck(work: TaskWork, container: SeenContainer): AgentCheck | undefined {
  if (isOwnProbe(work)) return work.health;
  const probe = listenProbe(work, container);
  return probe === undefined ? undefined : { ...LISTEN_CHECK, probe };
}

/** Undefined where a health check says more, and where no port is known that somebody could call. */
function listenProbe({ awaits }: TaskWork, container: SeenContainer): ListenProbe | undefined {
  const { pid, engineHealth, declaredPorts = [] } = container;
  if (awaits === undefined || engineHealth !== undefined || pid === undefined) return undefined;
  const declared = [...new Set([...awaits.declared, ...declaredPorts])];
  if (awaits.called.length + declared.length === 0) return undefined;
  return { kind: "listen", pid, called: awaits.called, declared };
}

type Health =
  /** `warning`: what a person should look at although the task gets connections. */
  | { readonly kind: "good"; readonly warning?: string }
  | { readonly kind: "bad"; readonly answer: string }
  | { readonly kind: "open"; readonly reason?: string; readonly wakeAtMs?: number };

/** Without any check a task is healthy when it listens; where no port is known, once it has run for its settle time. */
export function verdictOf(input: PlanInput, work: TaskWork, run: TaskRun, container: SeenContainer): Health {
  if (isOwnProbe(work)) {
    const verdict = input.verdicts.get(container.id);
    if (verdict === undefined) return { kind: "open" };
    return verdict.healthy ? { kind: "good" } : { kind: "bad", answer: verdict.answer };
  }
  const { kind } = work.health.probe;
  if (kind !== "image" && kind !== "none")
    return { kind: "open", reason: `this node's agent does not know ${kind} health checks: run davit upgrade` };
  const engine = kind === "image" ? container.engineHealth : undefined;
  if (engine !== undefined) {
    if (engine.status === "starting") return { kind: "open" };
    return engine.status === "healthy" ? { kind: "good" } : { kind: "bad", answer: engine.answer };
  }
  const probe = listenProbe(work, container);
  return probe === undefined ? settled(input, work, run) : listening(input, probe, run, container);
}

/** One that does not listen is not stopped for it: when its time is over it counts as ready, as it always did. */
function listening({ verdicts }: PlanInput, probe: ListenProbe, run: TaskRun, { id }: SeenContainer): Health {
  const verdict = verdicts.get(id);
  if (verdict !== undefined)
    return verdict.answer === "" ? { kind: "good" } : { kind: "good", warning: verdict.answer };
  // an agent that has just started looks again at tasks that were ready before
  if (run.status.healthy === true) return { kind: "open" };
  return { kind: "open", reason: `waits until it listens on ${portsInWords(awaitedOf(probe))}` };
}

function settled(input: PlanInput, work: TaskWork, run: TaskRun): Health {
  const settledAtMs = (run.status.startedAtMs ?? input.nowMs) + work.settleMs;
  // a wall clock that was set back must not keep a task unsettled for long
  if (input.nowMs >= settledAtMs || settledAtMs > input.nowMs + work.settleMs) return { kind: "good" };
  return { kind: "open", wakeAtMs: settledAtMs };
}

/** Ports that are only declared count where no others are known. */
export function awaitedOf({ called, declared }: ListenProbe): readonly number[] {
  return called.length > 0 ? called : declared;
}

/** "port 80", "ports 80 and 443", "ports 1, 2 and 3". */
export function portsInWords(ports: readonly number[]): string {
  const last = ports.at(-1);
  return ports.length < 2 ? `port ${last}` : `ports ${ports.slice(0, -1).join(", ")} and ${last}`;
}

/** Whether the agent runs the check. The engine runs that of the image, and nobody one that only a newer coordinator knows. */
function isOwnProbe({ health }: TaskWork): boolean {
  const { kind } = health.probe;
  return kind !== "image" && kind !== "none" && probeSince(kind) !== undefined;
}

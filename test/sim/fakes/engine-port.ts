// Implements the ContainerEngine that a simulated agent calls. Every call takes time, fails while the daemon is down,
// and sometimes hangs. The daemon completes a call even if the caller has died.

import type { VolumeAssignment } from "#core/model/assignments.ts";
import type { ResourceSpec } from "#core/model/services/service-spec.ts";
import {
  type ContainerEngine,
  type EngineContainer,
  EngineError,
  type EngineEvent,
  type EngineImage,
  type LogChunk,
  type VolumeDriver,
} from "#ports/container-engine.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { SimContainer, MachineEngine } from "./machine-engine.ts";

/**
 * The timeouts of the real adapter: ordinary calls, pings, starts, the margin after a stop's grace period, and a pull
 * without output.
 */
const CALL_TIMEOUT_MS = 30_000;
const PING_TIMEOUT_MS = 4_000;
const START_TIMEOUT_MS = 120_000;
const STOP_MARGIN_MS = 15_000;
const PULL_SILENCE_MS = 120_000;
const DEFAULT_GRACE_MS = 10_000;

/** Mean durations of the daemon's operations. */
const QUERY_MS = 3;
const CREATE_MS = 30;
const START_MS = 150;
const SIGNAL_MS = 300;
const EVENT_MS = 2;

type Call = {
  readonly name: string;
  readonly meanMs: number;
  readonly timeoutMs: number;
  /** The daemon begins the work only after this time. */
  readonly heldMs?: number;
};

export class EnginePort implements ContainerEngine {
  readonly #machine: MachineEngine;
  readonly #lifetime: Lifetime;

  constructor(machine: MachineEngine, lifetime: Lifetime) {
    this.#machine = machine;
    this.#lifetime = lifetime;
  }

  ping(): Promise<void> {
    return this.#call({ name: "ping", meanMs: QUERY_MS, timeoutMs: PING_TIMEOUT_MS }, () => undefined);
  }

  info(): ReturnType<ContainerEngine["info"]> {
    return this.#query("info", () => ({
      version: "20.10.24",
      labels: {},
      os: "linux",
      arch: "x86_64",
      kernel: "6.1.0",
      cpus: 4,
      memoryBytes: 8_000_000_000,
      rootDir: "/var/lib/docker",
    }));
  }

  listContainers(label: string): Promise<readonly EngineContainer[]> {
    const [key = "", value = ""] = label.split("=");
    return this.#query("list containers", () =>
      [...this.#machine.containers.values()]
        .filter((container) => container.labels[key] === value)
        .map(toEngineContainer),
    );
  }

  inspectContainer(id: string): Promise<EngineContainer | undefined> {
    return this.#query("inspect container", () => {
      const container = this.#machine.containers.get(id);
      if (container === undefined) return undefined;
      const { imageVolumes } = container;
      return { ...toEngineContainer(container), ...(imageVolumes && { imageVolumes }) };
    });
  }

  createContainer(request: Parameters<ContainerEngine["createContainer"]>[0]): Promise<string> {
    const call = { name: "create container", meanMs: CREATE_MS, timeoutMs: CALL_TIMEOUT_MS };
    return this.#call(call, () => this.#machine.create(request).id);
  }

  startContainer(id: string): Promise<void> {
    this.#reportCall("start", id);
    const hasLease = this.#machine.containers.get(id)?.request?.task.leaseMs !== undefined;
    const heldMs = hasLease ? this.#machine.trouble.lateStartMs : 0;
    const call = { name: "start container", meanMs: START_MS, timeoutMs: START_TIMEOUT_MS, heldMs };
    return this.#call(call, () => this.#machine.start(this.#requireContainer(id)));
  }

  updateContainer(id: string, resources: ResourceSpec): Promise<void> {
    this.#reportCall("update", id);
    return this.#call({ name: "change limits", meanMs: CREATE_MS, timeoutMs: CALL_TIMEOUT_MS }, () => {
      const container = this.#requireContainer(id);
      if (this.#machine.chance.happens(0.1)) throw new EngineError("failed", "the kernel would not");
      if (container.request !== undefined)
        container.request = { ...container.request, task: { ...container.request.task, resources } };
    });
  }

  async stopContainer(id: string, graceMs: number = DEFAULT_GRACE_MS): Promise<void> {
    this.#reportCall("stop", id);
    const machine = this.#machine;
    const call = { name: "stop container", meanMs: QUERY_MS, timeoutMs: graceMs + STOP_MARGIN_MS };
    await this.#call(call, () => {
      const container = machine.containers.get(id);
      if (container?.state !== "running") return;
      const { startedMs } = container;
      const isStubborn = machine.programOf(container.request?.task.container.image ?? "").isStubborn === true;
      const takesMs = machine.chance.exponential(SIGNAL_MS);
      const isKilled = isStubborn || takesMs > graceMs;
      machine.scheduler.after(Math.min(isStubborn ? graceMs : takesMs, graceMs), machine.daemon, () => {
        if (container.startedMs === startedMs) machine.exit(container, isKilled ? 137 : machine.chance.oneOf(0, 143));
      });
    });
    await this.#waitUntilStopped(id, graceMs + STOP_MARGIN_MS);
  }

  killContainer(id: string): Promise<void> {
    this.#reportCall("kill", id);
    return this.#call({ name: "kill container", meanMs: QUERY_MS, timeoutMs: CALL_TIMEOUT_MS }, () => {
      const container = this.#machine.containers.get(id);
      if (container !== undefined) this.#machine.exit(container, 137);
    });
  }

  removeContainer(id: string): Promise<void> {
    this.#reportCall("remove", id);
    return this.#call({ name: "remove container", meanMs: CREATE_MS, timeoutMs: CALL_TIMEOUT_MS }, () => {
      const container = this.#machine.containers.get(id);
      if (container !== undefined) this.#machine.remove(container);
    });
  }

  inspectNetwork(name: string): ReturnType<ContainerEngine["inspectNetwork"]> {
    return this.#query("inspect network", () => this.#machine.networks.get(name));
  }

  createNetwork(name: string, subnet: string, options: Readonly<Record<string, string>>): Promise<void> {
    const call = { name: "create network", meanMs: CREATE_MS, timeoutMs: CALL_TIMEOUT_MS };
    return this.#call(call, () => void this.#machine.networks.set(name, { id: name, subnet, members: [], options }));
  }

  removeNetwork(name: string): Promise<void> {
    return this.#query("remove network", () => void this.#machine.networks.delete(name));
  }

  inspectVolume(name: string): Promise<VolumeDriver | undefined> {
    return this.#query("inspect volume", () =>
      this.#machine.volumes.has(name) ? { driver: "local", options: {} } : undefined,
    );
  }

  createVolume(volume: VolumeAssignment): Promise<string> {
    return this.#query("create volume", () => {
      this.#machine.volumes.add(volume.name, true);
      return `/var/lib/docker/volumes/${volume.name}/_data`;
    });
  }

  inspectImage(reference: string): Promise<EngineImage | undefined> {
    return this.#query("inspect image", () => (this.#machine.images.has(reference) ? imageOf(reference) : undefined));
  }

  pullImage(reference: string): Promise<void> {
    const machine = this.#machine;
    const { pullMs, isMissing } = machine.programOf(reference);
    return this.#call({ name: "pull", meanMs: pullMs, timeoutMs: PULL_SILENCE_MS }, () => {
      if (machine.chance.happens(machine.trouble.badPulls))
        throw new EngineError("registry_unreachable", "dial tcp: no route to host");
      if (isMissing === true) throw new EngineError("image_not_found", `${reference} not found`);
      machine.images.add(reference);
    });
  }

  listImages(): Promise<readonly EngineImage[]> {
    return this.#query("list images", () => [...this.#machine.images].map(imageOf));
  }

  removeImage(reference: string): Promise<void> {
    return this.#query("remove image", () => void this.#machine.images.delete(reference));
  }

  events(
    _label: string,
    signal: AbortSignal,
    onOpen: () => void,
    onEvent: (event: EngineEvent) => void,
  ): Promise<never> {
    const machine = this.#machine;
    return new Promise((_resolve, reject) => {
      const later = (run: () => void): void =>
        void machine.scheduler.after(
          EVENT_MS * machine.trouble.slowness + machine.trouble.eventDelayMs * machine.chance.fraction(),
          this.#lifetime,
          run,
        );
      if (signal.aborted) return reject(unreachableError());
      if (!machine.daemon.isAlive) return later(() => reject(unreachableError()));
      const stop = machine.subscribe({
        onEvent: (event) => later(() => (signal.aborted ? undefined : onEvent(event))),
        onDisconnect: () => later(() => reject(unreachableError())),
      });
      signal.addEventListener("abort", () => {
        stop();
        reject(unreachableError());
      });
      later(() => (signal.aborted ? undefined : onOpen()));
    });
  }

  async *logs(id: string): AsyncGenerator<LogChunk> {
    const text = await this.#query("logs", () => `last words of ${this.#requireContainer(id).name}`);
    yield { stream: "stdout", bytes: new TextEncoder().encode(text) };
  }

  exec(): Promise<never> {
    return Promise.reject(new EngineError("invalid", "this engine runs no commands"));
  }

  #reportCall(what: string, id: string): void {
    const container = this.#machine.containers.get(id);
    if (container !== undefined && this.#lifetime.isAlive) this.#machine.observer.asked(what, container);
  }

  #requireContainer(id: string): SimContainer {
    const container = this.#machine.containers.get(id);
    if (container === undefined) throw new EngineError("not_found", `No such container: ${id}`);
    return container;
  }

  /** Waits until the container has stopped, as the daemon does before it responds to a stop. */
  #waitUntilStopped(id: string, timeoutMs: number): Promise<void> {
    const { scheduler, observer: _, daemon } = this.#machine;
    const untilMs = scheduler.nowMs + timeoutMs;
    return new Promise((resolve, reject) => {
      const poll = (): void => {
        if (!daemon.isAlive) return reject(unreachableError());
        if (this.#machine.containers.get(id)?.state !== "running") return resolve();
        if (scheduler.nowMs >= untilMs) return reject(new EngineError("timeout", "stop container: no answer"));
        scheduler.after(100, this.#lifetime, poll);
      };
      poll();
    });
  }

  #query<Result>(name: string, work: () => Result): Promise<Result> {
    return this.#call({ name, meanMs: QUERY_MS, timeoutMs: CALL_TIMEOUT_MS }, work);
  }

  /** Simulates a call. The daemon does the work after a random delay and responds after another. */
  #call<Result>({ name, meanMs, timeoutMs, heldMs = 0 }: Call, work: () => Result): Promise<Result> {
    const { scheduler, chance, trouble, daemon } = this.#machine;
    return new Promise((resolve, reject) => {
      // A dead process makes no calls.
      if (!this.#lifetime.isAlive) return;
      const answer = (afterMs: number, run: () => void): void => void scheduler.after(afterMs, this.#lifetime, run);
      if (!daemon.isAlive) return answer(QUERY_MS, () => reject(unreachableError()));
      const takesMs = heldMs + (meanMs * (0.2 + chance.exponential(0.8)) + 0.1) * trouble.slowness;
      const hangs = chance.happens(trouble.hangs);
      const isDoneThough = chance.happens(0.5);
      const timesOut = hangs || takesMs > timeoutMs;
      if (timesOut)
        answer(timeoutMs, () => reject(new EngineError("timeout", `${name}: no answer within ${timeoutMs / 1_000} s`)));
      if (hangs && !isDoneThough) return;
      const doneMs = heldMs + (takesMs - heldMs) * chance.fraction();
      let isAnswered = timesOut;
      scheduler.after(doneMs, daemon, () => {
        let answered: () => void;
        try {
          const result = work();
          answered = () => resolve(result);
        } catch (error) {
          answered = () => reject(error);
        }
        if (isAnswered) return;
        isAnswered = true;
        answer(takesMs - doneMs, () => (daemon.isAlive ? answered() : reject(unreachableError())));
      });
      // Fail the call if the daemon went down before it responded.
      if (!timesOut)
        answer(takesMs + 1, () => {
          if (isAnswered || daemon.isAlive) return;
          isAnswered = true;
          reject(unreachableError());
        });
    });
  }
}

function unreachableError(): EngineError {
  return new EngineError("unreachable", "the container engine hung up");
}

function toEngineContainer(container: SimContainer): EngineContainer {
  const { id, name, labels, state, startedAtMs, finishedAtMs, exitCode, oomKilled } = container;
  return {
    id,
    name,
    labels,
    state,
    imageId: "",
    ...(state === "exited" ? { exitCode, oomKilled } : {}),
    ...(startedAtMs === undefined ? {} : { startedAtMs }),
    // Only a container with a process ID can be frozen.
    ...(state === "running" && container.request?.task.stackIdleMs !== undefined && { pid: startedAtMs ?? 1 }),
    ...(finishedAtMs === undefined ? {} : { finishedAtMs }),
  };
}

function imageOf(reference: string): EngineImage {
  return { id: `sha256:${reference}`, tags: [reference], createdAtMs: 0, sizeBytes: 1, hasHealthCheck: false };
}

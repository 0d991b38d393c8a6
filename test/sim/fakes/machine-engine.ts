// Holds the containers, images, volumes and networks of a simulated machine, and a daemon that may be down. The agent
// accesses them through engine-port.ts. Invariant checks read them directly.

import type { ImageVolumes } from "#core/model/services/mounts.ts";
import type { ContainerRequest, EngineEvent, EngineNetwork } from "#ports/container-engine.ts";
import { EngineError } from "#ports/container-engine.ts";
import { imageVolumesOf } from "#workers/agent/engine/image-volumes.ts";
import type { HostClock } from "../kernel/host-clock.ts";
import { Lifetime, type Scheduler } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";

/** How the program in an image behaves. */
export type Program = {
  readonly pullMs: number;
  /** The time until its health check passes. Undefined if it never passes. */
  readonly readyMs: number | undefined;
  /**
   * If set, the program exits after about `afterMs` with `exitCode`, or with code 1 at the probability `failureRatio`.
   */
  readonly ends?: {
    readonly afterMs: number;
    readonly exitCode: number;
    readonly failureRatio?: number;
    readonly atMostMs?: number;
  };
  /** The program ignores every signal except SIGKILL. */
  readonly isStubborn?: boolean;
  /** The image is in no registry. */
  readonly isMissing?: boolean;
  /** The paths that the image declares with VOLUME. */
  readonly volumePaths?: readonly string[];
};

export type SimContainer = {
  readonly id: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  request: ContainerRequest | undefined;
  state: "created" | "running" | "exited";
  exitCode: number;
  oomKilled: boolean;
  startedMs: number | undefined;
  startedAtMs: number | undefined;
  finishedAtMs: number | undefined;
  /** The container's health check fails although its image is good. */
  isSick?: boolean;
  imageVolumes?: ImageVolumes;
};

export type EngineFaults = {
  /** The fraction of exit events that are lost. */
  readonly lostEvents: number;
  /** The fraction of calls that hang until they time out. */
  readonly hangs: number;
  /** The fraction of pulls that fail. */
  readonly badPulls: number;
  /** A multiplier for the duration of every operation. */
  readonly slowness: number;
  /** The maximum delay of an event. */
  readonly eventDelayMs: number;
  /** The fraction of container names that a foreign container already uses. */
  readonly takenNames: number;
  /** How long the daemon holds back the start of a container with a lease. */
  readonly lateStartMs: number;
  /** Whether a full disk prevents new containers, and restarts of old ones. */
  readonly isDiskFull: boolean;
};

export const NO_ENGINE_FAULTS: EngineFaults = {
  lostEvents: 0,
  hangs: 0,
  badPulls: 0,
  slowness: 1,
  eventDelayMs: 0,
  takenNames: 0,
  lateStartMs: 0,
  isDiskFull: false,
};

/** Callbacks through which the invariant checks observe the engine. */
export type EngineObserver = {
  readonly created: (container: SimContainer) => void;
  readonly started: (container: SimContainer) => void;
  readonly ended: (container: SimContainer) => void;
  /** The agent asked for a container to be started, updated, stopped, killed or removed. */
  readonly asked: (what: string, container: SimContainer) => void;
};

type EventSubscriber = { readonly onEvent: (event: EngineEvent) => void; readonly onDisconnect: () => void };

export class MachineEngine {
  readonly scheduler: Scheduler;
  readonly chance: SeededRandom;
  readonly clock: HostClock;
  readonly #lifetime: () => Lifetime;
  readonly programOf: (image: string) => Program;
  readonly containers = new Map<string, SimContainer>();
  readonly images = new Set<string>();
  volumes: { has(name: string): boolean; add(name: string, hasLabels: boolean): unknown } = new Set<string>();
  readonly networks = new Map<string, EngineNetwork>();
  readonly #subscribers = new Set<EventSubscriber>();
  readonly #prefix: string;
  #count = 0;
  #daemon = new Lifetime("daemon");
  #trouble: EngineFaults = NO_ENGINE_FAULTS;
  /** The simulation time at which the faults last changed or the daemon restarted. */
  troubledMs = 0;
  observer: EngineObserver = { created: () => {}, started: () => {}, ended: () => {}, asked: () => {} };
  /** Whether the container's parent cgroup is frozen, so that its first process is killed before it runs. */
  isFrozen: (container: SimContainer) => boolean = () => false;

  constructor(
    name: string,
    scheduler: Scheduler,
    chance: SeededRandom,
    clock: HostClock,
    lifetime: () => Lifetime,
    programOf: (image: string) => Program,
  ) {
    this.#prefix = name;
    this.scheduler = scheduler;
    this.chance = chance;
    this.clock = clock;
    this.#lifetime = lifetime;
    this.programOf = programOf;
    this.#daemon = new Lifetime("daemon", lifetime());
  }

  get trouble(): EngineFaults {
    return this.#trouble;
  }

  set trouble(trouble: EngineFaults) {
    this.#trouble = trouble;
    this.troubledMs = this.scheduler.nowMs;
  }

  get daemon(): Lifetime {
    return this.#daemon;
  }

  get running(): readonly SimContainer[] {
    return [...this.containers.values()].filter((container) => container.state === "running");
  }

  /** Creates a container. Rejects the same requests as a real engine. */
  create(request: ContainerRequest): SimContainer {
    const { image, mounts } = request.task.container;
    if (this.trouble.isDiskFull) throw new EngineError("failed", "create container: no space left on device");
    if (this.chance.happens(this.trouble.takenNames)) this.put(request.name, {}, undefined);
    for (const container of this.containers.values())
      if (container.name === request.name)
        throw new EngineError("name_taken", `the name ${request.name} is already in use`);
    if (!this.images.has(image)) throw new EngineError("image_not_found", `no such image: ${image}`);
    if (!this.networks.has(request.network)) throw new EngineError("not_found", `network ${request.network} not found`);
    // Like the real engine, silently create a missing volume as an empty one, without labels.
    for (const mount of mounts) if (mount.kind === "volume") this.volumes.add(mount.volume, false);
    const container = this.put(request.name, request.labels, request);
    for (const { mount } of imageVolumesOf(request, this.programOf(image).volumePaths ?? [])) {
      this.volumes.add(mount.volume, true);
      container.imageVolumes = { ...container.imageVolumes, [mount.target]: mount.volume };
    }
    this.observer.created(container);
    this.emit({ kind: "container", action: "create", containerId: container.id });
    return container;
  }

  /** Adds a container without validation. It may belong to davit or not. */
  put(name: string, labels: Readonly<Record<string, string>>, request: ContainerRequest | undefined): SimContainer {
    const container: SimContainer = {
      id: `${this.#prefix}-${(++this.#count).toString().padStart(4, "0")}`,
      name,
      labels,
      request,
      state: "created",
      exitCode: 0,
      oomKilled: false,
      startedMs: undefined,
      startedAtMs: undefined,
      finishedAtMs: undefined,
    };
    this.containers.set(container.id, container);
    return container;
  }

  start(container: SimContainer): void {
    if (container.state === "running") return;
    if (this.trouble.isDiskFull && container.state === "exited")
      throw new EngineError("failed", "start container: no space left on device");
    if (this.isFrozen(container)) throw new EngineError("failed", "unable to start container process");
    const taken = this.running.find((other) => sharePort(other, container));
    if (taken !== undefined)
      throw new EngineError(
        "port_taken",
        `Bind for 0.0.0.0:${portsOf(container)[0]} failed: port is already allocated`,
      );
    const address = container.request?.task.address;
    if (address !== undefined && this.running.some((other) => other.request?.task.address === address))
      throw new EngineError("failed", `Address already in use: ${address}`);
    container.state = "running";
    container.startedMs = this.scheduler.nowMs;
    container.startedAtMs = this.clock.nowMs();
    container.finishedAtMs = undefined;
    this.observer.started(container);
    this.emit({ kind: "container", action: "start", containerId: container.id });
    this.#scheduleExit(container);
  }

  /** Schedules the container's exit if its program ends. */
  #scheduleExit(container: SimContainer): void {
    const { ends } = this.programOf(container.request?.task.container.image ?? "");
    const startedMs = container.startedMs;
    if (ends === undefined) return;
    const { afterMs, exitCode, failureRatio = 0, atMostMs = Number.POSITIVE_INFINITY } = ends;
    this.scheduler.after(Math.min(this.chance.exponential(afterMs), atMostMs), this.#lifetime(), () => {
      if (container.startedMs === startedMs) this.exit(container, this.chance.happens(failureRatio) ? 1 : exitCode);
    });
  }

  /** Simulates that the container's process exits. */
  exit(container: SimContainer, exitCode: number, oomKilled = false): void {
    if (container.state !== "running") return;
    this.#markExited(container, exitCode, oomKilled);
    if (!this.chance.happens(this.trouble.lostEvents))
      this.emit({ kind: "container", action: "die", containerId: container.id });
  }

  #markExited(container: SimContainer, exitCode: number, oomKilled: boolean): void {
    container.state = "exited";
    container.exitCode = exitCode;
    container.oomKilled = oomKilled;
    container.startedMs = undefined;
    container.finishedAtMs = this.clock.nowMs();
    this.observer.ended(container);
  }

  remove(container: SimContainer): void {
    if (container.state === "running") this.exit(container, 137);
    this.containers.delete(container.id);
    this.emit({ kind: "container", action: "destroy", containerId: container.id });
  }

  subscribe(subscriber: EventSubscriber): () => void {
    this.#subscribers.add(subscriber);
    return () => void this.#subscribers.delete(subscriber);
  }

  emit(event: EngineEvent): void {
    for (const follower of this.#subscribers) follower.onEvent(event);
  }

  /** Stops the daemon. Running containers stop too, unless `keepsContainers` is true. */
  daemonDown(keepsContainers: boolean): void {
    this.#daemon.end();
    for (const follower of this.#subscribers) follower.onDisconnect();
    this.#subscribers.clear();
    if (keepsContainers) return;
    for (const container of this.running) this.#markExited(container, this.chance.oneOf(0, 137, 143), false);
  }

  daemonUp(): void {
    if (this.#daemon.isAlive || !this.#lifetime().isAlive) return;
    this.#daemon = new Lifetime("daemon", this.#lifetime());
    this.troubledMs = this.scheduler.nowMs;
  }

  /** Simulates a power loss: all containers stop, and no events are emitted. */
  powerLost(): void {
    this.#daemon.end();
    this.#subscribers.clear();
    for (const container of this.running) this.#markExited(container, 255, false);
  }

  /** Returns whether the container's health check passes now. */
  probe(containerId: string): { readonly ok: boolean; readonly output: string } {
    const container = this.containers.get(containerId);
    if (container?.startedMs === undefined) return { ok: false, output: "connection refused" };
    const { readyMs } = this.programOf(container.request?.task.container.image ?? "");
    if (readyMs === undefined || container.isSick === true) return { ok: false, output: "HTTP 500" };
    return this.scheduler.nowMs - container.startedMs >= readyMs
      ? { ok: true, output: "" }
      : { ok: false, output: "HTTP 503" };
  }
}

export function portsOf(container: SimContainer): readonly number[] {
  return (container.request?.task.hostPorts ?? []).map((port) => port.published);
}

function sharePort(a: SimContainer, b: SimContainer): boolean {
  const ports = portsOf(a);
  return portsOf(b).some((port) => ports.includes(port));
}

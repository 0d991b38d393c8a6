// Implements an in-memory container engine whose containers exit or hang as the test directs. It records all calls.
// test/agent/engine/behaviours.ts checks that it behaves as Docker does.

import type { VolumeAssignment } from "#core/model/assignments.ts";
import type { ResourceSpec } from "#core/model/services/service-spec.ts";
import type { Clock } from "#ports/clock.ts";
import {
  type ContainerEngine,
  type ContainerRequest,
  type DownloadProgress,
  type EngineCheck,
  type EngineContainer,
  EngineError,
  type EngineErrorKind,
  type EngineEvent,
  type EngineImage,
  type EngineInfo,
  type EngineNetwork,
  type ExecRequest,
  type ExecSession,
  type HostPathsByTarget,
  type LogChunk,
  type LogOptions,
  type RegistryLogin,
  type VolumeDriver,
} from "#ports/container-engine.ts";
import { FakeHealthMonitor } from "./fake-health-monitor.ts";

export type FakeContainer = EngineContainer & {
  readonly request?: ContainerRequest;
  readonly configs?: HostPathsByTarget;
  readonly output?: string;
  /** The output from before its last start. */
  readonly earlierOutput?: string;
};
export type EngineCall = keyof ContainerEngine;

type Listener = {
  readonly label: string;
  readonly onEvent: (event: EngineEvent) => void;
  readonly end: (error: Error) => void;
};

export class FakeEngine implements ContainerEngine {
  startDelayMs = 0;
  readonly #clock: Clock;
  readonly #listeners = new Set<Listener>();
  readonly #faults = new Map<EngineCall, EngineError>();
  readonly #imageChecks = new Map<string, EngineCheck>();
  readonly #monitors = new Map<string, FakeHealthMonitor>();
  #count = 0;
  #pids = 0;
  readonly containersById = new Map<string, FakeContainer>();
  readonly networks = new Map<string, EngineNetwork>();
  readonly volumes = new Set<string>();
  /** A volume without an entry has the local driver and no options. */
  readonly volumeDrivers = new Map<string, VolumeDriver>();
  /** Images on this host, by reference. */
  readonly localImages = new Map<string, EngineImage>();
  /** Images that a pull finds, by reference. */
  readonly registryImages = new Set<string>();
  /** TCP ports that images declare, by reference. */
  readonly declaredPorts = new Map<string, readonly number[]>();
  /** Images that the registry has only for another architecture. */
  readonly foreignImages = new Set<string>();
  /** What each program prints when it starts. */
  outputAtStart = "";
  /** Gives the result of an image's HEALTHCHECK. */
  passesCheck: (container: FakeContainer) => boolean = () => true;
  /** Runs during each pull, which ends when it resolves. */
  duringPull: ((onProgress: (progress: DownloadProgress) => void) => Promise<void>) | undefined;
  /** While true, pulls fail because the registry is unreachable. */
  isRegistryDown = false;
  /** Images whose containers ignore every signal except SIGKILL. */
  readonly stubborn = new Set<string>();
  /** All calls in order, such as "startContainer c1". */
  readonly calls: string[] = [];
  readonly logins: (RegistryLogin | undefined)[] = [];
  /** Handles an exec and resolves to its exit code. If unset, the engine rejects every exec. */
  onExec: ((containerId: string, request: ExecRequest) => Promise<number>) | undefined;

  constructor(clock: Clock, images: readonly string[] = []) {
    this.#clock = clock;
    for (const image of images) this.putImage(image);
  }

  // --- Controls for tests

  /** Adds a local image. An image that had the tag before remains as an untagged image. */
  putImage(reference: string, id = `sha256:${reference}`): void {
    const createdAtMs = this.#clock.nowMs();
    const before = this.localImages.get(reference);
    if (before !== undefined && before.id !== id) this.localImages.set(before.id, { ...before, tags: [] });
    this.localImages.set(reference, {
      id,
      tags: [reference],
      createdAtMs,
      sizeBytes: 1,
      hasHealthCheck: this.#imageChecks.has(reference),
    });
  }

  putImageWithCheck(reference: string, check: EngineCheck): void {
    this.#imageChecks.set(reference, check);
    this.putImage(reference);
  }

  /** Makes every call of this method fail with the given error until `heal` is called. */
  fail(call: EngineCall, fault: EngineErrorKind, message: string): void {
    this.#faults.set(call, new EngineError(fault, message));
  }

  heal(call: EngineCall): void {
    this.#faults.delete(call);
  }

  /** Simulates that a container's process exits. */
  exit(id: string, exitCode: number, more: { readonly oomKilled?: boolean; readonly output?: string } = {}): void {
    this.#markExited(id, exitCode, more);
    this.#emit({ kind: "container", action: "die", containerId: id });
  }

  /** Simulates a `docker stop` from outside davit. */
  stopOutside(id: string, signal: number, exitCode: number): void {
    this.signalOutside(id, signal);
    this.exit(id, exitCode);
  }

  /** Simulates a `docker kill` from outside davit. */
  signalOutside(id: string, number: number): void {
    const atMs = this.#clock.nowMs();
    this.#emit({ kind: "container", action: "kill", containerId: id, signal: { number, atMs } });
  }

  /** Simulates `docker pause` and `docker unpause`. */
  setPaused(id: string, isPaused: boolean): void {
    this.containersById.set(id, { ...this.#requireContainer(id), state: isPaused ? "paused" : "running" });
    this.#monitors.get(id)?.[isPaused ? "stop" : "resume"]();
    this.#emit({ kind: "container", action: isPaused ? "pause" : "unpause", containerId: id });
  }

  /** Like `exit`, but emits no event, as if the engine was down or the event was lost. */
  exitWithoutEvent(id: string, exitCode: number): void {
    this.#markExited(id, exitCode, {});
  }

  /** Simulates that a container is removed from outside davit. */
  removeOutside(id: string): void {
    const container = this.containersById.get(id);
    this.#monitors.get(id)?.stop();
    this.containersById.delete(id);
    this.#emit({ kind: "container", action: "destroy", containerId: id }, container);
  }

  /** Simulates that the engine goes down: all event streams end with an error. */
  disconnect(): void {
    for (const listener of this.#listeners) listener.end(new EngineError("unreachable", "the engine hung up"));
  }

  /** Adds a pre-existing container. */
  addContainer(container: FakeContainer): void {
    this.containersById.set(container.id, container);
  }

  get running(): readonly FakeContainer[] {
    return [...this.containersById.values()].filter((container) => container.state === "running");
  }

  /** The containers that run or are paused. */
  get withProcess(): readonly FakeContainer[] {
    return [...this.containersById.values()].filter(hasProcess);
  }

  // --- ContainerEngine implementation

  async ping(): Promise<void> {
    this.#recordCall("ping");
  }

  async info(): Promise<EngineInfo> {
    this.#recordCall("info");
    return {
      version: "20.10.24",
      labels: {},
      os: "linux",
      arch: "x86_64",
      kernel: "6.1.0",
      cpus: 2,
      memoryBytes: 4 * 1024 ** 3,
      rootDir: "/var/lib/docker",
    };
  }

  async listContainers(label: string): Promise<readonly EngineContainer[]> {
    this.#recordCall("listContainers", label);
    return [...this.containersById.values()]
      .filter((container) => hasLabel(container, label))
      .map(({ id, name, labels, state, imageId }) => ({ id, name, labels, state, imageId }));
  }

  async inspectContainer(id: string): Promise<EngineContainer | undefined> {
    this.#recordCall("inspectContainer", id);
    return this.containersById.get(id);
  }

  async createContainer(request: ContainerRequest, configs: HostPathsByTarget): Promise<string> {
    this.#recordCall("createContainer", request.name);
    const { image } = request.task.container;
    if ([...this.containersById.values()].some((container) => container.name === request.name))
      throw new EngineError("name_taken", `the name ${request.name} is already in use`);
    if (!this.localImages.has(image)) throw new EngineError("image_not_found", `no such image: ${image}`);
    if (!this.networks.has(request.network)) throw new EngineError("not_found", `network ${request.network} not found`);
    // Like the real engine, silently create a missing volume as an empty one.
    for (const mount of request.task.container.mounts) if (mount.kind === "volume") this.volumes.add(mount.volume);
    const id = `c${++this.#count}`;
    this.containersById.set(id, {
      id,
      name: request.name,
      labels: request.labels,
      state: "created",
      imageId: this.localImages.get(image)?.id ?? `sha256:${image}`,
      exposedPorts: this.declaredPorts.get(image) ?? [],
      ...this.#checkOf(request),
      request,
      configs,
    });
    this.#emit({ kind: "container", action: "create", containerId: id });
    return id;
  }

  async startContainer(id: string): Promise<void> {
    this.#recordCall("startContainer", id);
    const container = this.#requireContainer(id);
    if (container.state === "running") return;
    if (container.state === "paused") throw new EngineError("conflict", "cannot start a paused container");
    const taken = this.withProcess
      .flatMap((other) => other.request?.task.hostPorts ?? [])
      .find((port) => container.request?.task.hostPorts.some((own) => own.published === port.published));
    if (taken !== undefined)
      throw new EngineError("port_taken", `Bind for 0.0.0.0:${taken.published} failed: port is already allocated`);
    const startedAtMs = this.#clock.nowMs();
    if (this.startDelayMs > 0) await new Promise<void>((resolve) => this.#clock.after(this.startDelayMs, resolve));
    const { exitCode: _exitCode, oomKilled: _oomKilled, ...unstarted } = container;
    const isAgain = container.startedAtMs !== undefined;
    this.containersById.set(id, {
      ...unstarted,
      state: "running",
      // Two real starts are never in the same millisecond.
      startedAtMs: startedAtMs === container.startedAtMs ? startedAtMs + 1 : startedAtMs,
      pid: ++this.#pids,
      output: isAgain ? this.outputAtStart : (container.output ?? this.outputAtStart),
      ...(isAgain && { earlierOutput: `${container.earlierOutput ?? ""}${container.output ?? ""}` }),
    });
    this.#startMonitor(container);
    this.#emit({ kind: "container", action: "start", containerId: id });
  }

  async updateContainer(id: string, resources: ResourceSpec): Promise<void> {
    this.#recordCall("updateContainer", id);
    const container = this.containersById.get(id);
    if (container?.request === undefined) throw new EngineError("not_found", `no such container: ${id}`);
    const request = { ...container.request, task: { ...container.request.task, resources } };
    this.containersById.set(id, { ...container, request });
  }

  async stopContainer(id: string, graceMs?: number): Promise<void> {
    this.#recordCall("stopContainer", id);
    const container = this.containersById.get(id);
    if (container === undefined || !hasProcess(container)) return;
    if (container.state === "paused") this.setPaused(id, false);
    this.signalOutside(id, 15);
    if (!this.stubborn.has(container.request?.task.container.image ?? "")) return this.exit(id, 143);
    await this.#clock.sleep(graceMs ?? 10_000);
    this.#kill(id);
  }

  async killContainer(id: string): Promise<void> {
    this.#recordCall("killContainer", id);
    this.#kill(id);
  }

  async removeContainer(id: string): Promise<void> {
    this.#recordCall("removeContainer", id);
    this.#kill(id);
    if (this.containersById.has(id)) this.removeOutside(id);
  }

  async inspectNetwork(name: string): Promise<EngineNetwork | undefined> {
    this.#recordCall("inspectNetwork", name);
    const network = this.networks.get(name);
    return network && { ...network, members: this.#membersOf(name) };
  }

  async createNetwork(name: string, subnet: string, options: Readonly<Record<string, string>>): Promise<void> {
    this.#recordCall("createNetwork", name);
    if (this.networks.has(name)) throw new EngineError("conflict", `network with name ${name} already exists`);
    this.networks.set(name, { id: name, subnet, members: [], options });
  }

  async removeNetwork(name: string): Promise<void> {
    this.#recordCall("removeNetwork", name);
    if (this.#membersOf(name).length > 0) throw new EngineError("failed", `network ${name} has active endpoints`);
    this.networks.delete(name);
  }

  async inspectVolume(name: string): Promise<VolumeDriver | undefined> {
    this.#recordCall("inspectVolume", name);
    return this.volumes.has(name) ? (this.volumeDrivers.get(name) ?? { driver: "local", options: {} }) : undefined;
  }

  async createVolume(volume: VolumeAssignment): Promise<string> {
    this.#recordCall("createVolume", volume.name);
    if (!this.volumes.has(volume.name))
      this.volumeDrivers.set(volume.name, { driver: volume.driver, options: volume.driverOpts });
    this.volumes.add(volume.name);
    return `/var/lib/docker/volumes/${volume.name}/_data`;
  }

  async inspectImage(reference: string): Promise<EngineImage | undefined> {
    this.#recordCall("inspectImage", reference);
    if (reference === "") throw new EngineError("unreachable", "Docker redirects a request with an empty image name");
    return this.localImages.get(reference) ?? [...this.localImages.values()].find(({ id }) => id === reference);
  }

  async pullImage(
    reference: string,
    login: RegistryLogin | undefined,
    onProgress: (progress: DownloadProgress) => void,
  ): Promise<void> {
    this.#recordCall("pullImage", reference);
    await this.duringPull?.(onProgress);
    this.logins.push(login);
    if (this.isRegistryDown) throw new EngineError("registry_unreachable", "dial tcp: no route to host");
    if (this.foreignImages.has(reference))
      throw new EngineError("wrong_platform", "no matching manifest for linux/amd64 in the manifest list entries");
    if (!this.registryImages.has(reference)) throw new EngineError("image_not_found", `${reference} not found`);
    this.putImage(reference);
    const image = this.localImages.get(reference);
    if (image !== undefined) this.localImages.set(reference, { ...image, digest: image.id });
  }

  async listImages(): Promise<readonly EngineImage[]> {
    this.#recordCall("listImages");
    return [...this.localImages.values()];
  }

  async removeImage(reference: string): Promise<void> {
    this.#recordCall("removeImage", reference);
    const id = this.localImages.get(reference)?.id;
    const isLastName = [...this.localImages.values()].filter((image) => image.id === id).length === 1;
    if (isLastName && this.containersById.values().some(({ imageId }) => imageId === id))
      throw new EngineError("conflict", `unable to remove ${reference}: a container is using it`);
    this.localImages.delete(reference);
  }

  events(
    label: string,
    signal: AbortSignal,
    onOpen: () => void,
    onEvent: (event: EngineEvent) => void,
  ): Promise<never> {
    return new Promise((_resolve, reject) => {
      this.#recordCall("events", label);
      signal.throwIfAborted();
      const listener = { label, onEvent, end: reject };
      this.#listeners.add(listener);
      signal.addEventListener("abort", () => {
        this.#listeners.delete(listener);
        reject(new EngineError("unreachable", "the container engine hung up"));
      });
      onOpen();
    });
  }

  async *logs(id: string, { sinceMs }: LogOptions): AsyncGenerator<LogChunk> {
    this.#recordCall("logs", id);
    const { earlierOutput = "", output = "" } = this.#requireContainer(id);
    const text = sinceMs === undefined ? earlierOutput + output : output;
    if (text !== "") yield { stream: "stdout", bytes: new TextEncoder().encode(text) };
  }

  async exec(containerId: string, request: ExecRequest): Promise<ExecSession> {
    this.#recordCall("exec", `${containerId} ${request.argv.join(" ")}`);
    if (this.onExec === undefined) throw new EngineError("invalid", "this engine runs no commands");
    if (this.#requireContainer(containerId).state !== "running")
      throw new EngineError("conflict", `container ${containerId} is not running`);
    const exited = this.onExec(containerId, request);
    return { write: () => {}, end: () => {}, resize: async () => {}, exited, close: () => {} };
  }

  #recordCall(call: EngineCall, subject = ""): void {
    this.calls.push(subject === "" ? call : `${call} ${subject}`);
    const fault = this.#faults.get(call);
    if (fault !== undefined) throw fault;
  }

  #requireContainer(id: string): FakeContainer {
    const container = this.containersById.get(id);
    if (container === undefined) throw new EngineError("not_found", `No such container: ${id}`);
    return container;
  }

  #membersOf(network: string): EngineNetwork["members"] {
    const started = this.withProcess.flatMap(({ id, request }) =>
      request?.network === network && request.task.container.networkMode === undefined
        ? { containerId: id, address: request.task.address, mac: "" }
        : [],
    );
    return [...(this.networks.get(network)?.members ?? []), ...started];
  }

  #checkOf({ task: { container, health, imageCheck = [] } }: ContainerRequest): Pick<EngineContainer, "engineCheck"> {
    const check = health.probe.kind === "image" ? this.#imageChecks.get(container.image) : undefined;
    const overrides = Object.fromEntries(imageCheck.map((name) => [name, health[name]]));
    return check === undefined ? {} : { engineCheck: { ...check, ...overrides } };
  }

  #startMonitor({ id, engineCheck }: FakeContainer): void {
    if (engineCheck === undefined) return;
    const monitor = new FakeHealthMonitor(this.#clock, engineCheck, {
      passes: () => this.passesCheck(this.#requireContainer(id)),
      onHealth: (engineHealth, hasEvent) => {
        this.containersById.set(id, { ...this.#requireContainer(id), engineHealth });
        if (hasEvent)
          this.#emit({ kind: "container", action: `health_status: ${engineHealth.status}`, containerId: id });
      },
    });
    this.#monitors.set(id, monitor);
  }

  #kill(id: string): void {
    if (hasProcess(this.containersById.get(id))) this.stopOutside(id, 9, 137);
  }

  #markExited(id: string, exitCode: number, more: Partial<FakeContainer>): void {
    this.#monitors.get(id)?.stop();
    const { pid: _pid, ...container } = this.#requireContainer(id);
    this.containersById.set(id, {
      ...container,
      state: "exited",
      exitCode,
      finishedAtMs: this.#clock.nowMs(),
      ...more,
    });
  }

  #emit(event: EngineEvent & { kind: "container" }, container = this.containersById.get(event.containerId)): void {
    for (const { label, onEvent } of this.#listeners) if (hasLabel(container, label)) onEvent(event);
  }
}

function hasProcess(container: EngineContainer | undefined): boolean {
  return container?.state === "running" || container?.state === "paused";
}

function hasLabel(container: EngineContainer | undefined, label: string): boolean {
  const [key = "", value = ""] = label.split("=");
  return container?.labels[key] === value;
}

// Implements the ContainerEngine interface with Docker's HTTP API on its Unix socket. Each method makes one or two API
// calls and contains no scheduling logic.

import type { VolumeAssignment } from "#core/model/assignments.ts";
import { copyNameOf, splitDigest, withTag } from "#core/model/services/image.ts";
import type { ResourceSpec } from "#core/model/services/service-spec.ts";
import {
  type AttachRequest,
  type ContainerEngine,
  type ContainerRequest,
  type DownloadProgress,
  type EngineContainer,
  EngineError,
  type EngineEvent,
  type EngineImage,
  type EngineInfo,
  type EngineNetwork,
  type ExecRequest,
  type ExecSession,
  type HostPathsByTarget,
  type ImageArchives,
  type LogChunk,
  type LogOptions,
  type RegistryLogin,
  type VolumeDriver,
} from "#ports/container-engine.ts";
import { startAttached } from "./attach.ts";
import { ContainerdCheck } from "./containerd-check.ts";
import {
  describeUnsupportedOptions,
  FIRST_API_WITH_SUBPATHS,
  renderCreateBody,
  renderUpdateBody,
} from "./create-body.ts";
import { DaemonFacts } from "./daemon-facts.ts";
import { startExec } from "./exec.ts";
import { bodyOf, CALL_TIMEOUT_MS, EngineHttp, PING_TIMEOUT_MS } from "./http-client.ts";
import { loadImage, saveImage } from "./image-archives.ts";
import { withCheckAdopted, withMinimumIntervals } from "./image-health.ts";
import { blankedLabels } from "./image-labels.ts";
import { registryAuthHeader, splitReference } from "./image-reference.ts";
import { findEmptyImageVolumes, imageVolumesOf } from "./image-volumes.ts";
import { classifyPullError } from "./pull-errors.ts";
import { HOST_GATEWAY } from "./runtime-config.ts";
import { createProgressCheck, parseProgressOrThrow, LogFrameDecoder, readJsonLines } from "./streams.ts";
import { prepareSubpaths } from "./subpaths.ts";
import {
  type EventJson,
  type ImageJson,
  type InfoJson,
  type ContainerInspectJson,
  type ContainerListJson,
  type NetworkJson,
  readContainer,
  readEvent,
  readImage,
  readListedContainer,
  readNetworkMembers,
  readRegistrySettings,
} from "./wire.ts";

/**
 * Timeout for creating or starting a container. With thirty containers at once on a busy host, the disk, network and
 * runtime can take tens of seconds.
 */
const START_TIMEOUT_MS = 120_000;
/** Extra time after the grace period for Docker to report that the container has stopped. */
const STOP_MARGIN_MS = 15_000;
/** Timeout for a stop if the caller gives no grace period. Docker then uses the container's own grace period. */
const FALLBACK_STOP_TIMEOUT_MS = 660_000;
/** A pull is aborted if it reports no progress for this long. */
const PULL_IDLE_TIMEOUT_MS = 120_000;

/**
 * The events that change a container's state. Exec events are excluded, because command probes would flood the stream
 * with them.
 */
const CONTAINER_EVENTS = ["create", "start", "kill", "die", "pause", "unpause", "destroy", "health_status"];

export class DockerEngine implements ContainerEngine, ImageArchives {
  readonly #http: EngineHttp;
  readonly #containerdCheck: ContainerdCheck;
  readonly #daemon: DaemonFacts;

  constructor(socketPath: string, containerdTimeoutMs: number = PING_TIMEOUT_MS) {
    this.#http = new EngineHttp(socketPath);
    this.#containerdCheck = new ContainerdCheck(socketPath, containerdTimeoutMs);
    this.#daemon = new DaemonFacts(socketPath);
  }

  async ping(): Promise<void> {
    await this.#http.negotiateApiVersion();
    await this.#containerdCheck.run();
  }

  async info(): Promise<EngineInfo> {
    const info = (await this.#http.json("/info", { description: "read the container engine's info" })) as InfoJson;
    const hasContainerdStore = info.DriverStatus?.flat().includes("io.containerd.snapshotter.v1") === true;
    return {
      version: info.ServerVersion,
      labels: Object.fromEntries(
        (info.Labels ?? []).map((label) => [label.split("=")[0] ?? label, label.slice(label.indexOf("=") + 1)]),
      ),
      os: info.OSType,
      arch: info.Architecture,
      kernel: info.KernelVersion,
      cpus: info.NCPU,
      memoryBytes: info.MemTotal,
      rootDir: info.DockerRootDir,
      imageDir: hasContainerdStore ? await this.#daemon.containerdDir() : undefined,
      cgroupDriver: info.CgroupDriver,
      registries: readRegistrySettings(info),
    };
  }

  async listContainers(label: string): Promise<readonly EngineContainer[]> {
    const query = { all: "1", filters: JSON.stringify({ label: [label] }) };
    const list = (await this.#http.json("/containers/json", {
      query,
      description: "list containers",
    })) as readonly ContainerListJson[];
    return list.map(readListedContainer);
  }

  async inspectContainer(id: string): Promise<EngineContainer | undefined> {
    const json = await ignoreEngineErrors(
      this.#http.json(`/containers/${id}/json`, { description: `inspect container ${id.slice(0, 12)}` }),
    );
    return json === undefined ? undefined : readContainer(json as ContainerInspectJson);
  }

  async createContainer(assigned: ContainerRequest, configs: HostPathsByTarget): Promise<string> {
    const request = await this.#withSubpaths(assigned);
    const engine = {
      apiVersion: await this.#http.version(),
      openFilesLimit: await this.#daemon.openFilesLimit(),
      hostGateway: await this.#hostGateway(request),
      cgroupDriver: request.task.stackIdleMs === undefined ? undefined : (await this.info()).cgroupDriver,
    };
    const unsupported = describeUnsupportedOptions(request.task.container, engine.apiVersion);
    if (unsupported !== undefined) throw new EngineError("invalid", unsupported);
    const created = (await this.#http.json("/containers/create", {
      method: "POST",
      query: { name: request.name },
      body: renderCreateBody(await this.#withImageSettings(request), configs, engine),
      timeoutMs: START_TIMEOUT_MS,
      description: `create container ${request.name}`,
    })) as { readonly Id: string };
    return created.Id;
  }

  /** Returns the host's address on Docker's default bridge. Docker 28 forgets it for `host-gateway` at each reload. */
  async #hostGateway({ task }: ContainerRequest): Promise<string | undefined> {
    const isNeeded = task.container.runtime.extraHosts?.some((entry) => HOST_GATEWAY.test(entry)) === true;
    if (!isNeeded || (await this.#daemon.hasOwnHostGateway())) return undefined;
    const json = await ignoreEngineErrors(
      this.#http.json("/networks/bridge", { description: "inspect network bridge" }),
    );
    return (json as NetworkJson | undefined)?.IPAM?.Config?.find(({ Gateway = "" }) => Gateway.includes("."))?.Gateway;
  }

  async #withSubpaths(request: ContainerRequest): Promise<ContainerRequest> {
    const { task } = request;
    const mounts = await prepareSubpaths(task, {
      supportsSubpaths: Number((await this.#http.version()).split(".")[1]) >= FIRST_API_WITH_SUBPATHS,
      pathOf: async (name) => {
        const json = await this.#http.json(`/volumes/${encodeURIComponent(name)}`, {
          description: `inspect volume ${name}`,
        });
        return (json as { readonly Mountpoint: string }).Mountpoint;
      },
    });
    return { ...request, task: { ...task, container: { ...task.container, mounts } } };
  }

  async #withImageSettings(request: ContainerRequest): Promise<ContainerRequest> {
    const { task } = request;
    const image = await this.inspectImage(task.container.image);
    const volumes = imageVolumesOf(request, image?.volumes ?? []);
    for (const { volume } of volumes) await this.createVolume(volume);
    const mounts = [...task.container.mounts, ...volumes.map(({ mount }) => mount)];
    const labels = { ...blankedLabels(image?.labelNames ?? []), ...task.container.labels };
    const container = { ...task.container, image: localNameOf(task.container.image, image), mounts, labels };
    const withImage = { ...withMinimumIntervals(task, image?.healthIntervals), container };
    return withCheckAdopted({ ...request, task: withImage }, image?.check);
  }

  async startContainer(id: string): Promise<void> {
    await this.#post(`/containers/${id}/start`, {}, START_TIMEOUT_MS, "start container");
  }

  async updateContainer(id: string, resources: ResourceSpec, memorySwapBytes: number | undefined): Promise<void> {
    await this.#http.json(`/containers/${id}/update`, {
      method: "POST",
      body: renderUpdateBody(resources, memorySwapBytes),
      description: `change the limits of container ${id.slice(0, 12)}`,
    });
  }

  async stopContainer(id: string, graceMs?: number): Promise<void> {
    const query: Record<string, string> = graceMs === undefined ? {} : { t: String(Math.ceil(graceMs / 1_000)) };
    const timeoutMs = graceMs === undefined ? FALLBACK_STOP_TIMEOUT_MS : graceMs + STOP_MARGIN_MS;
    await ignoreEngineErrors(this.#post(`/containers/${id}/stop`, query, timeoutMs, "stop container"));
  }

  async killContainer(id: string): Promise<void> {
    await ignoreEngineErrors(this.#post(`/containers/${id}/kill`, {}, CALL_TIMEOUT_MS, "kill container"), [
      "not_found",
      "conflict",
    ]);
  }

  async removeContainer(id: string): Promise<void> {
    const description = `remove container ${id.slice(0, 12)}`;
    const container = await ignoreEngineErrors(this.#http.json(`/containers/${id}/json`, { description }));
    await ignoreEngineErrors(
      this.#http.json(`/containers/${id}`, { method: "DELETE", query: { force: "1" }, description }),
    );
    if (container === undefined) return;
    // Docker refuses to remove a volume that another container of the task still uses; that conflict is ignored.
    for (const name of await findEmptyImageVolumes(container as ContainerInspectJson))
      await ignoreEngineErrors(
        this.#http.json(`/volumes/${name}`, { method: "DELETE", description: `remove volume ${name}` }),
        ["not_found", "conflict"],
      );
  }

  async #post(
    path: string,
    query: Readonly<Record<string, string>>,
    timeoutMs: number,
    description: string,
  ): Promise<void> {
    await this.#http.json(path, { method: "POST", query, timeoutMs, description });
  }

  async inspectNetwork(name: string): Promise<EngineNetwork | undefined> {
    const json = (await ignoreEngineErrors(
      this.#http.json(`/networks/${name}`, { description: `inspect network ${name}` }),
    )) as NetworkJson | undefined;
    if (json === undefined) return undefined;
    return {
      id: json.Id,
      subnet: json.IPAM?.Config?.[0]?.Subnet ?? "",
      members: readNetworkMembers(json),
      options: json.Options ?? {},
    };
  }

  async createNetwork(
    name: string,
    subnet: string,
    options: Readonly<Record<string, string>>,
    labels: Readonly<Record<string, string>>,
  ): Promise<void> {
    const gateway = subnet.replace(/\d+\/\d+$/, "1");
    const body = {
      Name: name,
      CheckDuplicate: true,
      Driver: "bridge",
      IPAM: { Driver: "default", Config: [{ Subnet: subnet, Gateway: gateway }] },
      Options: options,
      Labels: labels,
    };
    await this.#http.json("/networks/create", {
      method: "POST",
      body,
      description: `create network ${name} with ${subnet}`,
    });
  }

  async removeNetwork(name: string): Promise<void> {
    await ignoreEngineErrors(
      this.#http.json(`/networks/${name}`, { method: "DELETE", description: `remove network ${name}` }),
    );
  }

  async inspectVolume(name: string): Promise<VolumeDriver | undefined> {
    const json = await ignoreEngineErrors(
      this.#http.json(`/volumes/${encodeURIComponent(name)}`, { description: `inspect volume ${name}` }),
    );
    if (json === undefined) return undefined;
    const { Driver, Options } = json as { readonly Driver: string; readonly Options?: VolumeDriver["options"] | null };
    return { driver: Driver, options: Options ?? {} };
  }

  async createVolume(volume: VolumeAssignment): Promise<string> {
    const body = { Name: volume.name, Driver: volume.driver, DriverOpts: volume.driverOpts, Labels: volume.labels };
    const created = (await this.#http.json("/volumes/create", {
      method: "POST",
      body,
      timeoutMs: START_TIMEOUT_MS,
      description: `create volume ${volume.name}`,
    })) as { readonly Mountpoint: string };
    return created.Mountpoint;
  }

  /** A reference with a digest also finds the copy from another node. So do creating, saving and removing. */
  async inspectImage(reference: string): Promise<EngineImage | undefined> {
    const copyName = copyNameOf(reference);
    const image = await this.#inspectName(reference);
    return image ?? (copyName === undefined ? undefined : await this.#inspectName(copyName));
  }

  async #inspectName(reference: string): Promise<EngineImage | undefined> {
    const json = await ignoreEngineErrors(
      this.#http.json(`/images/${reference}/json`, { description: `inspect image ${reference}` }),
    );
    return json === undefined ? undefined : readImage(json as ImageJson);
  }

  async pullImage(
    reference: string,
    login: RegistryLogin | undefined,
    onProgress: (progress: DownloadProgress) => void,
  ): Promise<void> {
    const { repository, tag } = splitReference(reference);
    const description = `pull image ${reference}`;
    const auth = login === undefined ? {} : { "x-registry-auth": registryAuthHeader(reference, login) };
    const idleAbort = new AbortController();
    const abortPull = (): void =>
      idleAbort.abort(new EngineError("timeout", `${description}: no progress for ${PULL_IDLE_TIMEOUT_MS / 1_000} s`));
    const timer = setTimeout(abortPull, PULL_IDLE_TIMEOUT_MS);
    try {
      const call = {
        method: "POST",
        query: { fromImage: repository, tag },
        headers: auth,
        timeoutMs: 0,
        signal: idleAbort.signal,
        description,
        classifyError: (status: number, message: string) => classifyPullError(message, status),
      } as const;
      const response = await this.#http.open("/images/create", call);
      const bytesByLayer = new Map<string, number>();
      const isProgress = createProgressCheck();
      let receivedBytes = 0;
      for await (const line of readJsonLines(bodyOf(response, call))) {
        if (isProgress(line)) timer.refresh();
        const layer = parseProgressOrThrow(line, description, classifyPullError);
        if (layer === undefined) continue;
        receivedBytes += layer.receivedBytes - (bytesByLayer.get(layer.id) ?? 0);
        bytesByLayer.set(layer.id, layer.receivedBytes);
        onProgress({ receivedBytes });
      }
    } catch (error) {
      throw idleAbort.signal.aborted ? (idleAbort.signal.reason as Error) : error;
    } finally {
      clearTimeout(timer);
    }
    await this.#tagPulledImage(reference);
  }

  /**
   * Tags an image that was pulled by digest, which Docker leaves untagged. A new service can then find the image by its
   * tag while the registry is down.
   */
  async #tagPulledImage(reference: string): Promise<void> {
    const { name, digest } = splitDigest(reference);
    if (digest === undefined || name !== withTag(name)) return;
    const { repository, tag } = splitReference(name);
    await this.#post(`/images/${reference}/tag`, { repo: repository, tag }, CALL_TIMEOUT_MS, `tag image ${name}`);
  }

  loadImage(archive: AsyncIterable<Uint8Array>): Promise<void> {
    return loadImage(this.#http, archive);
  }

  async *saveImage(reference: string, signal: AbortSignal): AsyncIterable<Uint8Array> {
    yield* saveImage(this.#http, localNameOf(reference, await this.inspectImage(reference)), signal);
  }

  async listImages(): Promise<readonly EngineImage[]> {
    const list = (await this.#http.json("/images/json", { description: "list images" })) as readonly {
      readonly Id: string;
      readonly RepoTags?: readonly string[] | null;
      readonly Created: number;
      readonly Size: number;
    }[];
    return list.map((image) => ({
      id: image.Id,
      tags: image.RepoTags ?? [],
      createdAtMs: image.Created * 1_000,
      sizeBytes: image.Size,
      hasHealthCheck: false,
    }));
  }

  async removeImage(reference: string): Promise<void> {
    for (const name of [reference, copyNameOf(reference) ?? []].flat())
      await ignoreEngineErrors(
        this.#http.json(`/images/${name}`, { method: "DELETE", description: `remove image ${reference}` }),
        ["not_found", "image_not_found"],
      );
  }

  async events(
    label: string,
    signal: AbortSignal,
    onOpen: () => void,
    onEvent: (event: EngineEvent) => void,
  ): Promise<never> {
    const query = { filters: JSON.stringify({ label: [label], type: ["container"], event: CONTAINER_EVENTS }) };
    const call = { query, timeoutMs: 0, signal, description: "follow the engine's events" };
    const response = await this.#http.open("/events", call);
    onOpen();
    for await (const line of readJsonLines(bodyOf(response, call))) {
      const event = readEvent(line as EventJson);
      if (event !== undefined) onEvent(event);
    }
    throw new EngineError("unreachable", "follow the engine's events: the connection ended");
  }

  async *logs(id: string, options: LogOptions, signal: AbortSignal): AsyncGenerator<LogChunk> {
    const query: Record<string, string> = {
      stdout: "1",
      stderr: "1",
      timestamps: options.timestamps ? "1" : "0",
      follow: options.follow ? "1" : "0",
    };
    if (options.tail !== undefined) query["tail"] = String(options.tail);
    if (options.sinceMs !== undefined) query["since"] = (options.sinceMs / 1_000).toFixed(3);
    const call = { query, timeoutMs: 0, signal, description: `read logs of ${id.slice(0, 12)}` };
    const response = await this.#http.open(`/containers/${id}/logs`, call);
    const decoder = new LogFrameDecoder();
    for await (const bytes of bodyOf(response, call)) {
      if (options.tty) yield { stream: "stdout", bytes };
      else yield* decoder.push(bytes);
    }
  }

  exec(
    containerId: string,
    request: ExecRequest,
    onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void,
  ): Promise<ExecSession> {
    return startExec(this.#http, containerId, request, onOutput);
  }

  startAttached(
    containerId: string,
    request: AttachRequest,
    onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void,
  ): Promise<ExecSession> {
    return startAttached(this.#http, this, containerId, request, onOutput);
  }
}

/** Resolves with the result, or with undefined if the error's kind is one of `ignoredKinds` (default: not found). */
export async function ignoreEngineErrors<Result>(
  call: Promise<Result>,
  ignoredKinds: readonly string[] = ["not_found", "image_not_found"],
): Promise<Result | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof EngineError && ignoredKinds.includes(error.kind)) return undefined;
    throw error;
  }
}

/** Returns the name by which Docker knows the image that was found for a reference. */
function localNameOf(reference: string, image: EngineImage | undefined): string {
  return image?.tags.find((tag) => tag === copyNameOf(reference)) ?? reference;
}

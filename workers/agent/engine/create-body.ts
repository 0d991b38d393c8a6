// Renders a task as the body of Docker's create-container request. Also detects options that an old Docker does not
// support: it would silently ignore them, so they must be rejected first. Docker's own restart policy is always off,
// and an init process is added only on request. Has no side effects, so tests see exactly what is sent.

import { invariant } from "#core/base/invariant.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type {
  BindMount,
  ConfigMount,
  FolderMount,
  Mount,
  SecretMount,
  TmpfsMount,
  VolumeMount,
} from "#core/model/services/mounts.ts";
import type { ContainerSpec, HealthTimingField, ResourceSpec } from "#core/model/services/service-spec.ts";
import type { HostPathsByTarget, ContainerRequest } from "#ports/container-engine.ts";
import { adaptToEngine, type EngineTraits, omitUndefined, runtimeConfig } from "./runtime-config.ts";

/** The default log limit per container: three files of 10 MB. */
const DEFAULT_LOGGING = { Type: "json-file", Config: { "max-size": "10m", "max-file": "3" } };
const NANOS_PER_CPU = 1e9;
/** The parent cgroup of all stacks that sleep, which lets them have one limit together (workers/agent/swap). */
export const STACK_SLICE = "davit_sleep.slice";
/** The path of the DNS resolver configuration inside a container. */
export const RESOLV_CONF = "/etc/resolv.conf";

/**
 * Returns the body of POST /containers/create. Unset options are omitted, so Docker's defaults apply. `hostPaths` maps a
 * path in the container to its source path on the host, for configs, secrets, folders and resolv.conf.
 */
export function renderCreateBody(
  request: ContainerRequest,
  hostPaths: HostPathsByTarget,
  engine: EngineTraits = {},
): Readonly<Record<string, unknown>> {
  const { task } = request;
  const { container } = task;
  const { runtime, endpoint } = adaptToEngine(container, engine);
  const networking = {
    EndpointsConfig: { [request.network]: { IPAMConfig: { IPv4Address: task.address }, ...endpoint } },
  };
  return omitUndefined({
    Image: container.image,
    Hostname: container.hostname,
    Domainname: container.domainname,
    User: container.user,
    WorkingDir: container.workingDir,
    Entrypoint: container.entrypoint,
    Cmd: container.command,
    Env: Object.entries(container.env).map(([name, value]) => `${name}=${value}`),
    Labels: { ...container.labels, ...request.labels },
    Tty: container.tty,
    OpenStdin: container.openStdin,
    StdinOnce: task.isOneOff,
    StopSignal: container.stopSignal,
    StopTimeout: Math.ceil(container.stopGraceMs / 1_000),
    // Disable the image's health check unless the task uses it. Otherwise it would run in addition to the agent's
    // probes.
    Healthcheck: task.health.probe.kind === "image" ? healthOverrides(task) : { Test: ["NONE"] },
    ExposedPorts: Object.fromEntries(task.hostPorts.map((port) => [`${port.target}/${port.protocol}`, {}])),
    HostConfig: { ...hostConfig(request, hostPaths), ...runtimeConfig(runtime), ...stackParent(task, engine) },
    NetworkingConfig: container.networkMode === undefined ? networking : undefined,
  });
}

function stackParent({ stackIdleMs }: TaskAssignment, { cgroupDriver }: EngineTraits): { CgroupParent?: string } {
  if (stackIdleMs === undefined) return {};
  return { CgroupParent: cgroupDriver === "systemd" ? STACK_SLICE : `/${STACK_SLICE}` };
}

function hostConfig(request: ContainerRequest, hostPaths: HostPathsByTarget): Readonly<Record<string, unknown>> {
  const { task, network } = request;
  const { container, resources } = task;
  const { logging } = container;
  const resolvConfPath = hostPaths[RESOLV_CONF];
  const autoCreatedBinds = container.mounts.filter(
    (mount) => mount.kind === "bind" && mount.createSource === true,
  ) as BindMount[];
  // In most Docker versions, `Mounts` supports only size and mode for a tmpfs. Mounts with other options use `Tmpfs`.
  const tmpfsWithOptions = container.mounts.filter(
    (mount) => mount.kind === "tmpfs" && mount.options !== undefined,
  ) as TmpfsMount[];
  return omitUndefined({
    NetworkMode:
      container.networkMode === "service"
        ? `container:${request.main?.containerId ?? ""}`
        : (container.networkMode ?? network),
    Dns: nameServersOf(request),
    RestartPolicy: { Name: "no" },
    PortBindings: portBindings(task),
    // Docker creates a missing source path, and sets SELinux labels, only for binds in the older `Binds` form.
    Binds:
      autoCreatedBinds.length === 0 && resolvConfPath === undefined
        ? undefined
        : [...autoCreatedBinds.map(renderBind), ...resolvConfBind(resolvConfPath)],
    Mounts: container.mounts
      .filter(
        (mount) => !autoCreatedBinds.includes(mount as BindMount) && !tmpfsWithOptions.includes(mount as TmpfsMount),
      )
      .map((mount) => renderMount(mount, hostPaths)),
    Tmpfs: tmpfsWithOptions.length === 0 ? undefined : Object.fromEntries(tmpfsWithOptions.map(renderTmpfs)),
    Init: container.init === true ? true : undefined,
    ReadonlyRootfs: container.readOnly,
    GroupAdd: container.groups,
    LogConfig: logging === undefined ? DEFAULT_LOGGING : { Type: logging.driver, Config: logging.options },
    NanoCpus: positiveOrUndefined(Math.round(resources.limits.cpus * NANOS_PER_CPU)),
    Memory: positiveOrUndefined(resources.limits.memoryBytes),
    MemoryReservation: positiveOrUndefined(resources.reservations.memoryBytes),
    PidsLimit: positiveOrUndefined(resources.limits.pids),
  });
}

/**
 * Docker's resolver at 127.0.0.11 forwards to these servers, from the container's address. It answers until the agent
 * has redirected that address, which is possible only after the container has started.
 */
function nameServersOf({ task: { container }, nameServer }: ContainerRequest): readonly string[] | undefined {
  const { dns } = container.runtime;
  return container.networkMode === undefined && nameServer !== undefined ? [nameServer, ...(dns ?? [])] : dns;
}

/**
 * Returns the body of `POST /containers/{id}/update`. Docker's `MemorySwap` limits memory and swap together. If
 * `memorySwapBytes` is not given, `MemorySwap` is twice the memory limit. Docker uses the same default when it creates
 * a container.
 */
export function renderUpdateBody(
  { limits, reservations }: ResourceSpec,
  memorySwapBytes: number | undefined,
): Readonly<Record<string, unknown>> {
  const { memoryBytes, cpus, pids } = limits;
  return omitUndefined({
    NanoCpus: positiveOrUndefined(Math.round(cpus * NANOS_PER_CPU)),
    Memory: positiveOrUndefined(memoryBytes),
    MemorySwap: memoryBytes > 0 ? (memorySwapBytes ?? memoryBytes * 2) : undefined,
    MemoryReservation: positiveOrUndefined(reservations.memoryBytes),
    // Docker cannot remove the other limits from an existing container, but -1 removes the pids limit.
    PidsLimit: pids > 0 ? pids : -1,
  });
}

function portBindings(task: TaskAssignment): Readonly<Record<string, unknown>> {
  const bindings: Record<string, { HostIp: string; HostPort: string }[]> = {};
  for (const port of task.hostPorts) {
    const key = `${port.target}/${port.protocol}`;
    (bindings[key] ??= []).push({ HostIp: port.hostIp ?? "", HostPort: String(port.published) });
  }
  return bindings;
}

function renderMount(mount: Mount, hostPaths: HostPathsByTarget): Readonly<Record<string, unknown>> {
  switch (mount.kind) {
    case "volume":
      return {
        Type: "volume",
        Source: mount.volume,
        Target: mount.target,
        ReadOnly: mount.readOnly,
        ...volumeOptions(mount),
      };
    case "bind":
      return {
        Type: "bind",
        Source: mount.source,
        Target: mount.target,
        ReadOnly: mount.readOnly,
        ...(mount.propagation === undefined ? {} : { BindOptions: { Propagation: mount.propagation } }),
      };
    case "config":
    case "folder":
    case "secret":
      return { Type: "bind", Source: hostPathOf(mount, hostPaths), Target: mount.target, ReadOnly: true };
    case "tmpfs":
      return {
        Type: "tmpfs",
        Target: mount.target,
        TmpfsOptions: omitUndefined({ SizeBytes: mount.sizeBytes, Mode: mount.mode }),
      };
  }
}

/** Returns a pair such as ["/tmp", "size=1048576,mode=1777,exec"]. */
function renderTmpfs({ target, sizeBytes, mode, options = [] }: TmpfsMount): readonly [string, string] {
  const size = sizeBytes === undefined ? [] : [`size=${sizeBytes}`];
  return [target, [...size, ...(mode === undefined ? [] : [`mode=${mode.toString(8)}`]), ...options].join(",")];
}

export const NANOS_PER_MS = 1e6;

/**
 * Returns the overrides for the image's health check. Because `Test` is omitted, Docker takes all other values from the
 * image.
 */
function healthOverrides({
  health,
  imageCheck: overridden = [],
}: TaskAssignment): Readonly<Record<string, unknown>> | undefined {
  if (overridden.length === 0) return undefined;
  const nanos = (name: HealthTimingField): number | undefined =>
    overridden.includes(name) ? Math.round(health[name] * NANOS_PER_MS) : undefined;
  return omitUndefined({
    Interval: nanos("intervalMs"),
    Timeout: nanos("timeoutMs"),
    Retries: overridden.includes("retries") ? health.retries : undefined,
    StartPeriod: nanos("startPeriodMs"),
    StartInterval: nanos("startIntervalMs"),
  });
}

function volumeOptions(mount: VolumeMount): Readonly<Record<string, unknown>> {
  const options = omitUndefined({ NoCopy: mount.noCopy, Subpath: mount.subpath });
  return Object.keys(options).length === 0 ? {} : { VolumeOptions: options };
}

function resolvConfBind(path: string | undefined): readonly string[] {
  return path === undefined ? [] : [`${path}:${RESOLV_CONF}:ro,z`];
}

/** Returns a bind such as "/srv/data:/data:ro,rslave". */
function renderBind(mount: BindMount): string {
  const options = [mount.readOnly ? "ro" : "rw", ...(mount.propagation === undefined ? [] : [mount.propagation])];
  return `${mount.source}:${mount.target}:${options.join(",")}`;
}

function hostPathOf(mount: ConfigMount | FolderMount | SecretMount, hostPaths: HostPathsByTarget): string {
  const path = hostPaths[mount.target];
  invariant(path !== undefined, `the ${mount.kind} at ${mount.target} has no file on this host`);
  return path;
}

function positiveOrUndefined(amount: number): number | undefined {
  return amount > 0 ? amount : undefined;
}

export const FIRST_API_WITH_SUBPATHS = 45;

type ApiRequirement = {
  readonly composeKey: string;
  readonly apiMinorVersion: number;
  readonly dockerVersion: string;
  readonly isUsed: (spec: ContainerSpec) => boolean;
};

const API_REQUIREMENTS: readonly ApiRequirement[] = [
  {
    composeKey: "annotations",
    apiMinorVersion: 43,
    dockerVersion: "24",
    isUsed: ({ runtime }) => runtime.annotations !== undefined,
  },
  {
    composeKey: "volumes[].volume.subpath",
    apiMinorVersion: FIRST_API_WITH_SUBPATHS,
    dockerVersion: "26",
    isUsed: ({ mounts }) => mounts.some((mount) => mount.kind === "volume" && mount.subpath !== undefined),
  },
];

/**
 * Returns a message about the spec's options that this Docker API version ("1.41") does not support. Returns undefined
 * if it supports all of them.
 */
export function describeUnsupportedOptions(spec: ContainerSpec, apiVersion: string): string | undefined {
  const minor = Number(apiVersion.split(".")[1]);
  const unsupported = API_REQUIREMENTS.filter(
    (requirement) => minor < requirement.apiMinorVersion && requirement.isUsed(spec),
  );
  if (unsupported.length === 0) return undefined;
  const messages = unsupported.map(
    (requirement) =>
      `${requirement.composeKey} needs Docker ${requirement.dockerVersion} (API 1.${requirement.apiMinorVersion})`,
  );
  return `${messages.join(", ")}; the engine on this node has API ${apiVersion}: upgrade it, or remove the setting`;
}

// Decides whether a service can be started on a restored backup beside its live task, and with which container. That
// container has the task's settings, but nothing through which it could reach or starve the live one. Pure.

import { localDataOf, plainPath } from "#core/facts/volumes/local-data.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { addedCapabilities } from "#core/model/services/capabilities.ts";
import { isProgram } from "#core/model/services/program.ts";
import type { ContainerSpec, Mount, RuntimeOptions } from "#core/model/services/service-spec.ts";

/** Databases often add these. They give no access to the node or to other containers. */
const HARMLESS_CAPABILITIES: ReadonlySet<string> = new Set(["IPC_LOCK", "SYS_NICE"]);
const OWN_NAMESPACE = /^(|private|none|shareable)$/;
/** The trial gets at most this share of the node's available memory. The live services can grow into the rest. */
const MEMORY_SHARE = 0.5;
/** A start needs more than an idle program uses. */
const MIN_MEMORY_BYTES = 64 * 1024 ** 2;
/** If the node still runs out of memory, the kernel ends the trial first. */
const OOM_SCORE = 1_000;
/** A quarter of the default. With much less, a start on a busy node would time out. */
const CPU_SHARES = 256;

export type TrialInput = {
  readonly task: TaskAssignment;
  /** The live volume, and the temporary one with its restored files. */
  readonly volume: string;
  readonly restoredVolume: string;
  /** The paths that the image declares with VOLUME. */
  readonly imagePaths: readonly string[];
  readonly hostname: string | undefined;
  readonly usedMemoryBytes: number;
  readonly availableMemoryBytes: number;
};

type Contents =
  | { readonly kind: "empty"; readonly target: string }
  | { readonly kind: "copy"; readonly source: string };
/** A temporary volume in the place of the task's other data. It is empty, unless it is the copy of a configuration. */
export type Substitute = Contents & { readonly name: string };

export type Trial = {
  readonly kind: "start";
  readonly task: TaskAssignment;
  readonly substitutes: readonly Substitute[];
  /** The container has less memory than the service allows. */
  readonly isMemoryReduced: boolean;
};

export function writesTo({ desired, isOneOff, container }: TaskAssignment, volume: string): boolean {
  const hasVolume = localDataOf(container).some(({ kind, source }) => kind === "volume" && source === volume);
  return hasVolume && desired === "running" && isOneOff !== true;
}

export function planTrial(input: TrialInput): Trial | { readonly kind: "skipped"; readonly reason: string } {
  const { usedMemoryBytes } = input;
  // A trial never sleeps, so Docker runs its image's check.
  const { stackIdleMs: _idleMs, ...task } = input.task;
  const { limits } = task.resources;
  const spareBytes = Math.floor(input.availableMemoryBytes * MEMORY_SHARE);
  if (task.isJob) return { kind: "skipped", reason: "it is a job" };
  if (isProgram(task.container)) return { kind: "skipped", reason: "it runs without a container" };
  if (isPrivileged(task.container)) return { kind: "skipped", reason: "it has privileges on its node" };
  if (spareBytes < Math.max(usedMemoryBytes, MIN_MEMORY_BYTES))
    return { kind: "skipped", reason: "the node has too little free memory for a second container" };
  const memoryBytes = Math.min(spareBytes, limits.memoryBytes || Infinity);
  const { mounts, volumes, substitutes } = planMounts(input);
  // The logs of the trial must not reach a log server, and its labels must not attract a proxy such as Traefik.
  const { logging: _logging, ...settings } = task.container;
  const hostname = settings.hostname ?? input.hostname ?? "trial";
  const runtime = trialRuntime(task, hostname, memoryBytes);
  const container: ContainerSpec = { ...settings, hostname, labels: {}, networkMode: "none", mounts, runtime };
  const resources = { limits: { ...limits, memoryBytes }, reservations: { cpus: 0, memoryBytes: 0, generic: {} } };
  return {
    kind: "start",
    task: { ...task, container, resources, volumes, imageVolumes: {}, hostPorts: [], address: "127.0.0.1" },
    substitutes,
    isMemoryReduced: memoryBytes !== limits.memoryBytes,
  };
}

function isPrivileged({ runtime, postStart = [] }: ContainerSpec): boolean {
  const { capAdd = [], securityOpt = [], pidMode, ipcMode, utsMode, usernsMode, cgroupNamespace } = runtime;
  return (
    [runtime, ...postStart].some(({ privileged }) => privileged === true) ||
    addedCapabilities(capAdd).some((name) => !HARMLESS_CAPABILITIES.has(name)) ||
    securityOpt.some((option) => option.startsWith("systempaths")) ||
    [pidMode, ipcMode, utsMode, usernsMode, cgroupNamespace].some((mode = "") => !OWN_NAMESPACE.test(mode))
  );
}

/** Any other option is left out, such as devices, or a parent cgroup whose limits the live task shares. */
const KEPT_OPTIONS: ReadonlySet<string> = new Set<keyof RuntimeOptions>([
  "capAdd",
  "capDrop",
  "securityOpt",
  "ulimits",
  "shmSizeBytes",
  "cgroupNamespace",
  "storageOptions",
  "blkio",
  "cpuPeriodUs",
  "cpuQuotaUs",
  "cpuset",
]);

function trialRuntime(task: TaskAssignment, hostname: string, memoryBytes: number): RuntimeOptions {
  const { container, serviceName, stack } = task;
  const { runtimeName, sysctls = {}, extraHosts = [], cpuShares } = container.runtime;
  // Programs and health checks often connect to their own name.
  const ownNames = new Set([hostname, serviceName, serviceName.slice(stack === undefined ? 0 : stack.length + 1)]);
  return {
    ...Object.fromEntries(Object.entries(container.runtime).filter(([name]) => KEPT_OPTIONS.has(name))),
    // A sandbox such as gVisor stays. NVIDIA's runtime would add devices.
    ...(runtimeName !== undefined && runtimeName !== "nvidia" && { runtimeName }),
    sysctls: Object.fromEntries(Object.entries(sysctls).filter(([name]) => !name.includes(".eth0."))),
    extraHosts: [...[...ownNames].map((name) => `${name}:127.0.0.1`), ...extraHosts],
    cpuShares: Math.min(CPU_SHARES, cpuShares || Infinity),
    oomScoreAdj: OOM_SCORE,
    memorySwapBytes: memoryBytes,
  };
}

type MountPlan = Pick<ContainerSpec, "mounts"> & Pick<TaskAssignment, "volumes"> & Pick<Trial, "substitutes">;

function planMounts({ task, volume, restoredVolume, imagePaths }: TrialInput): MountPlan {
  const substitutes: Substitute[] = [];
  const substitute = (contents: Contents): string => {
    const name = `${restoredVolume}-${substitutes.length}`;
    substitutes.push({ name, ...contents });
    return name;
  };
  const emptyAt = (target: string): Mount => ({
    kind: "volume",
    volume: substitute({ kind: "empty", target }),
    target,
    readOnly: false,
  });
  const namesInTrial = new Map([[volume, restoredVolume]]);
  for (const { name, isConfiguration } of task.volumes)
    if (isConfiguration && name !== volume) namesInTrial.set(name, substitute({ kind: "copy", source: name }));
  const mounts = task.container.mounts.flatMap((mount): readonly Mount[] => {
    if (mount.kind === "bind") return localDataOf({ mounts: [mount] }).map(({ target }) => emptyAt(target));
    if (mount.kind !== "volume") return [mount];
    const name = namesInTrial.get(mount.volume);
    return [name === undefined ? emptyAt(mount.target) : { ...mount, volume: name }];
  });
  const unmounted = imagePaths.filter((path) => !mounts.some(({ target }) => plainPath(target) === path));
  const volumes = task.volumes.flatMap((live) => {
    const name = namesInTrial.get(live.name);
    return name === undefined ? [] : { ...live, name };
  });
  return { mounts: [...mounts, ...unmounted.map(emptyAt)], volumes, substitutes };
}

// Adds notes (warnings in the export) for container options that have no equivalent in a pod. Each note suggests an
// alternative. Pure.

import type { ContainerSpec, RuntimeOptions } from "#core/model/services/service-spec.ts";
import type { ServiceContext } from "../base/context.ts";
import { formatValue } from "../base/manifest.ts";

type NoteParts = readonly [key: string, message: string, hint: string];

const KUBELET_HINT = "set it in the kubelets' configuration";
const NODES_HINT = "set it on the nodes";
const QOS_HINT = "Kubernetes decides by requests and limits: reserve memory";

/** Options that always get a note when they are set. */
const UNSUPPORTED_OPTIONS: { readonly [Name in keyof RuntimeOptions]?: NoteParts } = {
  ulimits: ["ulimits", "a pod sets no ulimits", "set them in the nodes' container runtime, or in the entrypoint"],
  cgroupParent: ["cgroup_parent", "the kubelets decide it", KUBELET_HINT],
  oomScoreAdj: ["oom_score_adj", "the kubelets decide it", QOS_HINT],
  deviceCgroupRules: ["device_cgroup_rules", "a pod has none", "use a device plugin"],
  blkio: ["blkio_config", "a pod has no limits on block devices", "choose a storage class with limits"],
  cpuShares: [
    "cpu_shares",
    "Kubernetes derives CPU shares from the reserved CPUs",
    "give deploy.resources.reservations.cpus",
  ],
  cpuRealtimePeriodUs: ["cpu_rt_period", "a pod has no realtime budget", NODES_HINT],
  cpuRealtimeRuntimeUs: ["cpu_rt_runtime", "a pod has no realtime budget", NODES_HINT],
  cpuset: [
    "cpuset",
    "a pod does not choose its CPUs",
    "let the kubelets have the static CPU manager policy, and reserve whole CPUs",
  ],
  memorySwappiness: ["mem_swappiness", "the nodes decide it", NODES_HINT],
};

export function addRuntimeNotes({ spec, addNote }: ServiceContext): void {
  const { container, resources } = spec.template;
  const { runtime } = container;
  for (const [name, parts] of Object.entries(UNSUPPORTED_OPTIONS) as [keyof RuntimeOptions, NoteParts][])
    if (isSet(runtime[name])) addNote(parts[0], `${formatValue(runtime[name])}: ${parts[1]}`, parts[2]);
  for (const parts of [...containerNotes(container), ...namespaceNotes(container)]) addNote(...parts);
  if (runtime.oomKillDisable === true)
    addNote("oom_kill_disable", "Kubernetes cannot turn off the kernel's out-of-memory killer", QOS_HINT);
  const { memorySwapBytes: swap } = runtime;
  if (swap !== undefined && swap !== resources.limits.memoryBytes)
    addNote("memswap_limit", `${swap}: the kubelets decide on swap`, "set memorySwap in their configuration");
  const devices = (runtime.devices ?? []).filter(
    (device) => runtime.privileged !== true || device.source !== device.target,
  );
  if (devices.length > 0)
    addNote(
      "devices",
      `${formatValue(devices)}: a pod cannot be given individual devices`,
      "use a device plugin, or make the service privileged",
    );
}

function isSet(value: unknown): boolean {
  return Array.isArray(value) ? value.length > 0 : value !== undefined;
}

function containerNotes({ stopSignal, domainname, logging }: ContainerSpec): readonly NoteParts[] {
  const notes: NoteParts[] = [];
  if (stopSignal !== undefined)
    notes.push([
      "stop_signal",
      `${stopSignal}: Kubernetes sends the signal of the image, or SIGTERM`,
      "set STOPSIGNAL in the image",
    ]);
  if (domainname !== undefined)
    notes.push(["domainname", `${domainname}: pods have names in the cluster's domain`, "use the names of Services"]);
  if (logging !== undefined)
    notes.push(["logging", `${formatValue(logging)}: the nodes collect logs`, "run a log collector on each node"]);
  return notes;
}

function namespaceNotes({ networkMode, runtime }: ContainerSpec): readonly NoteParts[] {
  const { pidMode, ipcMode, utsMode, usernsMode, cgroupNamespace } = runtime;
  const notes: NoteParts[] = [];
  const addUnsupportedModeNote = (key: string, mode: string): void =>
    void notes.push([key, `'${mode}' is not possible in Kubernetes`, "use 'host', or remove the option"]);
  if (pidMode !== undefined && pidMode !== "host") addUnsupportedModeNote("pid", pidMode);
  if (ipcMode !== undefined && !["host", "private", "shareable"].includes(ipcMode))
    addUnsupportedModeNote("ipc", ipcMode);
  if (usernsMode !== undefined && usernsMode !== "host") addUnsupportedModeNote("userns_mode", usernsMode);
  if (utsMode !== undefined && networkMode !== "host")
    notes.push([
      "uts",
      `${utsMode}: a pod gets the node's host name only if it uses the node's network`,
      "use network_mode: host",
    ]);
  if (cgroupNamespace === "host")
    notes.push(["cgroup", "a pod has a cgroup namespace of its own", "mount /sys/fs/cgroup"]);
  return notes;
}

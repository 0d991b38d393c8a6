// Reads the resource usage of the host and its containers from /proc and cgroup v1 or v2. This needs only a few small
// file reads per container, whereas a request for Docker's statistics takes up to two seconds. Unreadable values are
// omitted, because a container may exit at any moment.

import { existsSync } from "node:fs";
import type { Counters } from "#core/model/nodes/usage-counters.ts";
import { readTextOrEmpty } from "#disk/read-file.ts";
import type { EngineContainer } from "#ports/container-engine.ts";
import { cpuTimes, memoryUsedBytes } from "./proc.ts";

/** USER_HZ, the unit of /proc/stat on x86_64 and arm64. */
const TICKS_PER_SECOND = 100;
/** Virtual interfaces, whose traffic stays on the host or also passes through another interface. */
const VIRTUAL_INTERFACES = /^(davit|docker|veth|br-)/;

type NetworkInterface = { readonly name: string; readonly received: number; readonly sent: number };

/** `root` is the directory that contains /proc and /sys. */
export function hostCounters(root: string): Counters {
  const interfaces = parseInterfaces(readTextOrEmpty(`${root}/proc/net/dev`));
  // Prefer physical interfaces, because bonds, bridges and tunnels would count the same traffic twice. A host that is
  // itself a container has no physical interface.
  const physical = interfaces.filter(({ name }) => existsSync(`${root}/sys/class/net/${name}/device`));
  return {
    cpuSeconds: cpuTimes(readTextOrEmpty(`${root}/proc/stat`)).busy / TICKS_PER_SECOND,
    memoryBytes: memoryUsedBytes(readTextOrEmpty(`${root}/proc/meminfo`)),
    ...trafficOf(physical.length > 0 ? physical : interfaces.filter(({ name }) => !VIRTUAL_INTERFACES.test(name))),
  };
}

/**
 * Returns undefined if the container's process has exited. A container on the host's network gets no traffic counters.
 */
export function containerCounters(
  root: string,
  { id, pid, networkNamespacePath }: Pick<EngineContainer, "id" | "pid" | "networkNamespacePath">,
): Counters | undefined {
  if (pid === undefined) return undefined;
  const cgroupByController = parseCgroups(readTextOrEmpty(`${root}/proc/${pid}/cgroup`), id);
  if (cgroupByController.size === 0) return undefined;
  const readCounter = (controller: string, file: string, key = ""): number => {
    const group = cgroupByController.get(controller);
    const text = group === undefined ? "" : readTextOrEmpty(`${root}/sys/fs/cgroup/${group}/${file}`);
    return Number(new RegExp(`^${key} ?(\\d+)$`, "m").exec(text)?.[1]);
  };
  const cpuSeconds = cgroupByController.has("cpuacct")
    ? readCounter("cpuacct", "cpuacct.usage") / 1e9
    : readCounter("", "cpu.stat", "usage_usec") / 1e6;
  // `docker stats` calculates memory use in the same way.
  const memoryBytes = cgroupByController.has("memory")
    ? readCounter("memory", "memory.usage_in_bytes") - readCounter("memory", "memory.stat", "total_inactive_file")
    : readCounter("", "memory.current") - readCounter("", "memory.stat", "inactive_file");
  return {
    ...(Number.isNaN(cpuSeconds) ? {} : { cpuSeconds }),
    ...(Number.isNaN(memoryBytes) ? {} : { memoryBytes: Math.max(0, memoryBytes) }),
    ...(networkNamespacePath === undefined
      ? {}
      : trafficOf(parseInterfaces(readTextOrEmpty(`${root}/proc/${pid}/net/dev`)))),
  };
}

/**
 * Returns the container's folders below /sys/fs/cgroup, by controller; cgroup v2 has the key "". Each path is cut after
 * the container's ID, because an init system in the container moves itself into a subgroup. Paths without the ID are
 * ignored, because the PID then belongs to another process.
 */
export function parseCgroups(text: string, containerId: string): ReadonlyMap<string, string> {
  const groups = new Map<string, string>();
  // A host with both cgroup versions mounts v2 in a subfolder. On such a host, a task that systemd runs has no v1
  // cgroup for cpuacct or freezer, so its v2 cgroup is needed.
  const v2Folder = /^\d+:memory:/m.test(text) ? "unified" : "";
  for (const [, controllers = "", path = ""] of text.matchAll(/^\d+:([^:\n]*):(.*)$/gm)) {
    const parts = path.split("/");
    const containerPath = parts.slice(0, parts.findIndex((part) => part.includes(containerId)) + 1).join("/");
    if (containerPath !== "")
      for (const name of controllers.split(",")) groups.set(name, `${controllers || v2Folder}${containerPath}`);
  }
  return groups;
}

/** Parses /proc/net/dev. Each line has eight numbers per direction, and the first is the byte count. */
function parseInterfaces(text: string): readonly NetworkInterface[] {
  return [...text.matchAll(/^ *([^\s:]+): *(\d+)(?: +\d+){7} +(\d+)/gm)]
    .map(([, name = "", received, sent]) => ({ name, received: Number(received), sent: Number(sent) }))
    .filter(({ name }) => name !== "lo");
}

function trafficOf(interfaces: readonly NetworkInterface[]): Counters {
  if (interfaces.length === 0) return {};
  return {
    receivedBytes: interfaces.reduce((sum, { received }) => sum + received, 0),
    sentBytes: interfaces.reduce((sum, { sent }) => sum + sent, 0),
  };
}

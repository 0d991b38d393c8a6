// Reads the resource usage of the host and its containers from /proc and cgroup v1 or v2. That takes a few small files
// per container, whereas the engine's statistics take a request of up to two seconds each. Unreadable values are
// omitted, because a container may exit at any moment.

import { existsSync, readFileSync } from "node:fs";
import type { Counters } from "../../../src/core/model/usage-counters.ts";
import type { EngineContainer } from "../../../src/ports/container-engine.ts";
import { cpuTimes, memoryUsedBytes } from "./proc.ts";

/** USER_HZ, the unit of /proc/stat on x86_64 and arm64. */
const TICKS_PER_SECOND = 100;
/** Virtual interfaces, whose traffic stays on the host or also passes through another interface. */
const INNER_LINKS = /^(davit|docker|veth|br-)/;

type Link = { readonly name: string; readonly received: number; readonly sent: number };

/** `root` is the directory that contains /proc and /sys. */
export function hostCounters(root: string): Counters {
  const links = linksIn(read(`${root}/proc/net/dev`));
  // Prefer physical interfaces, because bonds, bridges and tunnels count their traffic again. A host that is itself a
  // container has none.
  const cards = links.filter(({ name }) => existsSync(`${root}/sys/class/net/${name}/device`));
  return {
    cpuSeconds: cpuTimes(read(`${root}/proc/stat`)).busy / TICKS_PER_SECOND,
    memoryBytes: memoryUsedBytes(read(`${root}/proc/meminfo`)),
    ...trafficOf(cards.length > 0 ? cards : links.filter(({ name }) => !INNER_LINKS.test(name))),
  };
}

/**
 * Returns undefined if the container's process has exited. A container on the host's network gets no traffic counters.
 */
export function containerCounters(
  root: string,
  { id, pid, networkPath }: Pick<EngineContainer, "id" | "pid" | "networkPath">,
): Counters | undefined {
  if (pid === undefined) return undefined;
  const groups = groupsOf(read(`${root}/proc/${pid}/cgroup`), id);
  if (groups.size === 0) return undefined;
  const number = (controller: string, file: string, key = ""): number => {
    const group = groups.get(controller);
    const text = group === undefined ? "" : read(`${root}/sys/fs/cgroup/${group}/${file}`);
    return Number(new RegExp(`^${key} ?(\\d+)$`, "m").exec(text)?.[1]);
  };
  const cpuSeconds = groups.has("cpuacct")
    ? number("cpuacct", "cpuacct.usage") / 1e9
    : number("", "cpu.stat", "usage_usec") / 1e6;
  // calculated as `docker stats` does it
  const memoryBytes = groups.has("memory")
    ? number("memory", "memory.usage_in_bytes") - number("memory", "memory.stat", "total_inactive_file")
    : number("", "memory.current") - number("", "memory.stat", "inactive_file");
  return {
    ...(Number.isNaN(cpuSeconds) ? {} : { cpuSeconds }),
    ...(Number.isNaN(memoryBytes) ? {} : { memoryBytes: Math.max(0, memoryBytes) }),
    ...(networkPath === undefined ? {} : trafficOf(linksIn(read(`${root}/proc/${pid}/net/dev`)))),
  };
}

/**
 * Returns the container's folders below /sys/fs/cgroup, by controller; cgroup v2 has the key "". Each path is cut after
 * the container's id, because an init system in the container moves itself into a subgroup. Paths without the id are
 * ignored, because the PID then belongs to another process.
 */
function groupsOf(text: string, containerId: string): ReadonlyMap<string, string> {
  const groups = new Map<string, string>();
  for (const [, controllers = "", path = ""] of text.matchAll(/^\d+:([^:\n]*):(.*)$/gm)) {
    const parts = path.split("/");
    const own = parts.slice(0, parts.findIndex((part) => part.includes(containerId)) + 1).join("/");
    if (own !== "") for (const name of controllers.split(",")) groups.set(name, `${controllers}${own}`);
  }
  return groups;
}

/** Parses /proc/net/dev. Each line has eight numbers per direction, and the first is the byte count. */
function linksIn(text: string): readonly Link[] {
  return [...text.matchAll(/^ *([^\s:]+): *(\d+)(?: +\d+){7} +(\d+)/gm)]
    .map(([, name = "", received, sent]) => ({ name, received: Number(received), sent: Number(sent) }))
    .filter(({ name }) => name !== "lo");
}

function trafficOf(links: readonly Link[]): Counters {
  if (links.length === 0) return {};
  return {
    receivedBytes: links.reduce((sum, { received }) => sum + received, 0),
    sentBytes: links.reduce((sum, { sent }) => sum + sent, 0),
  };
}

function read(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

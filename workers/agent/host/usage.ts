// Reads what the host and its containers have used, from /proc and from cgroups of version 1 or 2. That is a few small files for each container; the
// engine's own statistics would take a request and up to two seconds for each. What cannot be read is left out: a container may end at any moment.

import { existsSync, readFileSync } from "node:fs";
import type { Counters } from "../../../src/core/model/usage-counters.ts";
import type { EngineContainer } from "../../../src/ports/container-engine.ts";
import { cpuTimes, memoryUsedBytes } from "./proc.ts";

/** USER_HZ, the unit of /proc/stat on x86_64 and arm64. */
const TICKS_PER_SECOND = 100;
/** Their traffic stays on the host, or also passes another link. */
const INNER_LINKS = /^(davit|docker|veth|br-)/;

type Link = { readonly name: string; readonly received: number; readonly sent: number };

/** `root`: where /proc and /sys are. */
export function hostCounters(root: string): Counters {
  const links = linksIn(read(`${root}/proc/net/dev`));
  // bonds, bridges and tunnels would count the traffic of a card again; a host that is a container has no card
  const cards = links.filter(({ name }) => existsSync(`${root}/sys/class/net/${name}/device`));
  return {
    cpuSeconds: cpuTimes(read(`${root}/proc/stat`)).busy / TICKS_PER_SECOND,
    memoryBytes: memoryUsedBytes(read(`${root}/proc/meminfo`)),
    ...trafficOf(cards.length > 0 ? cards : links.filter(({ name }) => !INNER_LINKS.test(name))),
  };
}

/** Undefined if the container's process is gone. One on the host's network has no traffic of its own. */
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
  // as docker stats counts it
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
 * The container's folders below /sys/fs/cgroup, by controller; that of version 2 has the name "". A path ends at the container's ID, because an init
 * system in the container moves itself further down. Without the ID, the process number belongs to somebody else by now.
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

/** The lines of /proc/net/dev have eight numbers for each direction, bytes first. */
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

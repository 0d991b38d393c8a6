// Plans the HAProxy runtime commands that turn a worker's current servers into the desired ones. New servers are
// enabled before old ones are disabled, and a disabled server finishes its open requests. Pure.

import { HTTPS_BACKEND } from "./render-config.ts";
import type { Connections, RunningServers, ServerSlot } from "./parse-runtime.ts";
import type { ProxyServer } from "./proxy-config.ts";

export type ServerCommands = {
  readonly backend: string;
  /** Commands that enable servers or raise weights. They must run before requests are routed to the backend. */
  readonly enable: readonly string[];
  /** Commands that disable servers or lower weights. They must run before the node reports the routes as applied. */
  readonly disable: readonly string[];
};

/**
 * Plans the commands for each backend. `desiredServersOf` returns a backend's servers, or none if it serves no route.
 */
export function planServers(
  running: RunningServers,
  desiredServersOf: (backend: string) => readonly ProxyServer[],
): readonly ServerCommands[] {
  return [...running]
    .filter(([backend]) => backend !== HTTPS_BACKEND)
    .map(([backend, slots]) => planBackend(backend, slots, desiredServersOf(backend)));
}

/** Returns the commands that disable all servers, in any backend, except those in `serversToKeep` ("address:port"). */
export function planDeregistration(running: RunningServers, serversToKeep: ReadonlySet<string>): readonly string[] {
  return [...running]
    .filter(([backend]) => backend !== HTTPS_BACKEND)
    .flatMap(([backend, slots]) =>
      slots
        .filter(({ isDisabled, address, port }) => !isDisabled && !serversToKeep.has(`${address}:${port}`))
        .map(({ name }) => `set server ${backend}/${name} state maint`),
    );
}

/**
 * Plans commands that close the idle connections of disabled servers. Maintenance mode closes only the connections that
 * are idle when it starts. One that becomes idle later stays for up to 30 seconds, and the task would wait for it.
 * Changing the server's port closes all idle connections, and the port is unused while the server is disabled.
 * `isDrained` is true if no disabled server has a connection left.
 */
export function planIdleClose(
  running: RunningServers,
  connections: ReadonlyMap<string, Connections>,
): { readonly commands: readonly string[]; readonly isDrained: boolean } {
  const draining = [...running]
    .filter(([backend]) => backend !== HTTPS_BACKEND)
    .flatMap(([backend, slots]) =>
      slots
        .filter(({ isDisabled }) => isDisabled)
        .map((slot) => ({ ...slot, ...(connections.get(`${backend}/${slot.name}`) ?? { used: 0, idle: 0 }), backend })),
    )
    .filter(({ used, idle }) => used + idle > 0);
  const commands = draining
    .filter(({ idle }) => idle > 0)
    .map(
      ({ backend, name, address, port }) => `set server ${backend}/${name} addr ${address} port ${port === 1 ? 2 : 1}`,
    );
  return { commands, isDrained: draining.length === 0 };
}

function planBackend(backend: string, slots: readonly ServerSlot[], desired: readonly ProxyServer[]): ServerCommands {
  const raised: string[] = [];
  const enable: string[] = [];
  const lowered: string[] = [];
  const isDesired = (slot: ServerSlot): boolean => desired.some((server) => holdsServer(slot, server));
  const disable = slots
    .filter((slot) => !slot.isDisabled && !isDesired(slot))
    .map((slot) => `set server ${backend}/${slot.name} state maint`);
  const free = slots.filter((slot) => slot.isDisabled && !isDesired(slot)).toSorted(byLongestUnused);
  for (const server of desired) {
    const existing = slots.find((slot) => holdsServer(slot, server));
    const slot = existing ?? free.shift();
    // Without a free slot, the other servers take its requests until the pending reload adds slots.
    if (slot === undefined) continue;
    const name = `${backend}/${slot.name}`;
    if (existing === undefined) enable.push(`set server ${name} addr ${server.address} port ${server.port}`);
    // Weights are relative. They are raised before new servers are enabled, and lowered after old servers are disabled.
    const weightCommands = slot.isDisabled ? enable : slot.weight < server.weight ? raised : lowered;
    if (slot.weight !== server.weight) weightCommands.push(`set server ${name} weight ${server.weight}`);
    if (slot.isDisabled) enable.push(`set server ${name} state ready`);
  }
  return { backend, enable: [...raised, ...enable], disable: [...disable, ...lowered] };
}

function holdsServer(slot: ServerSlot, server: ProxyServer): boolean {
  return slot.address === server.address && slot.port === server.port;
}

/**
 * Sorts unused slots first, then those that were disabled longest ago, because their last requests are the most likely
 * to have finished.
 */
function byLongestUnused(a: ServerSlot, b: ServerSlot): number {
  const isEmpty = (slot: ServerSlot): number => Number(slot.address === "0.0.0.0");
  return isEmpty(b) - isEmpty(a) || b.secondsSinceChange - a.secondsSinceChange || (a.name < b.name ? -1 : 1);
}

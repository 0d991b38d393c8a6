// Plans the HAProxy runtime commands that turn the current servers of an HAProxy process into the desired servers. New
// servers are enabled before old servers are disabled, and a disabled server finishes its open requests. Pure.

import { DASHBOARD_BACKEND } from "./config/dashboard-backend.ts";
import { isHoldBackend, routeBackendOf } from "./config/hold.ts";
import type { ProxyServer } from "./config/proxy-config.ts";
import { HTTPS_BACKEND } from "./config/render-config.ts";
import { SECOND_PASS_BACKENDS } from "./config/render-second-pass.ts";
import type { Connections, RunningServers, ServerSlot } from "./parse-runtime.ts";

/** The backends whose server is a Unix socket and never changes. HAProxy 2.4.0 also lists its own, MASTER. */
const FIXED_BACKENDS: ReadonlySet<string> = new Set([
  HTTPS_BACKEND,
  ...SECOND_PASS_BACKENDS,
  DASHBOARD_BACKEND,
  "MASTER",
]);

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
  runningServers: RunningServers,
  desiredServersOf: (backend: string) => readonly ProxyServer[],
): readonly ServerCommands[] {
  return [...runningServers]
    .filter(([backend]) => leadsToTasks(backend))
    .map(([backend, slots]) => planBackend(backend, slots, desiredServersOf(backend)));
}

/** Returns the commands that disable all servers, in any backend, except those in `serversToKeep` ("address:port"). */
export function planDeregistration(
  runningServers: RunningServers,
  serversToKeep: ReadonlySet<string>,
): readonly string[] {
  return [...runningServers]
    .filter(([backend]) => leadsToTasks(backend))
    .flatMap(([backend, slots]) =>
      slots
        .filter(({ isDisabled, address, port }) => !isDisabled && !serversToKeep.has(`${address}:${port}`))
        .map(({ name }) => `set server ${backend}/${name} state maint`),
    );
}

/**
 * Plans commands that close the idle connections of disabled servers. Maintenance mode closes only the connections that
 * are idle when maintenance starts. If a connection becomes idle later, it stays open for up to 30 seconds and delays
 * the task's shutdown. Changing the server's port closes all idle connections, and is harmless while the server is
 * disabled. `isDrained` is true if no disabled server has a connection left.
 */
export function planIdleClose(
  runningServers: RunningServers,
  connections: ReadonlyMap<string, Connections>,
): { readonly commands: readonly string[]; readonly isDrained: boolean } {
  const draining = [...runningServers]
    .filter(([backend]) => leadsToTasks(backend))
    .flatMap(([backend, slots]) =>
      slots
        .filter(({ isDisabled }) => isDisabled)
        .map((slot) => ({
          ...slot,
          ...(connections.get(`${backend}/${slot.name}`) ?? { active: 0, idle: 0 }),
          backend,
        })),
    )
    .filter(({ active, idle }) => active + idle > 0);
  const commands = draining
    .filter(({ idle }) => idle > 0)
    .map(
      ({ backend, name, address, port }) => `set server ${backend}/${name} addr ${address} port ${port === 1 ? 2 : 1}`,
    );
  return { commands, isDrained: draining.length === 0 };
}

/**
 * Returns the commands that make HAProxy forget failed health checks. After a boot it checks servers before the mesh
 * works, and a single failure then marks a server as down.
 */
export function planCheckReset(runningServers: RunningServers): readonly string[] {
  return [...runningServers].flatMap(([backend, slots]) =>
    slots.flatMap(({ name, isDisabled, isChecked }) =>
      isChecked === true && !isDisabled ? `set server ${backend}/${name} health up` : [],
    ),
  );
}

/** `begin` must run before the routes' flags change, and `end` after that, when the new tasks are in use. */
export function planHolds(
  runningServers: RunningServers,
  heldBackends: ReadonlySet<string | undefined>,
): { readonly begin: readonly string[]; readonly end: readonly string[] } {
  const commandsFor = (isHeld: boolean): readonly string[] =>
    [...runningServers]
      .filter(([backend]) => isHoldBackend(backend) && heldBackends.has(routeBackendOf(backend)) === isHeld)
      .filter(([, slots]) => slots.some(({ name, isDisabled }) => name === "open" && isDisabled !== isHeld))
      .map(([backend]) => `set server ${backend}/open state ${isHeld ? "maint" : "ready"}`);
  return { begin: commandsFor(true), end: commandsFor(false) };
}

function leadsToTasks(backend: string): boolean {
  return !FIXED_BACKENDS.has(backend) && !isHoldBackend(backend);
}

function planBackend(
  backend: string,
  slots: readonly ServerSlot[],
  desiredServers: readonly ProxyServer[],
): ServerCommands {
  const raiseWeightCommands: string[] = [];
  const enable: string[] = [];
  const lowerWeightCommands: string[] = [];
  const isDesired = (slot: ServerSlot): boolean => desiredServers.some((server) => hasSameEndpoint(slot, server));
  const disable = slots
    .filter((slot) => !slot.isDisabled && !isDesired(slot))
    .map((slot) => `set server ${backend}/${slot.name} state maint`);
  const freeSlots = slots.filter((slot) => slot.isDisabled && !isDesired(slot)).toSorted(byLongestUnused);
  for (const server of desiredServers) {
    const existingSlot = slots.find((slot) => hasSameEndpoint(slot, server));
    const slot = existingSlot ?? freeSlots.shift();
    // No slot is free. The other servers take this server's share until the pending reload adds slots.
    if (slot === undefined) continue;
    const name = `${backend}/${slot.name}`;
    if (existingSlot === undefined) enable.push(`set server ${name} addr ${server.address} port ${server.port}`);
    // Weights are relative. They are raised before new servers are enabled, and lowered after old servers are disabled.
    const weightCommands = slot.isDisabled
      ? enable
      : slot.weight < server.weight
        ? raiseWeightCommands
        : lowerWeightCommands;
    if (slot.weight !== server.weight) weightCommands.push(`set server ${name} weight ${server.weight}`);
    const needsChecks = server.isInOtherSite !== true;
    if (slot.isChecked === !needsChecks) enable.push(`${needsChecks ? "enable" : "disable"} health ${name}`);
    if (slot.isDisabled) enable.push(`set server ${name} state ready`);
  }
  return { backend, enable: [...raiseWeightCommands, ...enable], disable: [...disable, ...lowerWeightCommands] };
}

function hasSameEndpoint(slot: ServerSlot, server: ProxyServer): boolean {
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

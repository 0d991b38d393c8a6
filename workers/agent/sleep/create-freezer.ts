// Creates the Freezer for a real host. It pauses the containers of idle services and stacks through their cgroups, and
// watches for the connections that should resume them.

import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { isProcessAlive } from "../host/live-containers.ts";
import { lowerPriority } from "../host/low-priority.ts";
import { LinuxBridgePorts } from "../network/firewall/linux-bridge-ports.ts";
import { runOnHost } from "../os/run-command.ts";
import { watchInterface } from "./connection-watch.ts";
import type { Freezer } from "./freezer.ts";
import { HostFreezer } from "./host-freezer.ts";

export function createFreezer(engine: ContainerEngine, runtimeDir: string, clock: Clock, log: Log): Freezer {
  const ports = new LinuxBridgePorts(runOnHost, engine, log);
  /** By process ID. A stack with traffic gets a new watch every few seconds, and finding an interface starts programs. */
  const known = new Map<number, { readonly id: string; readonly index: number }>();
  return new HostFreezer({
    root: "",
    runtimeDir,
    log,
    lowerPriority: (processGroup) => lowerPriority({ clock, log, run: runOnHost }, processGroup),
    async watchClients({ id, pid }, clients, listener) {
      if (known.get(pid)?.id !== id) {
        for (const other of known.keys()) if (other === pid || !isProcessAlive(other)) known.delete(other);
        const index = await ports.hostInterfaceIndex(id);
        if (index !== undefined) known.set(pid, { id, index });
      }
      const index = known.get(pid)?.index;
      if (index === undefined) throw new Error("its container has no link to the node's bridge");
      return await watchInterface(index, clients, listener);
    },
  });
}

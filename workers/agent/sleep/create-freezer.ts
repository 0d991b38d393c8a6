// Creates the Freezer for a real host. It pauses the containers of idle services through their cgroups, and watches for
// the connections that should resume them.

import type { ContainerEngine } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { LinuxBridgePorts } from "../network/firewall/linux-bridge-ports.ts";
import { runOnHost } from "../os/run-command.ts";
import { watchInterface } from "./connection-watch.ts";
import { HostFreezer } from "./host-freezer.ts";
import type { Freezer } from "./light-sleep.ts";

export function createFreezer(engine: ContainerEngine, runtimeDir: string, log: Log): Freezer {
  const ports = new LinuxBridgePorts(runOnHost, engine, log);
  return new HostFreezer({
    root: "",
    runtimeDir,
    log,
    async watchConnections({ id, address }, onConnection) {
      const interfaceIndex = await ports.hostInterfaceIndex(id);
      if (interfaceIndex === undefined) throw new Error("its container has no link to the node's bridge");
      return await watchInterface(interfaceIndex, address, onConnection);
    },
  });
}

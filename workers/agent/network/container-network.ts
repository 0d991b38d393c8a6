// Provides the settings with which Docker attaches containers to the cluster's network: the bridge's options and each
// container's resolv.conf.

import { existsSync, readFileSync } from "node:fs";
import { tryRead } from "#disk/read-file.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { ContainerNetwork } from "#ports/node-network.ts";
import { bridgeOptions } from "../engine/bridge-options.ts";
import type { RunHostCommand } from "../os/run-command.ts";
import { resolvConfPath } from "./dns/dns-controller.ts";
import { bridgeMtu } from "./mesh/plan-mesh.ts";
import { findUplinks, smallestMtu } from "./mesh/underlay.ts";

/** `resolvConfDirectory` is where the DNS controller writes the tasks' resolv.conf files. */
export function createContainerNetwork(
  engine: ContainerEngine,
  run: RunHostCommand,
  resolvConfDirectory: string,
): ContainerNetwork {
  return {
    async bridgeOptions(name) {
      const { version } = await engine.info();
      return bridgeOptions(name, version, bridgeMtu(smallestMtu(await findUplinks(run, []), readLinkMtu)));
    },
    findResolvConfPath(task) {
      const path = resolvConfPath(resolvConfDirectory, task);
      return existsSync(path) ? path : undefined;
    },
  };
}

function readLinkMtu(link: string): number | undefined {
  return tryRead(() => Number(readFileSync(`/sys/class/net/${link}/mtu`, "utf8")));
}

// Creates the ingress controller with the real host's files, systemd unit and proxy socket.

import { availableParallelism } from "node:os";
import type { Clock } from "#ports/clock.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { Log } from "#ports/log.ts";
import { readIpv6Addresses } from "../../host/ipv6-addresses.ts";
import { cgroupOf, createPortOwnerLookup, readListeners } from "../../host/listening.ts";
import type { RunHostCommand } from "../../os/run-command.ts";
import type { IngressPaths } from "./config/render-config.ts";
import { IngressController } from "./ingress-controller.ts";
import { createIngressFiles } from "./ingress-files.ts";
import { createProxySocket } from "./proxy-socket.ts";
import { ProxyUnit, UNIT_DIRECTORY } from "./proxy-unit.ts";

/** `stateDir` is the agent's state directory. */
export function createIngress(deps: {
  readonly stateDir: string;
  readonly runCommand: RunHostCommand;
  readonly clock: Clock;
  readonly log: Log;
  readonly hasher: Hasher;
  readonly hasHeardPeers: () => boolean;
}): IngressController {
  const { stateDir, runCommand, clock, log, hasher, hasHeardPeers } = deps;
  const paths: IngressPaths = { directory: `${stateDir}/ingress`, runtimeDirectory: "/run/davit-ingress" };
  return new IngressController({
    paths,
    files: createIngressFiles(paths.directory),
    runtimeFiles: createIngressFiles(paths.runtimeDirectory),
    stateFiles: createIngressFiles(stateDir),
    unit: new ProxyUnit(runCommand, paths, createIngressFiles(UNIT_DIRECTORY)),
    socket: createProxySocket(`${paths.runtimeDirectory}/master.sock`),
    clock,
    log,
    hasHeardPeers,
    hash: (text) => hasher.hash(text),
    portOwners: createPortOwnerLookup,
    cgroupOf,
    ipv6PortOwners: () => createPortOwnerLookup(readListeners("ipv6")),
    // The loopback address counts, so the proxy needs no reload when the host gets its public address after a boot.
    isIpv6Available: () => readIpv6Addresses().length > 0,
    coreCount: availableParallelism(),
  });
}

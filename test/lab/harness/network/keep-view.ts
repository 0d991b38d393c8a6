// Runs on a lab host and applies the network view in a file with the agent's mesh and firewall code, but without an
// agent. It applies the view again whenever the file changes. Subcommands: `key` prints the host's public mesh key,
// `remove` removes the network setup, and `open ADDRESS` counts open connections.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { reasonOf } from "#core/base/errors.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { createSystemClock } from "#system/clock.ts";
import { configureLog, createLog } from "#system/log.ts";
import { DockerEngine } from "#workers/agent/engine/docker-engine.ts";
import { AntiSpoofing } from "#workers/agent/network/firewall/anti-spoofing.ts";
import { BridgeRepair } from "#workers/agent/network/firewall/bridge-repair.ts";
import { Conntrack } from "#workers/agent/network/firewall/conntrack.ts";
import { FirewallController } from "#workers/agent/network/firewall/firewall-controller.ts";
import { LinuxBridgePorts } from "#workers/agent/network/firewall/linux-bridge-ports.ts";
import { LinuxFirewallHost } from "#workers/agent/network/firewall/linux-host.ts";
import { MeshController } from "#workers/agent/network/mesh/mesh-controller.ts";
import { ensureMeshKey } from "#workers/agent/network/mesh/mesh-key.ts";
import { EndpointResolver, resolveHostName } from "#workers/agent/network/mesh/underlay.ts";
import { runOnHost } from "#workers/agent/os/run-command.ts";

const DIRECTORY = "/var/lib/davit-net";
const POLL_INTERVAL_MS = 20;

configureLog("info");
const clock = createSystemClock();
const conntrack = new Conntrack(runOnHost);
const finder = new EndpointResolver(resolveHostName, createLog("firewall"));
mkdirSync(DIRECTORY, { recursive: true });
const mesh = new MeshController({
  run: runOnHost,
  clock,
  lookup: resolveHostName,
  log: createLog("mesh"),
  keyPath: `${DIRECTORY}/mesh.key`,
  directory: `${DIRECTORY}/mesh`,
  wireguardDirectory: `${DIRECTORY}/wireguard`,
  isCoordinatorConnected: () => true,
  unitDirectory: "/etc/systemd/system",
  recheckIntervalMs: 0,
});
const bridgePorts = new LinuxBridgePorts(runOnHost, new DockerEngine("/var/run/docker.sock"), createLog("resolver"));
const firewall = new FirewallController({
  host: new LinuxFirewallHost(runOnHost, clock),
  clock,
  log: createLog("firewall"),
  conntrack,
  antiSpoofing: new AntiSpoofing(bridgePorts, createLog("firewall")),
  bridgeRepair: new BridgeRepair(bridgePorts, clock, createLog("firewall")),
  resolveUnderlayAddresses: (nodes) => finder.resolveAll(nodes),
});

async function watchView(): Promise<never> {
  let last = "";
  for (;;) {
    const text = readFileSync(`${DIRECTORY}/view.json`, "utf8");
    if (text !== last && text.endsWith("\n")) {
      last = text;
      await applyView(text);
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  }
}

/** Applies a view, then writes its number to the file `applied`, with the firewall's duration or the error. */
async function applyView(text: string): Promise<void> {
  const { number, view } = JSON.parse(text) as { readonly number: number; readonly view: NetworkView };
  try {
    await mesh.apply(view);
    const started = performance.now();
    await firewall.apply(view);
    writeFileSync(`${DIRECTORY}/applied`, `${number} ${(performance.now() - started).toFixed(1)}\n`);
  } catch (error) {
    writeFileSync(`${DIRECTORY}/applied`, `${number} failed: ${reasonOf(error)}\n`);
  }
}

const [verb, argument = ""] = process.argv.slice(2);
if (verb === "key") process.stdout.write(`${ensureMeshKey(`${DIRECTORY}/mesh.key`)}\n`);
else if (verb === "open") process.stdout.write(`${await conntrack.countOpenConnectionsTo(argument)}\n`);
else if (verb === "remove") for (const part of [firewall, mesh]) await part.remove();
else await watchView();
process.exit(0);

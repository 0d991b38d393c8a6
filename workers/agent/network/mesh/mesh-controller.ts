// Reconciles this node's end of the mesh, the network between the nodes: WireGuard key, interface and peers, VXLAN
// tunnel, routes and rules. The controller reads the kernel's state and changes only what differs. It also writes a
// setup script, with which the mesh's systemd unit can restore everything without the agent.

import { readFile, rm, writeFile } from "node:fs/promises";
import { deepEqual } from "#core/base/canonical.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { isIpv6 } from "#core/base/ip-address.ts";
import { edgeSiteOf, gatewaysFor, isMissedLink, nodesInSiteOf } from "#core/mesh/paths.ts";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import type { NodeStatus } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { NetworkController } from "#ports/node-network.ts";
import { readIfExists } from "../../os/disk.ts";
import { writeIfChanged } from "../../os/files.ts";
import { type RunHostCommand, runOrThrow } from "../../os/run-command.ts";
import { CheckSchedule } from "../base/check-schedule.ts";
import { WIREGUARD_LINK, MESH_NFT_TABLE } from "../base/mesh-names.ts";
import {
  planMeshCommands,
  planMeshRemoval,
  type MeshCommands,
  wireguardDiffersFromPlan,
  keepLearnedEndpoints,
} from "./changes.ts";
import type { MeshWatcher } from "./deletion-watch.ts";
import { EchoServer } from "./echo-server.ts";
import { GatewayLinks } from "./gateway-links.ts";
import { detectClone, findNetworkCards, readFirmwareId } from "./machine-record.ts";
import { ensureMeshKey } from "./mesh-key.ts";
import { renderPacketRules } from "./packet-rules.ts";
import { type MeshPlan, planMesh, renderWireguardConfig, type Underlay } from "./plan-mesh.ts";
import { EMPTY_STATE, type HostState, type MeshState, readMeshState } from "./read-state.ts";
import { EndpointResolver, findUplinks, type Lookup, mtuTowards, smallestMtu, usableEndpoints } from "./underlay.ts";
import { renderSetupFiles, renderUnit, WIREGUARD_UNIT_NAME } from "./wireguard-unit.ts";

export type MeshControllerDeps = {
  readonly run: RunHostCommand;
  readonly clock: Clock;
  readonly lookup: Lookup;
  readonly log: Log;
  /** The path of the file with the base64 private key. */
  readonly keyPath: string;
  /** The directory for the mesh's files, inside the agent's state directory. */
  readonly directory: string;
  /** The directory for WireGuard's configuration. Ubuntu's AppArmor profile lets `wg` read only below /etc/wireguard. */
  readonly wireguardDirectory: string;
  readonly isCoordinatorConnected: () => boolean;
  /** The directory for systemd unit files. */
  readonly unitDirectory: string;
  /** The minimum time between two checks of an unchanged mesh. A check is costly: it runs a dozen commands. */
  readonly recheckIntervalMs: number;
  /** Watches for deletions of the mesh's rules and routes. */
  readonly watchDeletions?: (onDeletion: () => void) => MeshWatcher;
};

type MeshView = { readonly mesh: MeshRoutes; readonly node: { readonly nodeId: string } };

const UNIT_TIMEOUT_MS = 30_000;
/**
 * The maximum number of polls for the interface. wireguard-go creates it some milliseconds after systemd reports the
 * unit as running.
 */
const LINK_POLL_ATTEMPTS = 100;
const LINK_POLL_MS = 50;
const ERROR_PREFIX = "set up the mesh";
const NO_GATEWAY_PROBLEM =
  "the cluster has no gateway, so this edge node keeps its previous tunnels. Run `davit node update NODE --gateway HOST`";

export class MeshController implements NetworkController {
  readonly name = "mesh";
  readonly #deps: MeshControllerDeps;
  readonly #endpointResolver: EndpointResolver;
  readonly #gatewayLinks: GatewayLinks;
  readonly #echoServer = new EchoServer();
  /** The nftables rules that this agent process loaded last. */
  #appliedRules: string | undefined;
  #lastApplied: (MeshView & Pick<Underlay, "workingLinks">) | undefined;
  readonly #checks: CheckSchedule;
  #watcher: MeshWatcher | undefined;
  /** Set if a rule or route was deleted after the last reconcile began. */
  #hasDeletion = false;
  /** The gateways that this node connects to. */
  #gateways: MeshRoutes["nodes"] = [];
  reportedProblem: string | undefined;

  constructor(deps: MeshControllerDeps) {
    this.#deps = deps;
    this.#endpointResolver = new EndpointResolver(deps.lookup, deps.log);
    this.#gatewayLinks = new GatewayLinks(deps);
    this.#checks = new CheckSchedule(deps.recheckIntervalMs);
  }

  get reachedGateways(): NonNullable<NodeStatus["reachedGateways"]> {
    const reached = this.#gateways.filter(({ meshKey = "" }) => this.#gatewayLinks.hasAnswered(meshKey));
    return reached.map(({ nodeId, endpoint }) => ({ nodeId, endpoint }));
  }

  applyMeshOnly(mesh: MeshRoutes, nodeId: string): Promise<void> {
    return this.apply({ mesh, node: { nodeId } });
  }

  async apply({ mesh, node }: MeshView): Promise<void> {
    const { clock } = this.#deps;
    // Without a tunnel to a gateway, nobody could reach this node to correct its routes.
    const wouldCutOff = edgeSiteOf(mesh, node.nodeId) !== undefined && gatewaysFor(mesh, node.nodeId).length === 0;
    this.reportedProblem = wouldCutOff ? NO_GATEWAY_PROBLEM : undefined;
    await this.#checkGatewayLinks();
    if (wouldCutOff) return;
    const input = { mesh, node, workingLinks: this.#workingLinks(mesh, node.nodeId) };
    const isUnchanged = !this.#hasDeletion && deepEqual(this.#lastApplied, input);
    if (isUnchanged && this.#checks.isRecent(clock.bootMs())) return;
    const signs = await this.#externalInputs(mesh, node.nodeId);
    if (isUnchanged && !this.#checks.isDue(clock.bootMs(), signs)) return;
    this.#hasDeletion = false;
    this.#lastApplied = undefined;
    await this.#reconcile(mesh, node);
    this.#lastApplied = input;
    this.#checks.record(clock.bootMs(), signs);
    await this.#checkGatewayLinks();
  }

  #workingLinks(mesh: MeshRoutes, nodeId: string): readonly string[] {
    const self = mesh.nodes.find((node) => node.nodeId === nodeId);
    const missedPeers = mesh.nodes.filter((peer) => self !== undefined && isMissedLink(self, peer));
    const recoveredKeys = this.#gatewayLinks.findRecovered(missedPeers.flatMap(({ meshKey }) => meshKey ?? []));
    return missedPeers.filter(({ meshKey = "" }) => recoveredKeys.includes(meshKey)).map((peer) => peer.nodeId);
  }

  /** A failure is only logged, because it must not keep the agent from setting up the mesh. */
  async #checkGatewayLinks(): Promise<void> {
    try {
      await this.#gatewayLinks.check();
    } catch (error) {
      this.#deps.log.warn("cannot check the links between sites", { reason: reasonOf(error) });
    }
  }

  /**
   * Resolves the endpoints that this node sends to. A gateway's name is looked up again only when the link to it seems
   * broken, because an edge node's uplink may be metered.
   */
  #resolveEndpoints(mesh: MeshRoutes, nodeId: string): Promise<ReadonlyMap<string, string>> {
    const gateways = gatewaysFor(mesh, nodeId);
    return this.#endpointResolver.resolveAll(
      [...nodesInSiteOf(mesh, nodeId), ...gateways],
      (node) =>
        gateways.includes(node) &&
        this.#deps.isCoordinatorConnected() &&
        this.#gatewayLinks.isWorking(node.meshKey ?? ""),
    );
  }

  /**
   * Returns the inputs of `#reconcile` that are not in `MeshView` and can be read without starting a program. If they
   * change, the mesh needs another check. Returns undefined while changes in the kernel are not being watched.
   */
  async #externalInputs(mesh: MeshRoutes, nodeId: string): Promise<unknown> {
    const changeCount = this.#watcher?.changeCount;
    if (changeCount === undefined) return undefined;
    const endpoints = [...(await this.#resolveEndpoints(mesh, nodeId))];
    return { changeCount, endpoints, isCoordinatorConnected: this.#deps.isCoordinatorConnected() };
  }

  watch(onOutsideChange: () => void): () => void {
    this.#watcher = this.#deps.watchDeletions?.(() => {
      this.#hasDeletion = true;
      onOutsideChange();
    });
    return () => this.#watcher?.close();
  }

  async #reconcile(mesh: MeshView["mesh"], node: MeshView["node"]): Promise<void> {
    const { run } = this.#deps;
    let state = await readMeshState(run);
    const { underlay, uplinks } = await this.#readUnderlay(mesh, node.nodeId, state);
    const plan = planMesh(mesh, node.nodeId, underlay);
    if (plan === undefined) return;
    await this.#throwIfClone(state, uplinks, edgeSiteOf(mesh, node.nodeId) !== undefined);
    await this.#applySysctls(plan, "before");
    const isStateStale =
      plan.wireguard === undefined
        ? await this.#removeWireguard(state)
        : await this.#ensureWireguard(plan.wireguard, plan, state);
    this.#gateways = gatewaysFor(mesh, node.nodeId);
    if (isStateStale) state = await readMeshState(run);
    await this.#runCommands(planMeshCommands(plan, state));
    await this.#applySysctls(plan, "after");
    await this.#applyNftRules(renderPacketRules(mesh, node.nodeId, underlay));
    await this.#startEchoServer(mesh, node.nodeId);
  }

  /**
   * Throws if this host may be a clone of the node's machine, such as a copied VM. Before throwing, it removes the
   * WireGuard interface, so that the clone leaves the mesh.
   */
  async #throwIfClone(state: HostState, uplinks: readonly string[], isEdgeNode: boolean): Promise<void> {
    const { directory, isCoordinatorConnected } = this.#deps;
    // A mobile modem can have another MAC address and IP address after each boot, so an edge node counts all its cards.
    const cards = isEdgeNode ? findNetworkCards(state.links.keys()) : [];
    const machine = {
      firmwareId: await readFirmwareId(),
      links: state.links,
      uplinks: [...new Set([...uplinks, ...cards])],
      isEdgeNode,
    };
    const cloneReason = await detectClone(directory, machine, isCoordinatorConnected());
    if (cloneReason === undefined) return;
    await this.#removeWireguard(state);
    throw new DavitError("conflict", cloneReason);
  }

  async remove(): Promise<void> {
    const { run, directory, unitDirectory } = this.#deps;
    this.#lastApplied = undefined;
    this.#echoServer.close();
    await run(["systemctl", "disable", "--now", WIREGUARD_UNIT_NAME], { timeoutMs: UNIT_TIMEOUT_MS });
    await rm(`${unitDirectory}/${WIREGUARD_UNIT_NAME}`, { force: true });
    await run(["systemctl", "daemon-reload"]);
    const lines = planMeshRemoval(await readMeshState(run));
    if (lines.length > 0) await run(["ip", "-4", "-force", "-batch", "-"], { stdin: `${lines.join("\n")}\n` });
    await run(["nft", "delete", "table", "ip", MESH_NFT_TABLE]);
    for (const path of [directory, this.#deps.wireguardDirectory]) await rm(path, { recursive: true, force: true });
  }

  /**
   * Starts the echo server, which other nodes use to measure their connection to this node. A failure is only logged,
   * because the mesh works without the echo server.
   */
  async #startEchoServer(mesh: MeshRoutes, nodeId: string): Promise<void> {
    const self = mesh.nodes.find((node) => node.nodeId === nodeId);
    if (self === undefined) return;
    try {
      await this.#echoServer.listenAt(self.meshAddress, new Set(mesh.nodes.map(({ meshAddress }) => meshAddress)));
    } catch (error) {
      this.#deps.log.warn("cannot start the echo server for peers' measurements", { reason: reasonOf(error) });
    }
  }

  /**
   * Reads facts about the underlay, which is the hosts' own network. `uplinks` are the interfaces that lead to the
   * peers.
   */
  async #readUnderlay(
    mesh: MeshRoutes,
    nodeId: string,
    state: HostState,
  ): Promise<{ readonly underlay: Underlay; readonly uplinks: readonly string[] }> {
    const resolved = await this.#resolveEndpoints(mesh, nodeId);
    const endpoints = await usableEndpoints(this.#deps.run, resolved, mesh, nodeId);
    const isOwn = (address: string): boolean =>
      isIpv6(address) ? address === endpoints.get(nodeId) : state.hostAddresses.has(address);
    const addresses = [...endpoints.values()].filter((address) => !isOwn(address));
    const rpFilter = await readFile("/proc/sys/net/ipv4/conf/all/rp_filter", "utf8");
    const uplinks = await findUplinks(this.#deps.run, addresses);
    // Routes to other sites have a small MTU of their own.
    const siteAddresses = nodesInSiteOf(mesh, nodeId).flatMap((node) => endpoints.get(node.nodeId) ?? []);
    const underlay = {
      endpoints,
      smallestMtu: mtuTowards(siteAddresses, smallestMtu(uplinks, state.mtuOf)),
      reversePathFilter: Number(rpFilter),
      workingLinks: this.#workingLinks(mesh, nodeId),
    };
    return { underlay, uplinks };
  }

  /** Returns true if the interface had to be started. Its setup script may then have changed other state too. */
  async #ensureWireguard(
    wireguard: NonNullable<MeshPlan["wireguard"]>,
    plan: MeshPlan,
    state: MeshState,
  ): Promise<boolean> {
    const { run, directory, wireguardDirectory, unitDirectory, keyPath } = this.#deps;
    const publicKey = ensureMeshKey(keyPath);
    const configPath = `${wireguardDirectory}/wireguard.conf`;
    const privateKey = (await readFile(keyPath, "utf8")).trim();
    const previousConfig = (await readIfExists(configPath)) ?? "";
    const isNewConfig = await writeIfChanged(configPath, renderWireguardConfig(wireguard, privateKey));
    for (const [name, text] of Object.entries(renderSetupFiles(planMeshCommands(plan, EMPTY_STATE))))
      await writeIfChanged(`${directory}/${name}`, text);
    const isNewUnit = await writeIfChanged(
      `${unitDirectory}/${WIREGUARD_UNIT_NAME}`,
      renderUnit(directory, configPath),
      0o644,
    );
    if (isNewUnit) {
      await runOrThrow(run, ERROR_PREFIX, ["systemctl", "daemon-reload"], { timeoutMs: UNIT_TIMEOUT_MS });
      await runOrThrow(run, ERROR_PREFIX, ["systemctl", "enable", "--quiet", WIREGUARD_UNIT_NAME], {
        timeoutMs: UNIT_TIMEOUT_MS,
      });
    }
    // An outdated agent may have left these files.
    for (const name of ["setup", "wireguard.conf"]) await rm(`${directory}/${name}`, { force: true });
    const linkExists = state.wireguardLink !== undefined;
    const needsSync = !linkExists || isNewConfig || wireguardDiffersFromPlan(wireguard, publicKey, state.wireguard);
    this.#gatewayLinks.setPeers(wireguard.peers, needsSync);
    if (!linkExists) await this.#startLink();
    if (needsSync) {
      const peers = keepLearnedEndpoints(wireguard.peers, previousConfig, state.wireguard, this.#deps.clock.nowMs());
      const syncPath = deepEqual(peers, wireguard.peers) ? configPath : `${wireguardDirectory}/sync.conf`;
      await writeIfChanged(syncPath, renderWireguardConfig({ ...wireguard, peers }, privateKey));
      await runOrThrow(run, ERROR_PREFIX, ["wg", "syncconf", WIREGUARD_LINK, syncPath]);
    }
    return !linkExists;
  }

  async #startLink(): Promise<void> {
    const { run } = this.#deps;
    await runOrThrow(run, ERROR_PREFIX, ["systemctl", "restart", WIREGUARD_UNIT_NAME], { timeoutMs: UNIT_TIMEOUT_MS });
    for (let attemptsLeft = LINK_POLL_ATTEMPTS; attemptsLeft > 0; attemptsLeft--) {
      if ((await run(["wg", "show", WIREGUARD_LINK, "listen-port"])).exitCode === 0) return;
      await new Promise((resolve) => setTimeout(resolve, LINK_POLL_MS));
    }
    throw new DavitError(
      "unavailable",
      `${ERROR_PREFIX}: ${WIREGUARD_LINK} did not appear: this kernel has no WireGuard, and wireguard-go does not run`,
      {
        hint: `install wireguard-go by joining the host to the cluster again, then look at \`journalctl -u ${WIREGUARD_UNIT_NAME}\``,
      },
    );
  }

  /** Removes the WireGuard interface and its unit. Returns true if the interface existed. */
  async #removeWireguard(state: MeshState): Promise<boolean> {
    if (state.wireguardLink === undefined) return false;
    const { run, unitDirectory } = this.#deps;
    await run(["systemctl", "disable", "--now", WIREGUARD_UNIT_NAME], { timeoutMs: UNIT_TIMEOUT_MS });
    await rm(`${unitDirectory}/${WIREGUARD_UNIT_NAME}`, { force: true });
    await run(["ip", "link", "del", WIREGUARD_LINK]);
    return true;
  }

  async #runCommands(changes: MeshCommands): Promise<void> {
    const { run, log } = this.#deps;
    if (changes.ip.length > 0)
      await runOrThrow(run, ERROR_PREFIX, ["ip", "-4", "-batch", "-"], { stdin: `${changes.ip.join("\n")}\n` });
    if (changes.bridge.length > 0)
      await runOrThrow(run, ERROR_PREFIX, ["bridge", "-batch", "-"], { stdin: `${changes.bridge.join("\n")}\n` });
    if (changes.ip.length + changes.bridge.length > 0)
      log.info("mesh changed", { lines: changes.ip.length + changes.bridge.length });
  }

  async #applyNftRules(text: string): Promise<void> {
    const { run } = this.#deps;
    if (
      this.#appliedRules === text &&
      (await run(["nft", "list", "chain", "ip", MESH_NFT_TABLE, "tunnel_guard"])).stdout.includes("drop")
    )
      return;
    await runOrThrow(run, ERROR_PREFIX, ["nft", "-f", "-"], { stdin: text });
    this.#appliedRules = text;
  }

  /**
   * Sets the planned sysctls of one phase. The "after" phase runs once davit's own interfaces exist, and sets their
   * sysctls. The "before" phase sets all other sysctls.
   */
  async #applySysctls(plan: MeshPlan, phase: "before" | "after"): Promise<void> {
    const names = Object.keys(plan.sysctls).filter((name) => name.includes("/conf/davit-") === (phase === "after"));
    for (const name of names) await this.#setSysctl(name, plan.sysctls[name] ?? "");
  }

  async #setSysctl(name: string, value: string): Promise<void> {
    const path = `/proc/sys/${name}`;
    if (name.startsWith("net/bridge/") && (await readIfExists(path)) === undefined)
      await this.#deps.run(["modprobe", "br_netfilter"]);
    if ((await readIfExists(path))?.trim() === value) return;
    try {
      await writeFile(path, value);
    } catch (cause) {
      throw new DavitError("unavailable", `${ERROR_PREFIX}: ${name.replaceAll("/", ".")} cannot be set to ${value}`, {
        hint: name.startsWith("net/bridge/")
          ? "load br_netfilter (`modprobe br_netfilter`) and list it in /etc/modules-load.d"
          : `set it on the host: \`sysctl -w ${name.replaceAll("/", ".")}=${value}\``,
        cause,
      });
    }
  }
}

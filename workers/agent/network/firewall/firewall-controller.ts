// Maintains the node's nftables rules. It plans the table from the network view (the desired network state), applies
// the difference in one transaction, and recreates the table if another program removed or edited it. It also tracks changes to
// the containers' bridge and its ports.

import { backoffMs } from "#core/base/backoff.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { nodesInSiteOf } from "#core/mesh/paths.ts";
import type { MeshNode } from "#core/model/network/routes.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { NetworkController, NetworkView } from "#ports/node-network.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { activeEndpoints, startingEndpoints } from "../base/balance.ts";
import { CheckSchedule } from "../base/check-schedule.ts";
import { VXLAN_LINK, WIREGUARD_LINK } from "../base/mesh-names.ts";
import { ANTI_SPOOFING_TABLE } from "./anti-spoofing-rules.ts";
import type { AntiSpoofing } from "./anti-spoofing.ts";
import type { BridgeRepair } from "./bridge-repair.ts";
import { type Connection, type Conntrack, replyTupleOf } from "./conntrack.ts";
import { planDockerAcceptRules, planDockerRuleRemoval } from "./docker-firewall.ts";
import type { FirewallHost, RuleWatcher } from "./firewall-host.ts";
import { describeDroppingChain, describeDroppingLegacyChain } from "./forward-filter.ts";
import { GapTimes } from "./gap-times.ts";
import { describeLinksWithoutForwarding, findTrafficLinks } from "./link-forwarding.ts";
import { FIREWALL_TABLE } from "./names.ts";
import { planFirewall } from "./plan-firewall.ts";
import { nodeAddresses } from "./rule-inputs.ts";
import { renderDifference, renderRuleset, type Ruleset } from "./ruleset.ts";

/**
 * The shortest and longest interval for polling the bridge. Polling is needed after each kernel event, because the
 * kernel may report a new port before Docker can say which container owns it. While nothing changes, the interval grows
 * from `min` to `max`.
 */
const BRIDGE_POLL_MS = { min: 500, max: 30_000 } as const;
/**
 * How long checks are postponed after a full reload. A change notification within this time was probably caused by the
 * reload itself.
 */
const RELOAD_GRACE_MS = 2_000;
/**
 * How long to wait for a connection attempt. A live endpoint responds within this time, over any link between nodes.
 */
const CONNECT_GRACE_MS = 250;
/**
 * Minimum interval between checks that the rules still exist. A check runs half a dozen commands, which must not slow
 * down each step of a rollout.
 */
const RULES_CHECK_INTERVAL_MS = 25_000;

export type FirewallDeps = {
  readonly host: FirewallHost;
  readonly clock: Clock;
  readonly log: Log;
  readonly conntrack: Conntrack;
  readonly antiSpoofing: AntiSpoofing;
  readonly bridgeRepair: Pick<BridgeRepair, "fault" | "reconcile">;
  /** Resolves each node's address outside the mesh, by node id. */
  readonly resolveUnderlayAddresses: (nodes: readonly MeshNode[]) => Promise<ReadonlyMap<string, string>>;
};

export class FirewallController implements NetworkController {
  readonly name = "firewall";
  readonly #deps: FirewallDeps;
  #watchers: { readonly rules: RuleWatcher; readonly bridge: { close(): void } } | undefined;
  #view: NetworkView | undefined;
  /** The last view for which stale connections were cleaned up. */
  #lastCleanedUpView: NetworkView | undefined;
  /** The rules that are loaded in the kernel, or undefined if unknown. */
  #appliedRules: Ruleset | undefined;
  #seenForeignEditCount = 0;
  #isDockerFirewallOpen = false;
  /** The time (since boot) of the last full reload. */
  #reloadedAtMs = Number.NEGATIVE_INFINITY;
  readonly #tableChecks = new CheckSchedule(RULES_CHECK_INTERVAL_MS);
  readonly #forwardingChecks = new CheckSchedule(RULES_CHECK_INTERVAL_MS);
  #forwardingFault: string | undefined;
  #legacyFault: string | undefined;
  #linkFault: string | undefined;
  #onOutsideChange: (() => void) | undefined;
  #bridgeIndex: string | undefined;
  #areLinksPrepared = false;
  #loggedTimeoutError: string | undefined;
  readonly #queue = new SerialQueue();
  readonly #gapTimes: GapTimes;
  #bridgeTimer: Timer | undefined;
  #quietBridgePolls = 0;
  #deferredCheck: Timer | undefined;
  #isClosed = false;

  constructor(deps: FirewallDeps) {
    this.#deps = deps;
    this.#gapTimes = new GapTimes(deps.clock, () => void this.#runInBackground((view) => this.#reconcile(view)));
  }

  /** A problem that is reported, but blocks nothing. */
  get reportedProblem(): string | undefined {
    return this.fatalError ?? this.#deps.antiSpoofing.error;
  }

  /** A problem so serious that the controller does not work at all. */
  get fatalError(): string | undefined {
    return this.#deps.bridgeRepair.fault ?? this.#linkFault ?? this.#forwardingFault ?? this.#legacyFault;
  }

  watch(onOutsideChange: () => void): () => void {
    this.#onOutsideChange = onOutsideChange;
    return () => (this.#onOutsideChange = undefined);
  }

  apply(view: NetworkView): Promise<void> {
    return this.#queue.run(async () => {
      this.#watchers ??= this.#watchHost();
      await this.#reconcile(view);
      const changes = this.#endpointChanges(view);
      // Await this cleanup: once the view is reported as applied, a task that was removed from load balancing may be
      // stopped.
      if (changes.hasLostEndpoint) await this.#runCleanup(() => this.#deleteUnansweredAttempts(view));
      // The rules are in effect, so the remaining cleanup runs in the background.
      if (changes.hasLostEndpoint || changes.removedAddresses.size > 0) {
        void this.#queue.run(() =>
          this.#runCleanup(() => this.#deps.conntrack.deleteStaleConnections(view, changes.removedAddresses)),
        );
      }
    });
  }

  #watchHost(): { readonly rules: RuleWatcher; readonly bridge: { close(): void } } {
    const { host } = this.#deps;
    this.#resetBridgePolling();
    return {
      rules: host.watchRules(() => void this.#checkRules()),
      bridge: host.watchBridge(() => {
        this.#resetBridgePolling();
        void this.#checkBridge();
      }),
    };
  }

  remove(): Promise<void> {
    return this.#queue.run(async () => {
      this.close();
      const { host } = this.#deps;
      this.#view = undefined;
      this.#appliedRules = undefined;
      const tables = [FIREWALL_TABLE, ANTI_SPOOFING_TABLE].map((table) => `table ${table}\ndelete table ${table}\n`);
      const loadError = await host.loadRules(tables.join(""));
      if (loadError !== undefined)
        throw new DavitError("unavailable", `cannot remove the firewall rules: ${loadError}`);
      for (const argv of planDockerRuleRemoval(await host.readDockerFirewall())) {
        await host.runOrThrow("remove davit's rule from Docker's firewall", argv);
      }
      await host.removeServiceRoute();
    });
  }

  /** Stops the watchers and timers. The rules stay in place. */
  close(): void {
    this.#isClosed = true;
    this.#watchers?.rules.close();
    this.#watchers?.bridge.close();
    this.#bridgeTimer?.cancel();
    this.#deferredCheck?.cancel();
    this.#gapTimes.close();
  }

  async #reconcile(view: NetworkView): Promise<void> {
    await this.#deps.host.requireBridgeFiltering();
    const underlayAddresses = await this.#deps.resolveUnderlayAddresses(nodesInSiteOf(view.mesh, view.node.nodeId));
    this.#view = view;
    const nextRules = planFirewall(this.#gapTimes.limit(view), { underlayAddresses });
    await this.#applyRules(nextRules);
    await this.#shortenClosedTimeouts();
    await this.#openDockerFirewall(view.node.nodeName);
    await this.#prepareBridge(view);
    await this.#checkLinkForwarding(underlayAddresses.get(view.node.nodeId));
    await this.#checkForwarding();
  }

  /**
   * Switches forwarding on for davit's own interfaces, and reports the host's interfaces on which forwarding is off.
   * The check only uses files in /proc, so it is cheap.
   */
  async #checkLinkForwarding(nodeAddress: string | undefined): Promise<void> {
    const { host, log } = this.#deps;
    const ownLinks = [BRIDGE, WIREGUARD_LINK, VXLAN_LINK];
    const faultyLinks: string[] = [];
    for (const link of [...ownLinks, ...findTrafficLinks(await host.readRouteTable(), nodeAddress)]) {
      if (!(await host.isForwardingOff(link))) continue;
      if (ownLinks.includes(link) && (await host.enableForwarding(link)))
        log.warn(`forwarding was switched off on ${link}: it is on again`);
      else faultyLinks.push(link);
    }
    this.#linkFault = describeLinksWithoutForwarding(faultyLinks);
  }

  /**
   * Checks whether the host's own firewall drops the containers' traffic. Normally this runs at most once per interval.
   * While a fault is known, it runs on every call, so that a repair is noticed soon.
   */
  async #checkForwarding(): Promise<void> {
    const { host, clock } = this.#deps;
    const changeCount = this.#watchers?.rules.changeCount;
    if (!this.#forwardingChecks.isDue(clock.bootMs(), changeCount) && this.#forwardingFault === undefined) return;
    this.#forwardingChecks.record(clock.bootMs(), changeCount);
    this.#forwardingFault = describeDroppingChain(await host.readForwardChains());
  }

  /**
   * Shortens the kernel's timeouts for closed connections. The default timeouts only rarely break a connection, so a
   * failure here is just logged, once.
   */
  async #shortenClosedTimeouts(): Promise<void> {
    const { host, log } = this.#deps;
    const failure = await host.shortenConntrackTimeouts();
    if (failure !== undefined && failure !== this.#loggedTimeoutError)
      log.warn("closed connections are kept for too long: change this kernel setting by hand", { reason: failure });
    this.#loggedTimeoutError = failure;
  }

  /**
   * Loads only the changes since the applied rules. If the kernel rejects them, the loaded rules may not be as expected,
   * so the whole table is reloaded.
   */
  async #applyRules(nextRules: Ruleset): Promise<void> {
    const { host, log, clock } = this.#deps;
    this.#forgetRulesIfEdited();
    const difference = this.#appliedRules === undefined ? undefined : renderDifference(this.#appliedRules, nextRules);
    if (difference === "" && (await this.#tableExists())) return;
    this.#appliedRules = undefined;
    // Undefined means that the difference was loaded. "" means that there was none to load, so a full reload follows.
    const differenceError = difference === undefined || difference === "" ? "" : await host.loadRules(difference);
    if (differenceError !== undefined) {
      if (differenceError !== "")
        log.warn("cannot update the firewall rules: creating all of them again", {
          reason: differenceError,
        });
      const loadError = await host.loadRules(renderRuleset(nextRules));
      if (loadError !== undefined)
        throw new DavitError("unavailable", `cannot create the firewall rules: ${loadError}`);
      this.#reloadedAtMs = clock.bootMs();
    }
    this.#appliedRules = nextRules;
  }

  /** After another program has edited one of davit's tables, their content is unknown, so both are loaded again. */
  #forgetRulesIfEdited(): void {
    const editCount = this.#watchers?.rules.foreignEditCount ?? 0;
    if (editCount === this.#seenForeignEditCount) return;
    this.#seenForeignEditCount = editCount;
    this.#deps.log.warn("the firewall rules were changed by another program: creating all of them again");
    this.#appliedRules = undefined;
    this.#isDockerFirewallOpen = false;
    this.#deps.antiSpoofing.invalidate();
    this.#resetBridgePolling();
  }

  async #openDockerFirewall(nodeName: string): Promise<void> {
    if (this.#isDockerFirewallOpen) return;
    const { host } = this.#deps;
    const firewall = await host.readDockerFirewall();
    this.#legacyFault = describeDroppingLegacyChain(firewall.legacyFilter ?? "");
    const plan = planDockerAcceptRules(firewall);
    if (plan.kind === "recreateBridge") {
      const reason = `Docker's firewall drops packets from other nodes, because an older Docker created the network ${BRIDGE}`;
      throw new DavitError("unavailable", `cannot open Docker's firewall for packets from other nodes: ${reason}`, {
        hint: `run \`davit node drain ${nodeName}\`, then \`davit node activate ${nodeName}\`: this creates the network again`,
      });
    }
    for (const argv of plan.commands) await host.runOrThrow("let packets through Docker's firewall", argv);
    this.#isDockerFirewallOpen = true;
  }

  async #prepareBridge(view: NetworkView): Promise<void> {
    const { host, log } = this.#deps;
    if (await host.setBridgeUp()) log.warn(`another program set the bridge ${BRIDGE} down: it is up again`);
    const bridgeIndex = await host.bridgeIndex();
    if (bridgeIndex !== this.#bridgeIndex || !this.#areLinksPrepared) {
      await host.configureInterfaces(nodeAddresses(view, { underlayAddresses: new Map() }), bridgeIndex !== undefined);
      this.#areLinksPrepared = true;
    }
    if (bridgeIndex !== undefined && bridgeIndex !== this.#bridgeIndex) {
      // Docker creates its chains together with its first network.
      this.#isDockerFirewallOpen = false;
      await this.#openDockerFirewall(view.node.nodeName);
    }
    this.#bridgeIndex = bridgeIndex;
    await host.enableHairpinMode();
  }

  /**
   * Returns the addresses that were removed since the last view, and whether any endpoint was removed from load
   * balancing. After an agent start there is no last view, so `hasLostEndpoint` is true.
   */
  #endpointChanges(view: NetworkView): {
    readonly removedAddresses: ReadonlySet<string>;
    readonly hasLostEndpoint: boolean;
  } {
    const previousView = this.#lastCleanedUpView;
    this.#lastCleanedUpView = view;
    if (previousView === undefined) return { removedAddresses: new Set(), hasLostEndpoint: true };
    const currentAddresses = addressesOf(view);
    const activeAddresses = activeAddressesOf(view);
    const usedAddresses = new Set([...activeAddresses, ...startingAddressesOf(view)]);
    return {
      removedAddresses: new Set([...addressesOf(previousView)].filter((address) => !currentAddresses.has(address))),
      hasLostEndpoint:
        [...activeAddressesOf(previousView)].some((address) => !activeAddresses.has(address)) ||
        startingAddressesOf(previousView).some((address) => !usedAddresses.has(address)),
    };
  }

  /**
   * Deletes unanswered connection attempts to endpoints that no longer get new connections. A client resends a lost SYN
   * to the same endpoint after one second and again after three seconds. The endpoint may have stopped by then. If
   * there are any such attempts, this method first waits briefly, and keeps those that are answered in that time.
   */
  async #deleteUnansweredAttempts(view: NetworkView): Promise<readonly string[]> {
    const { conntrack, clock } = this.#deps;
    const initialAttemptKeys = new Set((await conntrack.staleAttempts(view)).map(({ key }) => key));
    if (initialAttemptKeys.size === 0) return [];
    await new Promise<void>((resolve) => void clock.after(CONNECT_GRACE_MS, resolve));
    const unanswered = (await conntrack.staleAttempts(view)).filter(({ key }) => initialAttemptKeys.has(key));
    if (unanswered.length > 0)
      await this.#withRepliesBlocked(view, unanswered, () => conntrack.deleteAttempts(unanswered));
    return [...new Set(unanswered.map(({ replySource }) => replySource))];
  }

  /**
   * Drops the replies to these connection attempts while `action` runs. A reply that arrived during the deletion
   * would let the client connect, and the connection would then lose its conntrack entry and be reset.
   */
  async #withRepliesBlocked(
    view: NetworkView,
    attempts: readonly Connection[],
    action: () => Promise<void>,
  ): Promise<void> {
    const underlayAddresses = await this.#deps.resolveUnderlayAddresses(nodesInSiteOf(view.mesh, view.node.nodeId));
    await this.#applyRules(
      planFirewall(this.#gapTimes.limit(view), {
        underlayAddresses,
        connectionsBeingDeleted: attempts.map(replyTupleOf),
      }),
    );
    try {
      await action();
    } finally {
      await this.#applyRules(planFirewall(this.#gapTimes.limit(view), { underlayAddresses }));
    }
  }

  /** Runs a connection cleanup. A failure is logged and not retried, because the rules are in effect anyway. */
  async #runCleanup(cleanup: () => Promise<readonly string[]>): Promise<void> {
    const { log } = this.#deps;
    try {
      const cleanedAddresses = await cleanup();
      if (cleanedAddresses.length > 0)
        log.info("deleted stale connections", { endpoints: cleanedAddresses.join(", ") });
    } catch (error) {
      log.warn("cannot close connections to tasks that are gone", { reason: reasonOf(error) });
    }
  }

  /**
   * Checks that the table still exists when no rule needs to change. The kernel is queried at most once per interval.
   */
  async #tableExists(): Promise<boolean> {
    const { host, log, clock } = this.#deps;
    const changeCount = this.#watchers?.rules.changeCount;
    if (!this.#tableChecks.isDue(clock.bootMs(), changeCount)) return true;
    this.#isDockerFirewallOpen = false;
    const tables = await host.listTables();
    this.#tableChecks.record(clock.bootMs(), changeCount);
    if (!tables.has(ANTI_SPOOFING_TABLE)) {
      this.#deps.antiSpoofing.invalidate();
      this.#resetBridgePolling();
    }
    if (tables.has(FIREWALL_TABLE)) return true;
    log.warn("the firewall rules were removed by another program: creating them again");
    return false;
  }

  /**
   * Reconciles after a change to the host's rules, which may have removed davit's table or its rule in Docker's
   * firewall.
   */
  async #checkRules(): Promise<void> {
    const { clock } = this.#deps;
    const msSinceReload = clock.bootMs() - this.#reloadedAtMs;
    if (msSinceReload < RELOAD_GRACE_MS) {
      this.#deferredCheck ??= clock.after(RELOAD_GRACE_MS - msSinceReload, () => {
        this.#deferredCheck = undefined;
        void this.#checkRules();
      });
      return;
    }
    await this.#runInBackground((view) => {
      this.#tableChecks.reset();
      return this.#reconcile(view);
    });
  }

  async #checkBridge(): Promise<void> {
    await this.#runInBackground((view) => this.#prepareBridge(view));
    // Not awaited, because Docker can be slow to report which container joined.
    void this.#deps.antiSpoofing.reconcile();
    void this.#repairBridge();
  }

  /** Runs outside the queue, so that a Docker that hangs does not delay the rules. */
  async #repairBridge(): Promise<void> {
    if (this.#isClosed || !(await this.#deps.bridgeRepair.reconcile())) return;
    await this.#runInBackground((view) => {
      // A restored bridge may have its old index, but it has none of its settings.
      this.#areLinksPrepared = false;
      return this.#prepareBridge(view);
    });
    this.#onOutsideChange?.();
  }

  #resetBridgePolling(): void {
    this.#quietBridgePolls = 0;
    this.#scheduleBridgeCheck();
  }

  #scheduleBridgeCheck(): void {
    this.#bridgeTimer?.cancel();
    if (this.#isClosed) return;
    const delayMs = backoffMs(BRIDGE_POLL_MS.min, this.#quietBridgePolls + 1, BRIDGE_POLL_MS.max);
    this.#bridgeTimer = this.#deps.clock.after(delayMs, () => {
      this.#quietBridgePolls = this.#deps.antiSpoofing.areAllPortsRestricted ? this.#quietBridgePolls + 1 : 0;
      this.#scheduleBridgeCheck();
      void this.#checkBridge();
    });
  }

  async #runInBackground(action: (view: NetworkView) => Promise<void>): Promise<void> {
    await this.#queue.run(async () => {
      if (this.#view === undefined || this.#isClosed) return;
      try {
        await action(this.#view);
      } catch (error) {
        this.#deps.log.warn("cannot check the firewall rules", { reason: reasonOf(error) });
      }
    });
  }
}

/** Returns the addresses whose open connections may continue. */
function addressesOf({ services, node }: NetworkView): ReadonlySet<string> {
  const endpoints = services.flatMap((service) => service.endpoints);
  return new Set(
    endpoints.filter(({ isAbandoned, nodeId }) => !isAbandoned || nodeId === node.nodeId).map(({ address }) => address),
  );
}

function activeAddressesOf(view: NetworkView): ReadonlySet<string> {
  return new Set(view.services.flatMap((service) => activeEndpoints(service.endpoints).map(({ address }) => address)));
}

function startingAddressesOf(view: NetworkView): readonly string[] {
  return view.services.flatMap((service) => startingEndpoints(service.endpoints).map(({ address }) => address));
}

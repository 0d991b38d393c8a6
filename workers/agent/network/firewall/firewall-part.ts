// Maintains the node's nftables rules. It plans the table from the network view, applies the difference in one
// transaction, and recreates the table if another program removed it. Between views it tracks changes to the bridge and
// its ports.

import { DavitError, reasonOf } from "../../../../src/core/model/errors.ts";
import type { MeshNode } from "../../../../src/core/model/routes.ts";
import type { Clock, Timer } from "../../../../src/ports/clock.ts";
import type { Log } from "../../../../src/ports/log.ts";
import type { NetworkPart, NetworkView } from "../../../../src/ports/node-network.ts";
import { OneByOne } from "../../../../src/core/model/one-by-one.ts";
import { BRIDGE } from "../../plan/types.ts";
import { chosenFrom } from "./balance.ts";
import type { Conntrack } from "./conntrack.ts";
import { planEngineAccept, planEngineForget } from "./engine-accept.ts";
import { placesOf } from "./facts.ts";
import type { FirewallHost } from "./firewall-host.ts";
import { TABLE } from "./names.ts";
import { planFirewall } from "./plan-firewall.ts";
import { PORT_TABLE } from "./plan-ports.ts";
import type { PortGuard } from "./port-guard.ts";
import { renderDifference, renderRuleset, type Ruleset } from "./ruleset.ts";

/**
 * The kernel reports when a container joins the bridge, and Docker reports which container it is. Polling after such an
 * event covers late reports. While nothing changes, the interval grows from `first` to `last`.
 */
const LOOK_AT_BRIDGE_MS = { first: 500, last: 30_000 } as const;
/**
 * A change notification this soon after a full reload was probably caused by that reload. The check that it triggers is
 * postponed until this time has passed.
 */
const OWN_ECHO_MS = 2_000;
/** A live endpoint answers a connection attempt within this time, over any link between nodes. */
const ANSWER_MS = 250;
/**
 * Minimum interval between checks that the rules still exist. Unchanged views are applied periodically for that
 * purpose, but also during rollouts, which must not wait for half a dozen commands.
 */
const LOOK_AT_RULES_MS = 25_000;

export type FirewallDeps = {
  readonly host: FirewallHost;
  readonly clock: Clock;
  readonly log: Log;
  readonly conntrack: Conntrack;
  readonly ports: PortGuard;
  /** Resolves the IPv4 address from which each node sends outside the mesh, by node id. */
  readonly endpointsOf: (nodes: readonly MeshNode[]) => Promise<ReadonlyMap<string, string>>;
};

export class FirewallPart implements NetworkPart {
  readonly name = "firewall";
  readonly #deps: FirewallDeps;
  #watches: readonly { close(): void }[] | undefined;
  #view: NetworkView | undefined;
  /** The last view for which stale connections were cleaned up. */
  #swept: NetworkView | undefined;
  /** The rules that are loaded in the kernel, or undefined if unknown. */
  #inForce: Ruleset | undefined;
  #isEngineTold = false;
  /** The times (since boot) of the last full reload and of the last check that the tables exist. */
  #madeAtMs = Number.NEGATIVE_INFINITY;
  #seenAtMs = Number.NEGATIVE_INFINITY;
  #bridge: string | undefined;
  #areLinksPrepared = false;
  #toldFault: string | undefined;
  readonly #turns = new OneByOne();
  #bridgeTimer: Timer | undefined;
  #bridgeWaitMs: number = LOOK_AT_BRIDGE_MS.first;
  #echo: Timer | undefined;
  #isClosed = false;

  constructor(deps: FirewallDeps) {
    this.#deps = deps;
  }

  get trouble(): string | undefined {
    return this.#deps.ports.trouble;
  }

  apply(view: NetworkView): Promise<void> {
    return this.#turns.run(async () => {
      this.#watches ??= this.#watchHost();
      await this.#makeTrue(view);
      const left = this.#leftBy(view);
      // A task that left the rotation may be stopped as soon as this view is acknowledged.
      if (left.hasLeft) await this.#sweeping(() => this.#turnAttempts(view));
      // The rules are in effect, so the remaining cleanup runs in the background.
      if (left.hasLeft || left.gone.size > 0) {
        void this.#turns.run(() => this.#sweeping(() => this.#deps.conntrack.sweep(view, left.gone)));
      }
    });
  }

  #watchHost(): readonly { close(): void }[] {
    const { host } = this.#deps;
    this.#lookAtBridgeSoon();
    return [
      host.watchRules(() => void this.#lookAtRules()),
      host.watchBridge(() => {
        this.#lookAtBridgeSoon();
        void this.#lookAtBridge();
      }),
    ];
  }

  remove(): Promise<void> {
    return this.#turns.run(async () => {
      this.close();
      const { host } = this.#deps;
      this.#view = undefined;
      this.#inForce = undefined;
      const tables = [TABLE, PORT_TABLE].map((table) => `table ${table}\ndelete table ${table}\n`);
      const said = await host.load(tables.join(""));
      if (said !== undefined) throw new DavitError("unavailable", `cannot remove the packet rules: ${said}`);
      for (const argv of planEngineForget(await host.engineFirewall())) {
        await host.must("remove davit's rule from Docker's firewall", argv);
      }
      await host.forgetBridge();
    });
  }

  /** Stops the watchers and timers. The rules stay in place. */
  close(): void {
    this.#isClosed = true;
    for (const watch of this.#watches ?? []) watch.close();
    this.#bridgeTimer?.cancel();
    this.#echo?.cancel();
  }

  async #makeTrue(view: NetworkView): Promise<void> {
    await this.#deps.host.requireBridgedPackets();
    const endpoints = await this.#deps.endpointsOf(view.mesh.nodes);
    this.#view = view;
    const next = planFirewall(view, { endpoints });
    await this.#putIntoForce(next);
    await this.#shortenTimeWait();
    await this.#tellEngine(view.node.nodeName);
    await this.#prepareBridge(view);
  }

  /**
   * If the timeout cannot be set, a connection fails only very rarely. So the failure is logged once and does not block
   * anything.
   */
  async #shortenTimeWait(): Promise<void> {
    const { host, log } = this.#deps;
    const fault = await host.shortenTimeWait();
    if (fault !== undefined && fault !== this.#toldFault)
      log.warn("closed connections are kept for too long: set net.netfilter.nf_conntrack_tcp_timeout_time_wait to 5", {
        reason: fault,
      });
    this.#toldFault = fault;
  }

  /**
   * Loads the difference to the applied rules. If the kernel rejects it, the rules were not as expected, and the whole
   * table is reloaded.
   */
  async #putIntoForce(next: Ruleset): Promise<void> {
    const { host, log, clock } = this.#deps;
    const difference = this.#inForce === undefined ? undefined : renderDifference(this.#inForce, next);
    if (difference === "" && (await this.#isThere())) return;
    this.#inForce = undefined;
    const refused = difference === undefined || difference === "" ? "" : await host.load(difference);
    if (refused !== undefined) {
      if (refused !== "")
        log.warn("the packet rules were changed by another program: creating all of them again", { said: refused });
      const said = await host.load(renderRuleset(next));
      if (said !== undefined) throw new DavitError("unavailable", `cannot create the packet rules: ${said}`);
      this.#madeAtMs = clock.bootMs();
    }
    this.#inForce = next;
  }

  async #tellEngine(nodeName: string): Promise<void> {
    if (this.#isEngineTold) return;
    const { host } = this.#deps;
    const accept = planEngineAccept(await host.engineFirewall());
    if (accept.kind === "newBridge") {
      const made = `Docker's firewall drops packets from other nodes, because an older Docker created the network ${BRIDGE}`;
      throw new DavitError("unavailable", `cannot open Docker's firewall for packets from other nodes: ${made}`, {
        wayOut: `run davit node drain ${nodeName}, then davit node activate ${nodeName}: this creates the network again`,
      });
    }
    for (const argv of accept.commands) await host.must("let packets through Docker's firewall", argv);
    this.#isEngineTold = true;
  }

  async #prepareBridge(view: NetworkView): Promise<void> {
    const { host } = this.#deps;
    const bridge = await host.bridge();
    if (bridge !== this.#bridge || !this.#areLinksPrepared) {
      await host.prepareLinks(placesOf(view, { endpoints: new Map() }), bridge !== undefined);
      this.#areLinksPrepared = true;
    }
    if (bridge !== undefined && bridge !== this.#bridge) {
      // Docker creates its chains together with its first network.
      this.#isEngineTold = false;
      await this.#tellEngine(view.node.nodeName);
    }
    this.#bridge = bridge;
    await host.setHairpin();
  }

  /**
   * Returns the addresses that were removed since the last view, and whether any endpoint left the rotation. After an
   * agent start there is no last view, so it assumes that one did.
   */
  #leftBy(view: NetworkView): { readonly gone: ReadonlySet<string>; readonly hasLeft: boolean } {
    const before = this.#swept;
    this.#swept = view;
    if (before === undefined) return { gone: new Set(), hasLeft: true };
    const listed = addressesOf(view);
    const doors = doorsOf(view);
    return {
      gone: new Set([...addressesOf(before)].filter((address) => !listed.has(address))),
      hasLeft: [...doorsOf(before)].some((address) => !doors.has(address)),
    };
  }

  /**
   * Deletes unanswered connection attempts to stale endpoints. A lost SYN is resent after one second, then three, to
   * the same endpoint, which may have stopped by then. Attempts that get answered during a short wait are kept. Without
   * such attempts, there is no wait.
   */
  async #turnAttempts(view: NetworkView): Promise<readonly string[]> {
    const { conntrack, clock } = this.#deps;
    const before = new Set((await conntrack.strayAttempts(view)).map(({ key }) => key));
    if (before.size === 0) return [];
    await new Promise<void>((resolve) => void clock.after(ANSWER_MS, resolve));
    const unanswered = (await conntrack.strayAttempts(view)).filter(({ key }) => before.has(key));
    await conntrack.forgetAttempts(unanswered);
    return [...new Set(unanswered.map(({ answeredBy }) => answeredBy))];
  }

  /** Runs a connection cleanup. A failure is logged and not retried, because the rules are in effect anyway. */
  async #sweeping(sweep: () => Promise<readonly string[]>): Promise<void> {
    const { log } = this.#deps;
    try {
      const ended = await sweep();
      if (ended.length > 0) log.info("ended connections", { endpoints: ended.join(", ") });
    } catch (error) {
      log.warn("cannot close connections to tasks that are gone", { reason: reasonOf(error) });
    }
  }

  /**
   * Checks that the table still exists when no rule needs to change. The kernel is queried at most once per interval.
   */
  async #isThere(): Promise<boolean> {
    const { host, log, clock } = this.#deps;
    if (clock.bootMs() - this.#seenAtMs < LOOK_AT_RULES_MS) return true;
    this.#seenAtMs = clock.bootMs();
    this.#isEngineTold = false;
    const tables = await host.tables();
    if (!tables.has(PORT_TABLE)) {
      this.#deps.ports.lost();
      this.#lookAtBridgeSoon();
    }
    if (tables.has(TABLE)) return true;
    log.warn("the packet rules were removed by another program: creating them again");
    return false;
  }

  /**
   * Reconciles after a change to the host's rules, which may have removed davit's table or its rule in Docker's
   * firewall.
   */
  async #lookAtRules(): Promise<void> {
    const { clock } = this.#deps;
    const sinceMs = clock.bootMs() - this.#madeAtMs;
    if (sinceMs < OWN_ECHO_MS) {
      this.#echo ??= clock.after(OWN_ECHO_MS - sinceMs, () => {
        this.#echo = undefined;
        void this.#lookAtRules();
      });
      return;
    }
    await this.#byItself((view) => {
      this.#seenAtMs = Number.NEGATIVE_INFINITY;
      return this.#makeTrue(view);
    });
  }

  async #lookAtBridge(): Promise<void> {
    await this.#byItself((view) => this.#prepareBridge(view));
    // Not awaited, because Docker can be slow to report which container joined.
    void this.#deps.ports.look();
  }

  #lookAtBridgeSoon(): void {
    this.#bridgeWaitMs = LOOK_AT_BRIDGE_MS.first;
    this.#lookAtBridgeLater();
  }

  #lookAtBridgeLater(): void {
    this.#bridgeTimer?.cancel();
    if (this.#isClosed) return;
    this.#bridgeTimer = this.#deps.clock.after(this.#bridgeWaitMs, () => {
      this.#bridgeWaitMs = this.#deps.ports.isSettled
        ? Math.min(2 * this.#bridgeWaitMs, LOOK_AT_BRIDGE_MS.last)
        : LOOK_AT_BRIDGE_MS.first;
      this.#lookAtBridgeLater();
      void this.#lookAtBridge();
    });
  }

  async #byItself(look: (view: NetworkView) => Promise<void>): Promise<void> {
    await this.#turns.run(async () => {
      if (this.#view === undefined || this.#isClosed) return;
      try {
        await look(this.#view);
      } catch (error) {
        this.#deps.log.warn("cannot check the packet rules", { reason: reasonOf(error) });
      }
    });
  }
}

function addressesOf(view: NetworkView): ReadonlySet<string> {
  return new Set(view.services.flatMap((service) => service.endpoints.map(({ address }) => address)));
}

function doorsOf(view: NetworkView): ReadonlySet<string> {
  return new Set(view.services.flatMap((service) => chosenFrom(service.endpoints).map(({ address }) => address)));
}

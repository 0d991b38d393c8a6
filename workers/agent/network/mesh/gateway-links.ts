// Keeps the WireGuard links between edge nodes and gateways working, at both ends. The coordinator reaches an edge node
// only over these links, so it cannot repair them. The agent remembers each peer's last working address in a file, which
// restore-mesh.sh reads at boot. A gateway can therefore reach its edge nodes right after a reboot, and an edge node
// survives a wrong or unresolvable address of a gateway.

import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import { readIfExists } from "../../os/disk.ts";
import { writeIfChanged } from "../../os/files.ts";
import { type RunHostCommand, runOrThrow } from "../../os/run-command.ts";
import { WIREGUARD_LINK } from "../base/mesh-names.ts";
import type { WireguardPeer } from "./plan-mesh.ts";
import { parseWireguard, type WireguardPeerState } from "./read-state.ts";

/** WireGuard renews a working link's keys every two minutes, and stops using them after three. */
export const SILENT_AFTER_SECONDS = 180;
const CHECK_INTERVAL_MS = 25_000;
/** The interval while a gateway has not answered at its address yet. It lets a new node report its gateways soon. */
const EARLY_CHECK_INTERVAL_MS = 1_000;
/** After an outage, the gateways answer within some seconds of each other. One that stays silent longer is missed. */
const MISSED_AFTER_MS = 20_000;
/**
 * WireGuard answers all data within 10 s, but not keep-alives, which add up to 600 bytes between two handshakes. More
 * unanswered bytes show a broken link sooner than the age of its handshake does.
 */
const MAX_UNANSWERED_BYTES = 1_000;

export type GatewayLinksDeps = {
  readonly run: RunHostCommand;
  readonly clock: Clock;
  readonly log: Log;
  readonly wireguardDirectory: string;
};

export class GatewayLinks {
  readonly #deps: GatewayLinksDeps;
  #peers: readonly WireguardPeer[] = [];
  /** The last address at which each peer has answered, by public key. Undefined until the file has been read. */
  #workingEndpoints: ReadonlyMap<string, string> | undefined;
  /** When the agent last set endpoints, in Unix seconds. An earlier handshake says nothing about those endpoints. */
  #configuredAtSeconds = 0;
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #workingKeys: ReadonlySet<string> = new Set();
  /** The peers that have answered since the agent started, without the gateways that were missed since. */
  readonly #answeredKeys = new Set<string>();
  /** Since when each gateway has been silent while another one worked, on the boot clock. */
  #missedSinceMs: ReadonlyMap<string, number> = new Map();
  /** Since when each edge node has had an address but no completed handshake, on the boot clock. */
  #halfOpenSinceMs: ReadonlyMap<string, number> = new Map();
  /** Each peer's state at the last check that found new bytes from it. */
  #statesAtLastAnswer: ReadonlyMap<string, WireguardPeerState> = new Map();
  #states: ReadonlyMap<string, WireguardPeerState> = new Map();
  /** The last handshake that each peer had when the routes began to call its link missed. */
  #handshakesWhenMissed: ReadonlyMap<string, number> = new Map();

  constructor(deps: GatewayLinksDeps) {
    this.#deps = deps;
  }

  /** Sets the planned peers. `wereApplied` says that their endpoints have just been written to the interface. */
  setPeers(peers: readonly WireguardPeer[], wereApplied: boolean): void {
    this.#peers = peers.filter(({ path }) => path !== "site");
    if (wereApplied) this.#configuredAtSeconds = this.#nowSeconds();
  }

  /** Whether the peer had a recent handshake at the last check, and answered what was sent to it. */
  isWorking(publicKey: string): boolean {
    return this.#workingKeys.has(publicKey);
  }

  /**
   * Takes the peers whose links the routes call missed, and returns those that have had a handshake since. An earlier
   * one does not count, because the other end may know better that the link has failed.
   */
  findRecovered(missedKeys: readonly string[]): readonly string[] {
    const handshakeOf = (key: string): number => this.#states.get(key)?.handshakeAt ?? 0;
    const earlier = new Map(missedKeys.map((key) => [key, this.#handshakesWhenMissed.get(key) ?? handshakeOf(key)]));
    this.#handshakesWhenMissed = earlier;
    return missedKeys.filter((key) => this.isWorking(key) && handshakeOf(key) !== earlier.get(key));
  }

  /** Whether the peer has answered at its planned endpoint. That stays true while the whole uplink is down. */
  hasAnswered(publicKey: string): boolean {
    const endpoint = this.#peers.find((peer) => peer.publicKey === publicKey)?.endpoint;
    const hasWorked = endpoint !== undefined && this.#workingEndpoints?.get(publicKey) === endpoint;
    return hasWorked && this.#answeredKeys.has(publicKey);
  }

  /** Records the addresses of working links, and repairs silent ones. Does nothing if the last check was recent. */
  async check(): Promise<void> {
    const { run, clock } = this.#deps;
    const isWaiting = this.#peers.some(({ path, publicKey }) => path === "toGateway" && !this.hasAnswered(publicKey));
    const intervalMs = isWaiting ? EARLY_CHECK_INTERVAL_MS : CHECK_INTERVAL_MS;
    if (this.#peers.length === 0 || clock.bootMs() - this.#checkedAtMs < intervalMs) return;
    this.#checkedAtMs = clock.bootMs();
    const states = parseWireguard((await run(["wg", "show", WIREGUARD_LINK, "dump"])).stdout)?.peers;
    if (states === undefined) return;
    this.#states = states;
    const nowSeconds = this.#nowSeconds();
    // The clock of a device without a battery can jump in both directions.
    const silentPeers = this.#peers.filter(
      ({ publicKey }) => Math.abs(nowSeconds - (states.get(publicKey)?.handshakeAt ?? 0)) > SILENT_AFTER_SECONDS,
    );
    this.#recordAnswers([...new Set([...silentPeers, ...this.#findUnansweringPeers()])]);
    const halfOpenPeers = silentPeers.filter(({ publicKey }) => isHalfOpen(states.get(publicKey)));
    this.#halfOpenSinceMs = trackSince(this.#halfOpenSinceMs, halfOpenPeers, clock.bootMs());
    await this.#recordWorkingEndpoints(states);
    for (const peer of silentPeers) {
      const state = states.get(peer.publicKey);
      if (state === undefined) continue;
      await (peer.path === "toGateway" ? this.#tryOtherEndpoint(peer, state) : this.#recreate(peer, state));
    }
  }

  #findUnansweringPeers(): readonly WireguardPeer[] {
    const atLastAnswer = new Map(this.#states);
    for (const [key, earlier] of this.#statesAtLastAnswer)
      if (earlier.receivedBytes === this.#states.get(key)?.receivedBytes) atLastAnswer.set(key, earlier);
    this.#statesAtLastAnswer = atLastAnswer;
    const unansweredBytes = (key: string): number =>
      (this.#states.get(key)?.sentBytes ?? 0) - (atLastAnswer.get(key)?.sentBytes ?? 0);
    return this.#peers.filter(({ publicKey }) => unansweredBytes(publicKey) > MAX_UNANSWERED_BYTES);
  }

  #recordAnswers(silentPeers: readonly WireguardPeer[]): void {
    const bootMs = this.#deps.clock.bootMs();
    const workingPeers = this.#peers.filter((peer) => !silentPeers.includes(peer));
    this.#workingKeys = new Set(workingPeers.map(({ publicKey }) => publicKey));
    for (const key of this.#workingKeys) this.#answeredKeys.add(key);
    this.#missedSinceMs = trackSince(this.#missedSinceMs, workingPeers.length === 0 ? [] : silentPeers, bootMs);
    for (const [key, sinceMs] of this.#missedSinceMs)
      if (bootMs - sinceMs >= MISSED_AFTER_MS) this.#answeredKeys.delete(key);
  }

  async #recordWorkingEndpoints(states: ReadonlyMap<string, WireguardPeerState>): Promise<void> {
    const path = `${this.#deps.wireguardDirectory}/endpoints.conf`;
    const previous = this.#workingEndpoints ?? parseEndpoints((await readIfExists(path)) ?? "");
    const entries = this.#peers.flatMap(({ publicKey }) => {
      const state = states.get(publicKey);
      const isWorking = this.isWorking(publicKey) && (state?.handshakeAt ?? 0) >= this.#configuredAtSeconds;
      const endpoint = isWorking ? state?.endpoint : previous.get(publicKey);
      return endpoint === undefined ? [] : [[publicKey, endpoint] as const];
    });
    this.#workingEndpoints = new Map(entries);
    await writeIfChanged(path, entries.map(([key, at]) => `[Peer]\nPublicKey = ${key}\nEndpoint = ${at}\n`).join(""));
  }

  /** Alternates between a silent gateway's planned address and the last one that worked. */
  async #tryOtherEndpoint({ publicKey, endpoint }: WireguardPeer, state: WireguardPeerState): Promise<void> {
    // Each address gets the time for several handshakes.
    if (Math.abs(this.#nowSeconds() - this.#configuredAtSeconds) * 1_000 < CHECK_INTERVAL_MS) return;
    const other = [endpoint, this.#workingEndpoints?.get(publicKey)].find(
      (candidate) => candidate !== undefined && candidate !== state.endpoint,
    );
    if (other === undefined) return;
    this.#deps.log.info("a gateway does not answer: trying another address", { address: other });
    await this.#setPeer(publicKey, "endpoint", other);
    this.#configuredAtSeconds = this.#nowSeconds();
  }

  /**
   * Makes a gateway forget a silent edge node's last handshake. WireGuard ignores handshakes with an earlier time, and
   * so would lock out a device whose clock has started again from the past. It also remembers the time of a handshake
   * whose answer was lost.
   */
  async #recreate({ publicKey, allowedIps }: WireguardPeer, { handshakeAt }: WireguardPeerState): Promise<void> {
    const bootMs = this.#deps.clock.bootMs();
    const halfOpenMs = bootMs - (this.#halfOpenSinceMs.get(publicKey) ?? bootMs);
    if (handshakeAt === 0 && halfOpenMs <= SILENT_AFTER_SECONDS * 1_000) return;
    await this.#setPeer(publicKey, "remove");
    await this.#setPeer(publicKey, "allowed-ips", allowedIps.join(","));
  }

  async #setPeer(publicKey: string, ...settings: readonly string[]): Promise<void> {
    const argv = ["wg", "set", WIREGUARD_LINK, "peer", publicKey, ...settings] as const;
    await runOrThrow(this.#deps.run, "repair a link between sites", argv);
  }

  #nowSeconds(): number {
    return Math.floor(this.#deps.clock.nowMs() / 1_000);
  }
}

/** WireGuard learns a peer's address from the first packet of a handshake, and records its time after the last. */
function isHalfOpen(state: WireguardPeerState | undefined): boolean {
  return state?.handshakeAt === 0 && state.endpoint !== undefined;
}

/** Returns, for each of the peers, its earlier time, or else `nowMs`. */
function trackSince(
  earlier: ReadonlyMap<string, number>,
  peers: readonly WireguardPeer[],
  nowMs: number,
): ReadonlyMap<string, number> {
  return new Map(peers.map(({ publicKey }) => [publicKey, earlier.get(publicKey) ?? nowMs]));
}

function parseEndpoints(text: string): ReadonlyMap<string, string> {
  return new Map(
    [...text.matchAll(/^PublicKey = (\S+)\nEndpoint = (\S+)$/gm)].map(([, key = "", endpoint = ""]) => [key, endpoint]),
  );
}

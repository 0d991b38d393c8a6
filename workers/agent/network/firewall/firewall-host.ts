// Defines the host operations that the firewall controller needs. linux-host.ts implements them, and tests use a fake.

import type { DockerFirewall } from "./docker-firewall.ts";
import type { NodeAddresses } from "./rule-inputs.ts";

export type RuleWatcher = {
  /** Increases when another program changes any rule. Undefined if such changes cannot be observed. */
  readonly changeCount?: number | undefined;
  /** Increases when another program changes one of davit's own tables. */
  readonly foreignEditCount?: number;
  close(): void;
};

export interface FirewallHost {
  /** Loads nftables rules in one transaction. Returns undefined on success, otherwise the error output. */
  loadRules(rules: string): Promise<string | undefined>;
  /** Lists the existing tables, such as `ip davit`. Rejects if the kernel cannot be queried. */
  listTables(): Promise<ReadonlySet<string>>;
  /**
   * Rejects with a clear message if bridged packets cannot be filtered. Containers on one host could then reach each
   * other regardless of their networks.
   */
  requireBridgeFiltering(): Promise<void>;
  /**
   * Returns the interface index of the containers' bridge, which changes whenever the bridge is recreated. Undefined if
   * there is no bridge.
   */
  bridgeIndex(): Promise<string | undefined>;
  /**
   * Applies the network interface settings that the rules need. The bridge is configured too, if it exists. A bridge
   * loses these settings when it is removed.
   */
  configureInterfaces(addresses: NodeAddresses, hasBridge: boolean): Promise<void>;
  removeServiceRoute(): Promise<void>;
  /** Brings the containers' bridge up if it is down and in use. Returns whether the bridge was down. */
  setBridgeUp(): Promise<boolean>;
  /** Enables hairpin mode on every bridge port. */
  enableHairpinMode(): Promise<void>;
  /** Makes the kernel expire closed connections sooner. Returns the reason if that fails. */
  shortenConntrackTimeouts(): Promise<string | undefined>;
  /**
   * Lists the chains that other programs have attached to the `forward` hook. Maps each chain's name to the output of
   * `nft list chain`.
   */
  readForwardChains(): Promise<ReadonlyMap<string, string>>;
  /** Returns the text of /proc/net/route. */
  readRouteTable(): Promise<string>;
  /** Returns whether an interface exists and does not forward IPv4 packets. */
  isForwardingOff(link: string): Promise<boolean>;
  /** Switches forwarding on for an interface. Returns whether that succeeded. */
  enableForwarding(link: string): Promise<boolean>;
  readDockerFirewall(): Promise<DockerFirewall>;
  /** Runs a command. Rejects with its error output unless it exits with 0. */
  runOrThrow(action: string, argv: readonly string[]): Promise<void>;
  /** Calls `onChange` when another program may have removed rules, until the watcher is closed. */
  watchRules(onChange: () => void): RuleWatcher;
  /** Calls `onChange` when the containers' bridge or one of its ports may have changed, until the watcher is closed. */
  watchBridge(onChange: () => void): { close(): void };
}

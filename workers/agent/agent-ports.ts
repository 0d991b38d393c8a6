// Defines the agent's dependencies (ports) and its identity.

import type { VolumeAssignment } from "../../src/core/model/assignments.ts";
import type { DataHistory, TaskOwner } from "../../src/core/model/data-history.ts";
import type { Welcome } from "../../src/core/protocol/frames.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { ContainerEngine } from "../../src/ports/container-engine.ts";
import type { Hasher } from "../../src/ports/hasher.ts";
import type { Log } from "../../src/ports/log.ts";
import type { ConnectionCounter, NetworkController, ContainerNetwork } from "../../src/ports/node-network.ts";
import type { Random } from "../../src/ports/random.ts";
import type { Signer, Verifier } from "../../src/ports/signer.ts";
import type { Watchdog } from "./fence/task-fence.ts";
import type { HostResources } from "./host/resource-pressure.ts";
import type { DescribePortOwner, Pool } from "./plan/types.ts";
import type { AgentDisk } from "./state/disk.ts";
import type { Cipher } from "./state/secret-store.ts";
import type { ServiceActivityReporter } from "./network/activator/service-activity.ts";
import type { PeerDeps } from "./peers/peers.ts";
import type { IssuerKeys } from "./session/issuer.ts";
import type { Freezer } from "./sleep/light-sleep.ts";
import type { SocketReader } from "./tasks/port-watcher.ts";
import type { ProbeRunner } from "./tasks/prober.ts";
import type { LogStore } from "./tasks/log-saver.ts";
import type { FetchImage, StoredFolders } from "./tasks/execute.ts";
import type { SentFilesStore } from "./volumes/sent-files/sent-files-store.ts";
import type { DataWatch } from "./volumes/data-watch.ts";

export type ConcurrencyLimits = Readonly<Record<Pool, number>>;

/** Takes a snapshot of the processes that use host ports. It is called lazily, at most once per planning pass. */
export type CreatePortOwnerLookup = () => DescribePortOwner;

export type AgentPorts = {
  readonly engine: ContainerEngine;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly disk: AgentDisk;
  readonly hasher: Hasher;
  /** Encrypts secrets with a key that never leaves this node. */
  readonly cipher: Cipher;
  readonly verifier: Verifier;
  readonly signer: Signer;
  readonly issuerKeys: IssuerKeys;
  readonly probes: ProbeRunner;
  readonly sockets: SocketReader;
  /** Returns the IDs of the containers that have a running process. Works even while Docker is down. */
  readonly runningContainerIds: () => ReadonlySet<string>;
  readonly isProcessAlive: (pid: number) => boolean;
  /**
   * The lease is the node's right to run its tasks, and heartbeats renew it. If the agent or Docker fails to stop a
   * task that must stop when the lease expires, the watchdog kills the task.
   */
  readonly watchdog: Watchdog;
  readonly portOwners: CreatePortOwnerLookup;
  readonly containerNetwork: ContainerNetwork;
  /**
   * Fetches an image from the cluster's own image store and loads it into Docker. If this function is absent, Docker
   * pulls such images from a registry.
   */
  readonly fetchImage?: FetchImage | undefined;
  /** Removes old images if space is short, or if the disk has proved to be full. */
  readonly makeRoom?: ((isFull?: boolean) => Promise<void>) | undefined;
  /** The uploaded folders that tasks mount and that are too large for configs. Absent if the node cannot store them. */
  readonly folders?: StoredFolders | undefined;
  /** Returns the references of the images from the cluster's own image store that Docker has. */
  readonly listStoredImages?: (() => Promise<readonly string[]>) | undefined;
  /**
   * Called before a task's container starts: checks that the task may use its volumes, and records that use. If absent,
   * nothing is checked.
   */
  readonly checkAndRecordVolumeUse?:
    | ((volumes: readonly VolumeAssignment[], owner?: TaskOwner) => Promise<void>)
    | undefined;
  /** Called after that: gives the volumes of local files and folders the files of the task's version. */
  readonly sentFiles?: Pick<SentFilesStore, "putInPlace"> | undefined;
  /** If absent, no task reports whether it has changed its data. */
  readonly dataWatch?: Pick<DataWatch, "begin" | "check"> | undefined;
  /** Called after a task's container has stopped: records that the task no longer uses the volumes. Never rejects. */
  readonly releaseTask?: ((volumes: readonly VolumeAssignment[]) => Promise<void>) | undefined;
  /** Returns the history of a volume's data on this node, if it has one. */
  readonly readHistory?: ((volume: string) => Promise<DataHistory | undefined>) | undefined;
  /** Keeps the logs of removed containers. If absent, a log is deleted with its container. */
  readonly logStore?: LogStore;
  readonly readNodeInfo: () => Promise<Welcome["node"]>;
  /**
   * Reads the free disk space and memory. If absent, the only node condition (health problem) that the agent reports is
   * a Docker outage.
   */
  readonly readResources?: () => HostResources;
  /** The components that apply the network configuration on this node. The WireGuard mesh comes first. */
  readonly networkControllers: readonly NetworkController[];
  /** Counts open connections in the kernel. If absent, connections are not drained. */
  readonly connectionCounter?: ConnectionCounter;
  /** If absent, agents do not communicate with each other. */
  readonly peers?: PeerDeps;
  /** Tracks requests to services that scale to zero. If absent, scale to zero is not supported. */
  readonly activity?: ServiceActivityReporter;
  /**
   * Freezes the processes of an idle task instead of stopping its container ("light sleep"). If absent, such a task
   * keeps running.
   */
  readonly freezer?: Freezer | undefined;
};

export type AgentIdentity = {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly bootId: string;
  readonly version: string;
  readonly limits: ConcurrencyLimits;
};

// Defines what the agent needs to run tasks: its identity, and its dependencies (ports).

import type { VolumeAssignment } from "#core/model/assignments.ts";
import type { TaskOwner } from "#core/model/volumes/data-history.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { ConnectionCounter, ContainerNetwork } from "#ports/node-network.ts";
import type { Watchdog } from "../fence/task-fence.ts";
import type { DescribePortOwner, PlanInput, Pool } from "../plan/base/types.ts";
import type { DataWatch } from "../volumes/data-watch.ts";
import type { SentFilesStore } from "../volumes/sent-files/sent-files-store.ts";
import type { DataChecks } from "./data-check.ts";
import type { FetchImage, StoredFolders } from "./execute.ts";
import type { LogStore } from "./log-saver.ts";

export type ConcurrencyLimits = Readonly<Record<Pool, number>>;

/** Takes a snapshot of the processes that use host ports. It is called lazily, at most once per planning pass. */
export type CreatePortOwnerLookup = () => DescribePortOwner;

export type AgentIdentity = {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly bootId: string;
  readonly version: string;
  readonly limits: ConcurrencyLimits;
};

export type ReconcilerPorts = {
  readonly engine: ContainerEngine;
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the IDs of the containers that have a running process. Works even while Docker is down. */
  readonly runningContainerIds: () => ReadonlySet<string>;
  readonly isProcessAlive: (pid: number) => boolean;
  readonly lacksSignalHandler: (pid: number, signal: number) => boolean;
  readonly readWork?: PlanInput["readWork"];
  /** Reads the free space on the disk that has the images. */
  readonly readFreeImageBytes?: () => number;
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
  /** Gets a registry's image from another node. If absent, a failed pull is final. */
  readonly copyImage?: ((reference: string) => Promise<void>) | undefined;
  /** Removes old images if space is short, or if the disk has proved to be full. */
  readonly makeRoom?: ((isFull?: boolean) => Promise<void>) | undefined;
  /** The uploaded folders that tasks mount and that are too large for configs. Absent if the node cannot store them. */
  readonly folders?: StoredFolders | undefined;
  /** Called before a task's container is created or started. If absent, no task waits for its data. */
  readonly dataChecks?: DataChecks | undefined;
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
  /** Keeps the logs of removed containers. If absent, a log is deleted with its container. */
  readonly logStore?: LogStore;
  /** Counts open connections in the kernel. If absent, connections are not drained. */
  readonly connectionCounter?: ConnectionCounter;
};

// Defines what a volume operation gets from the agent: access to the host, and the streams of its request.

import { DavitError } from "#core/base/errors.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import type { TrialStart } from "#core/protocol/verify-calls.ts";
import type { VolumeOperationName, VolumeRequest, VolumeResult } from "#core/protocol/volume-operations.ts";
import type { Clock } from "#ports/clock.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import type { ProgramObserver } from "./program.ts";

export type StartRequest = {
  readonly volume: string;
  readonly restoredVolume: string;
  readonly startedBefore: readonly string[];
  readonly signal: AbortSignal;
};

export interface TrialRunner {
  /** Runs a trial restore, whose volumes count as leftovers before and afterwards. */
  during<Result>(name: string, run: () => Promise<Result>): Promise<Result>;
  /** Tries one task of each service that writes to the volume. */
  startServices(request: StartRequest): Promise<readonly TrialStart[]>;
}

/** Keeps the health checks that fail during a pause from counting. */
export interface PauseRecords {
  /** Returns a function that records the end. Calls `endEarly` if a container gets a signal, which it must handle. */
  begin(containers: readonly { readonly id: string; readonly name: string }[], endEarly: () => void): () => void;
  isFrozen(containerId: string): boolean;
}

export type VolumeOperationDeps = {
  readonly volumes: EngineVolumes;
  readonly clock: Clock;
  readonly clusterId: string;
  /** Absent on a host that is no node. */
  readonly nodeId?: string;
  readonly pauses: PauseRecords;
  /** Returns the main process of a container, or 0 if it does not run. */
  readonly pidOf: (containerId: string) => Promise<number>;
  /** The agent's directory on disk. */
  readonly stateDir: string;
  /** The agent's directory on tmpfs. */
  readonly runtimeDir: string;
  /** Lowers the CPU and disk priority of a program. */
  readonly lowerPriority?: ProgramObserver;
  /** Starts services on restored backups. Without it, a verification only compares files. */
  readonly trials?: TrialRunner;
  /** Tells the coordinator how far a backup has come. */
  readonly reportProgress?: (progress: BackupProgress) => void;
};

export type OperationContext = VolumeOperationDeps & {
  readonly input: AsyncIterable<Uint8Array>;
  /** Sends bytes to the coordinator. Resolves when more can be sent. */
  readonly output: (bytes: Uint8Array) => Promise<void>;
  /** Aborts when the coordinator closes the connection. */
  readonly signal: AbortSignal;
};

export type VolumeOperation<Name extends VolumeOperationName> = (
  context: OperationContext,
  request: VolumeRequest<Name>,
) => Promise<VolumeResult<Name>>;

/** The direct connection between two nodes failed. The coordinator then relays their data. */
export class PeerConnectionError extends DavitError {
  constructor(message: string, cause?: unknown) {
    super("unavailable", message, { cause });
  }
}

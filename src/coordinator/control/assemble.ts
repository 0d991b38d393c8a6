// Builds the coordinator from its ports (interfaces to the outside world). `davit up` passes real implementations,
// while the simulator and tests pass fakes, so all run the same coordinator. Operations on hosts over SSH are set up
// separately (see `HostOperations`).

import { type DavitError, reasonOf } from "#core/base/errors.ts";
import { invariant } from "#core/base/invariant.ts";
import { recordReplacedCoordinator } from "#core/commands/cluster/restore.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { Change, IssuerKey } from "#core/model/records.ts";
import { applyChanges, type State } from "#core/model/world.ts";
import type { DiskReserve } from "#disk/reserve.ts";
import type { Clock } from "#ports/clock.ts";
import type { Random } from "#ports/random.ts";
import type { Signer, Verifier } from "#ports/signer.ts";
import type { LoadedState, Store } from "#ports/store.ts";
import { reconnectDelayMs } from "#ssh/links/reconnect.ts";
import { CommitQueue } from "../base/commit-queue.ts";
import type { Controller } from "../controllers/controller.ts";
import { KeyRotationController } from "../keys/key-rotation-controller.ts";
import { beginEpoch } from "../keys/start-up.ts";
import { createTrust, createSigners, type AgentAuth } from "../keys/trust.ts";
import { Coordinator, type CoordinatorInput } from "./coordinator.ts";

/**
 * The coordinator's state after startup. `queue` holds the loaded state and commits changes to it. Each start of the
 * coordinator begins a new epoch, which has a sequence number.
 */
export type InitializedState = {
  readonly queue: CommitQueue;
  readonly epochHistory: EpochHistory;
  /** The current epoch. It is the newest entry in `epochHistory`. */
  readonly epoch: Epoch;
};

/**
 * Starts a new epoch and commits missing initial records, such as the cluster's keys. All later changes go through the
 * returned queue.
 */
export async function initializeState(input: {
  readonly store: Store;
  readonly loaded: LoadedState;
  readonly clock: Clock;
  readonly random: Random;
  /** Returns the records that every cluster needs. They are created only at the first start. */
  readonly initialRecords?: (state: State) => Promise<readonly Change[]>;
  /** Called once if the coordinator must exit, for example because the outcome of a commit is unknown. */
  readonly onFatalError: (error: DavitError) => void;
  /** Reserved disk space. On a full disk, it lets the coordinator start and commit revocations and removals. */
  readonly reserve?: Pick<DiskReserve, "use">;
}): Promise<InitializedState> {
  const { store, loaded, clock, random, initialRecords, onFatalError, reserve } = input;
  const begin = (): Promise<EpochHistory> => beginEpoch(store, loaded, random);
  const epochHistory = await (reserve?.use(begin) ?? begin());
  const epoch = epochHistory.at(-1);
  invariant(epoch !== undefined, "the chain contains the new epoch");
  const { state } = loaded;
  let { revision } = loaded;
  const changes = [
    ...(loaded.takeoverChanges ?? []),
    ...(initialRecords === undefined ? [] : await initialRecords(state)),
  ];
  if (changes.length > 0) {
    const commit = { epoch: epoch.epoch, atMs: clock.nowMs(), changes, preconditions: [], events: [], audit: [] };
    ({ revision } = await store.commit(commit));
    applyChanges(state, changes);
  }
  const queue = new CommitQueue({ store, clock, epoch: epoch.epoch, state, revision, onFatalError, reserve });
  return { queue, epochHistory, epoch };
}

export type CoordinatorPorts = InitializedState &
  Omit<CoordinatorInput, "reconnectPolicy" | "trust"> & {
    /** Returns a signer that uses the newest of these keys. The keys are read again for each signature. */
    readonly signerOf: (keys: () => readonly IssuerKey[]) => Signer;
    /** Returns a verifier for one public key (JWK text). */
    readonly verifierOf: (publicJwk: string) => Verifier;
    readonly newIssuerKey: () => Promise<IssuerKey>;
    /**
     * Resolves if it turns out that `davit takeover` replaced a primary that was running without its standby. The
     * changes that the replaced primary accepted in that time are lost. The value is the name of that primary's node.
     */
    readonly whenTakeoverLostChanges?: Promise<string> | undefined;
  };

export type AssembledCoordinator = {
  readonly coordinator: Coordinator;
  readonly trust: AgentAuth;
  /** Signs with the newest of the cluster's keys. */
  readonly signer: Signer;
  /** The caller must pass these to a ControllerRunner. */
  readonly controllers: readonly Controller[];
};

export function assembleCoordinator(ports: CoordinatorPorts): AssembledCoordinator {
  const { queue, epoch, clock, signerOf, verifierOf, newIssuerKey, confirmPrimary } = ports;
  const { signer, ...signers } = createSigners(() => queue.state, signerOf);
  const trust = createTrust({ cluster: clusterOf(queue.state), epoch, clock, verifierOf, confirmPrimary, ...signers });
  const coordinator = new Coordinator({ ...ports, reconnectPolicy: reconnectDelayMs, trust });
  const controllers = [...coordinator.controllers, new KeyRotationController(coordinator.context, newIssuerKey)];
  ports.whenTakeoverLostChanges
    ?.then((name) => queue.commit((state) => recordReplacedCoordinator(state, name)))
    .catch((error: unknown) =>
      ports.log.error("cannot record that the other coordinator had worked alone", { reason: reasonOf(error) }),
    );
  return { coordinator, trust, signer, controllers };
}

// Holds the state that all parts of a simulation share: time, random numbers, the journal, the network, the programs in
// images, and observers.

import { asId, type ClusterId, type NodeId } from "#core/base/ids.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { State } from "#core/model/world.ts";
import type { AgentFrame, CoordinatorFrame } from "#core/protocol/frames.ts";
import type { Commit } from "#ports/store.ts";
import type { SimContainer, Program } from "../fakes/machine-engine.ts";
import { Network } from "../fakes/network.ts";
import type { PeerListener } from "../fakes/peer-links.ts";
import { Journal } from "../kernel/journal.ts";
import { Scheduler } from "../kernel/scheduler.ts";
import { SeededRandom } from "../kernel/seeded-random.ts";
import type { RunningCoordinator } from "./coordinator-machine.ts";
import type { Host } from "./host.ts";

export const CLUSTER_ID: ClusterId = asId("c".repeat(25));

/** Receives the events of a simulation. Invariant checks implement it. The code under test cannot see it. */
export interface SimulationObserver {
  containerCreated(host: Host, container: SimContainer): void;
  containerStarted(host: Host, container: SimContainer): void;
  containerExited(host: Host, container: SimContainer): void;
  /**
   * The watchdog kills a container that its agent has not stopped. `leaseEndedBootMs` is on the machine's boot clock.
   */
  watchdogKilled(host: Host, container: SimContainer, leaseEndedBootMs: number): void;
  /** The routing rules in a machine's kernel changed. */
  rulesChanged(host: Host): void;
  /** An agent called its engine for a container. */
  engineCalled(host: Host, what: string, container: SimContainer): void;
  /** An agent wrote a file. */
  fileWritten(host: Host, file: string, before: string | undefined, text: string): void;
  /** A coordinator submits a transaction to its store, at the instant it was built. */
  commitSubmitted(coordinator: RunningCoordinator, commit: Commit): void;
  /** A transaction became durable. `state` includes it. */
  commitPersisted(coordinator: RunningCoordinator, commit: Commit, revision: number, state: State): void;
  /** A durable transaction can no longer be undone by a takeover. Without a standby, that is at once. */
  commitCounted(coordinator: RunningCoordinator, commit: Commit, revision: number): void;
  epochStarted(chain: EpochHistory): void;
  /** A coordinator received a frame from a node's agent. */
  coordinatorReceived(coordinator: RunningCoordinator, id: NodeId, frame: AgentFrame): void;
  /** An agent received a frame from a coordinator. */
  agentReceived(host: Host, epoch: Epoch | undefined, frame: CoordinatorFrame): void;
  coordinatorStarted(coordinator: RunningCoordinator): void;
}

/** An observer that ignores all events. Checks override the methods that they need. */
export class BaseObserver implements SimulationObserver {
  containerCreated(_host: Host, _box: SimContainer): void {}
  containerStarted(_host: Host, _box: SimContainer): void {}
  containerExited(_host: Host, _box: SimContainer): void {}
  watchdogKilled(_host: Host, _box: SimContainer, _leaseEndedBootMs: number): void {}
  rulesChanged(_host: Host): void {}
  engineCalled(_host: Host, _what: string, _box: SimContainer): void {}
  fileWritten(_host: Host, _file: string, _before: string | undefined, _text: string): void {}
  commitSubmitted(_coordinator: RunningCoordinator, _commit: Commit): void {}
  commitPersisted(_coordinator: RunningCoordinator, _commit: Commit, _revision: number, _state: State): void {}
  commitCounted(_coordinator: RunningCoordinator, _commit: Commit, _revision: number): void {}
  epochStarted(_chain: EpochHistory): void {}
  coordinatorReceived(_coordinator: RunningCoordinator, _id: NodeId, _frame: AgentFrame): void {}
  agentReceived(_host: Host, _epoch: Epoch | undefined, _frame: CoordinatorFrame): void {}
  coordinatorStarted(_coordinator: RunningCoordinator): void {}
}

export class Simulation {
  readonly scheduler = new Scheduler();
  readonly chance: SeededRandom;
  readonly journal: Journal;
  readonly network: Network;
  readonly programs = new Map<string, Program>();
  readonly observers: SimulationObserver[] = [];
  readonly hosts: Host[] = [];
  /** The sockets on which agents listen for their peers, by mesh address. */
  readonly peerListeners = new Map<string, PeerListener>();

  /** Longer than on real machines, so that peer health reports do not dominate the simulation. */
  peerIntervalMs = 3_000;

  constructor(seed: string, isTraced: boolean) {
    this.chance = new SeededRandom(seed);
    this.journal = new Journal(this.scheduler, isTraced);
    this.network = new Network(this.scheduler, this.chance.fork("network"));
  }

  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  readonly programOf = (image: string): Program => this.programs.get(image) ?? { pullMs: 500, readyMs: 0 };
}

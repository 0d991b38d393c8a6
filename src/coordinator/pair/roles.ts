// Decides whether this process is the primary or the standby. These two members form a pair, and the replicated pair
// record (`head.row`) names the primary. The primary may run the coordinator while it has a lease (a time-limited
// permission) from the standby, or while it runs alone. A process that has run the coordinator must restart to become
// the standby.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import { type DatabaseHead, isPaired, stepDownReason, type StepDownReason } from "#core/pair/pair-record.ts";
import type { PairProblemCause } from "#core/pair/status.ts";
import type { Timer } from "#ports/clock.ts";
import type { PairContext } from "./context.ts";
import { Primary } from "./primary.ts";
import { TICK_MS } from "./running-time.ts";
import { Standby } from "./standby.ts";
import { WitnessClient } from "./witnesses.ts";

export type RoleEvents = {
  /** Called once, when this member may start the coordinator. */
  readonly onBecomeActingPrimary: () => void;
  /**
   * Called if a forced takeover replaced the primary on `node` while that primary ran without its standby. The changes
   * that it acknowledged in that time are lost.
   */
  readonly onTakeoverLostChanges: (node: NodeId) => void;
  /** The process must end and start again. The listener calls `stop`. */
  readonly restart: (reason: string) => void;
  /** The process must end after `work`, and the coordinator must write nothing from now on. */
  readonly restartAfter: (reason: string, work: () => Promise<unknown>) => Promise<void>;
};

export class RoleManager {
  readonly context: PairContext;
  readonly standby: Standby;
  /** Set while the pair record names this member as the primary, unless it has stepped down. */
  primary: Primary | undefined;
  isActingPrimary: boolean;
  readonly #events: RoleEvents;
  readonly #witnesses: WitnessClient;
  #stepDownReason: StepDownReason | undefined;
  #hasTakenOver = false;
  #timer: Timer | undefined;
  #isStopped = false;

  /** `isActingPrimary` is true when a first standby is added to a running coordinator. */
  constructor(context: PairContext, events: RoleEvents, isActingPrimary: boolean) {
    this.context = context;
    this.#events = events;
    this.isActingPrimary = isActingPrimary;
    this.#witnesses = new WitnessClient(context);
    this.standby = new Standby(context, this.#witnesses, {
      onPrimarySeen: (head) => this.#handleOtherPrimary(head),
      onTookOver: () => {
        this.#hasTakenOver = true;
        this.#startPrimary();
        this.#startOrStopCoordinator();
      },
    });
  }

  start(): void {
    this.context.localData.tick();
    this.#startPrimary();
    this.#tick();
  }

  /** Returns why, as far as this member knows, no primary is running the coordinator. */
  waitingCause(): PairProblemCause {
    const { localData, identity } = this.context;
    if (localData.head.row?.primary !== identity.node) return this.standby.waitingCause();
    if (this.#stepDownReason !== undefined) return { kind: this.#stepDownReason };
    if (localData.diskState !== "ok" && localData.diskState !== "untested")
      return { kind: "own_disk", detail: localData.diskError };
    return this.primary?.voteFailure ?? { kind: "starting" };
  }

  stop(error: Error): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.standby.stop();
    this.primary?.stop(error);
    this.#witnesses.stop();
  }

  #tick(): void {
    const { localData, runningTime, clock } = this.context;
    runningTime.tick();
    this.#startOrStopCoordinator();
    if (this.#isStopped) return;
    localData.tick();
    this.primary?.tick();
    this.standby.tick();
    const needsWitness = this.primary?.needsWitness ?? (this.standby.isPrimaryAlive && this.standby.needsWitness);
    if (localData.head.row !== undefined) this.#witnesses.tick(localData.head.row, needsWitness);
    this.#timer = clock.after(TICK_MS, () => this.#tick());
  }

  #startPrimary(): void {
    const { localData, identity } = this.context;
    const { row: pairRecord } = localData.head;
    if (pairRecord?.primary !== identity.node || this.#isStopped) return;
    this.#stepDownReason = undefined;
    this.primary = new Primary(this.context, pairRecord.standby, this.#witnesses, {
      onChange: () => this.#startOrStopCoordinator(),
      onStepDown: (reason) => this.#stepDown(reason),
      onTakeoverLostChanges: () => this.#events.onTakeoverLostChanges(pairRecord.standby),
      saveOtherMemberEpochs: (epochs) => this.#addMissingEpochs(epochs),
    });
  }

  /**
   * Starts the coordinator once this member may act as the primary. Restarts the process if this member may no longer
   * act, or if its disk is full and the standby can take over.
   */
  #startOrStopCoordinator(): void {
    const { primary } = this;
    const { localData } = this.context;
    if (primary === undefined || this.#isStopped) return;
    if (
      localData.diskState === "full" &&
      primary.switchoverProblem() === undefined &&
      primary.lastHeartbeatReply?.disk === "ok"
    )
      return this.#events.restart("its disk is full, so the standby takes over");
    if (this.isActingPrimary) {
      if (!primary.mayRunCoordinator)
        this.#events.restart("its standby does not confirm it, and it cannot get the vote");
      return;
    }
    const mayStart = isPaired(localData.head.row)
      ? primary.hasLease && localData.diskState === "ok"
      : primary.isStartupWaitOver || this.#hasTakenOver;
    if (!mayStart) return;
    this.isActingPrimary = true;
    this.#events.onBecomeActingPrimary();
  }

  /** Steps down if the other member must be the primary. Returns false if this process is stopping. */
  #handleOtherPrimary(head: DatabaseHead): boolean {
    const reason = this.primary === undefined ? undefined : stepDownReason(this.context.localData.head, head);
    if (reason !== undefined) this.#stepDown(reason);
    return !this.#isStopped;
  }

  #stepDown(reason: StepDownReason): void {
    const { primary } = this;
    const cause = {
      replaced: "the other member has taken over",
      tie: "both members were told to take over",
      behind: "its standby has newer data",
    }[reason];
    if (this.isActingPrimary) return this.#events.restart(cause);
    this.context.log.warn(`this member does not become the coordinator, because ${cause}`);
    [this.primary, this.#stepDownReason] = [undefined, reason];
    primary?.stop(new DavitError("unavailable", cause));
    const handedOver = reason === "behind" ? primary?.handOver() : undefined;
    void Promise.resolve(handedOver).then(() => primary?.disconnect());
  }

  /**
   * Adds the other member's epochs (its starts as coordinator) to this member's history. Nodes that were connected to
   * the other member accept only a coordinator whose history has those epochs.
   */
  async #addMissingEpochs(epochs: EpochHistory): Promise<void> {
    const { localData, log } = this.context;
    const known = new Set(localData.epochHistory.map(({ nonce }) => nonce));
    if (epochs.every(({ nonce }) => known.has(nonce))) return;
    const saveEpochs = (): Promise<unknown> => localData.trackWrite(localData.store.addMissingEpochs(epochs));
    if (this.isActingPrimary)
      return await this.#events.restartAfter("it has learnt the epochs of the other member", saveEpochs);
    try {
      await saveEpochs();
      await localData.refresh();
    } catch (error) {
      log.error("cannot save the epochs of the other member", { reason: reasonOf(error) });
      throw error;
    }
  }
}

// Runs the primary's side of a pair: a primary coordinator and its standby, the two "members". The primary sends
// heartbeats to renew its lease, the period in which the standby promises not to take over. The primary continues alone
// when the standby fails, pairs again when the standby has caught up, and replaces votes. A vote is a tie-breaker that
// a witness (normally the agent on a third node) grants to only one member. A member needs the votes to continue alone.
// The pair record (`head.row`) is the database record with the roles and the votes.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { HeartbeatReply, PairReplyBody, PairHeartbeat } from "#core/pair/messages.ts";
import {
  recordForSolePrimary,
  hasVoteOnPrimary,
  wasSolePrimaryBeforeTakeover,
  isPaired,
  isSameData,
  PAIR_HEARTBEAT_MS,
  type PairRecord,
  PRIMARY_LEASE_MS,
  PRIMARY_HEARTBEAT_TIMEOUT_MS,
  START_WAIT_MS,
  stepDownReason,
  type StepDownReason,
} from "#core/pair/pair-record.ts";
import type { PairProblemCause } from "#core/pair/status.ts";
import { isVoteAvailable, nextVoteStep, type VoteStep, type WitnessChoiceInput } from "#core/pair/witness-choice.ts";
import { Loop } from "#ports/loop.ts";
import type { PairContext } from "./context.ts";
import { Replicator } from "./replicator.ts";
import { StandbyLink } from "./standby-link.ts";
import { retryDelayMs, type WitnessClient } from "./witnesses.ts";

/** After this time, the answer to a heartbeat is nearly useless, and a new connection is tried. */
const ANSWER_TIMEOUT_MS = 3_000;

export type PrimaryEvents = {
  /** Called after each answer and each failed heartbeat. */
  readonly onChange: () => void;
  readonly onStepDown: (reason: StepDownReason) => void;
  /**
   * Called if a forced takeover replaced a primary that ran without its standby. The changes that the replaced primary
   * acknowledged in that time are lost.
   */
  readonly onTakeoverLostChanges: () => void;
  /** Stores the epochs (start numbers) of a primary that a forced takeover has replaced. */
  readonly saveOtherMemberEpochs: (epochs: EpochHistory) => Promise<void>;
};

type Waiter = { readonly resolve: () => void; readonly reject: (error: unknown) => void };

export class Primary {
  readonly replicator: Replicator;
  /** The last heartbeat reply. Cleared when a heartbeat fails. */
  lastHeartbeatReply: HeartbeatReply | undefined;
  /** While set, the primary continues without its standby as soon as it can. */
  isRemovingStandby = false;
  readonly #context: PairContext;
  readonly #witnesses: WitnessClient;
  readonly #events: PrimaryEvents;
  readonly #link: StandbyLink;
  readonly #heartbeats: Loop;
  readonly #startedMs: number;
  #leaseEndsBootMs = -Infinity;
  /** When the primary will ask for the votes. Undefined while no heartbeat is unanswered. */
  #requestVotesAtMs: number | undefined;
  /** The callers of `confirmStillPrimary` that wait for the next heartbeat reply, oldest first. */
  #confirmationWaiters: Waiter[] = [];
  #heartbeatFailure: PairProblemCause = { kind: "standby_unreachable" };
  #voteFailure: PairProblemCause | undefined;
  #hasReceivedReply = false;
  #hasAllVotes = false;
  #isRequestingVotes = false;
  #isChangingVote = false;
  #retryAtMs = 0;
  #isStopped = false;

  constructor(context: PairContext, standby: NodeId, witnesses: WitnessClient, events: PrimaryEvents) {
    const { clock, runningTime } = context;
    this.#context = context;
    this.#witnesses = witnesses;
    this.#events = events;
    this.#link = new StandbyLink(context, standby);
    this.replicator = new Replicator(context, standby, () => this.#standbyProblem() === undefined);
    this.#startedMs = runningTime.nowMs;
    this.#requestVotesAtMs = runningTime.nowMs + START_WAIT_MS;
    const onError = (error: unknown): void => this.#recordHeartbeatFailure("standby_unreachable", reasonOf(error));
    this.#heartbeats = new Loop({ clock, retryMs: PAIR_HEARTBEAT_MS / 2, run: () => this.#heartbeat(), onError });
    this.#heartbeats.wake();
  }

  /** Whether the other member has answered, or START_WAIT_MS has passed. */
  get isStartupWaitOver(): boolean {
    return this.#hasReceivedReply || this.#context.runningTime.nowMs - this.#startedMs >= START_WAIT_MS;
  }

  /** Whether this member works alone, has the votes to do so, or has a lease from the standby. */
  get mayRunCoordinator(): boolean {
    return !isPaired(this.#context.localData.head.row) || this.#hasAllVotes || this.hasLease;
  }

  get hasLease(): boolean {
    return this.#context.clock.bootMs() < this.#leaseEndsBootMs;
  }

  /** Whether both members should try to connect to all nodes, to find a witness. */
  get needsWitness(): boolean {
    const input = this.#witnessChoiceInput();
    if (input === undefined) return false;
    const { preferredWitness, votes } = input.pairRecord;
    return !isVoteAvailable(input) || (preferredWitness !== undefined && preferredWitness !== votes[0]?.witness);
  }

  /** Why the last attempt to continue alone has failed. */
  get voteFailure(): PairProblemCause | undefined {
    return this.#voteFailure;
  }

  /** Returns why the standby could not take over even with this member's help, or undefined if it could. */
  switchoverProblem(): PairProblemCause | undefined {
    const problem = this.failoverProblem();
    return problem?.kind === "no_witness" ? undefined : problem;
  }

  /** Returns why the standby could not take over automatically, or undefined if it could. */
  failoverProblem(): PairProblemCause | undefined {
    const [problem, input, { error }] = [this.#standbyProblem(), this.#witnessChoiceInput(), this.replicator];
    if (problem !== undefined || input === undefined) return problem;
    if (!isPaired(input.pairRecord) || !this.hasLease || error !== undefined) return { kind: "copying", detail: error };
    if (input.pairRecord.votes.length > 1 || input.isVoteUnusable) return { kind: "replacing_vote" };
    if (!this.replicator.isPairRecordConfirmed) return { kind: "copying" };
    if (hasVoteOnPrimary(input.pairRecord))
      return { kind: nextVoteStep(input) === undefined ? "no_witness" : "replacing_vote" };
    return isVoteAvailable(input) ? undefined : { kind: "witness_unreachable" };
  }

  /**
   * Resolves when the standby has confirmed that this member is still the primary, or when this member has continued
   * alone. Returns undefined if the members are not paired.
   */
  confirmStillPrimary(): Promise<void> | undefined {
    if (!isPaired(this.#context.localData.head.row)) return undefined;
    // Send a heartbeat now. If the last heartbeat did not succeed, the heartbeat loop is already retrying.
    if (this.lastHeartbeatReply?.isGranted === true) this.#heartbeats.wake();
    return new Promise((resolve, reject) => void this.#confirmationWaiters.push({ resolve, reject }));
  }

  tick(): void {
    const { localData, runningTime } = this.#context;
    const { row: pairRecord } = localData.head;
    if (pairRecord === undefined || this.#isStopped || runningTime.nowMs < this.#retryAtMs) return;
    if (this.#isRequestingVotes) return;
    // While the standby still answers, a vote that cannot be taken is replaced first.
    const mustReplaceVoteFirst = this.#voteFailure !== undefined && this.#nextVoteStep() !== undefined;
    if (this.#mustContinueAlone() && !mustReplaceVoteFirst) void this.#continueAlone(pairRecord);
    else if (!this.#isChangingVote) void this.#changeVote(pairRecord);
  }

  stop(error: Error): void {
    this.#isStopped = true;
    this.#heartbeats.stop();
    this.replicator.stop(error);
    for (const { reject } of this.#confirmationWaiters.splice(0)) reject(error);
  }

  /** Call this after `stop`. Asks the standby to take over now, and resolves with true if the standby did. */
  async handOver(): Promise<boolean> {
    const { localData, identity, log } = this.#context;
    try {
      // The standby needs the votes of its own pair record, which may differ from this member's.
      const reply = await this.#link.request(() => this.#buildHeartbeat(), PRIMARY_HEARTBEAT_TIMEOUT_MS);
      const pairRecord = reply.type === "alive" && reply.disk === "ok" ? reply.head.row : undefined;
      if (pairRecord?.primary !== identity.node || !isPaired(pairRecord)) return false;
      const grantedVoteIds: string[] = [];
      for (const { id } of pairRecord.votes.filter(({ witness }) => witness === identity.node))
        if (
          (await localData.votes.run({ kind: "take", id, member: pairRecord.standby }))?.holder === pairRecord.standby
        )
          grantedVoteIds.push(id);
      return (
        (await this.#link.sendAndGetHead({ type: "handOver", given: grantedVoteIds }, ANSWER_TIMEOUT_MS)).row
          ?.primary === pairRecord.standby
      );
    } catch (error) {
      log.warn("cannot hand over to the standby", { reason: reasonOf(error) });
      return false;
    }
  }

  /** Call this after `stop`. */
  disconnect(): void {
    this.#link.channel.end("this member is no longer the primary");
  }

  #buildHeartbeat(): PairHeartbeat {
    const { localData, clock } = this.#context;
    const reading = { bootId: clock.bootId(), bootMs: clock.bootMs() };
    return { type: "heartbeat", head: localData.head, clock: reading, needsWitness: this.needsWitness };
  }

  async #heartbeat(): Promise<number> {
    const { clock, runningTime } = this.#context;
    if (this.#shouldLetLeaseExpire()) {
      if (this.#hasReceivedReply) this.#requestVotesAtMs = undefined;
      return PAIR_HEARTBEAT_MS / 10;
    }
    this.#requestVotesAtMs ??= runningTime.nowMs + PRIMARY_HEARTBEAT_TIMEOUT_MS;
    let stateAtSend = { bootMs: 0, waiters: [] as Waiter[], standbyHead: this.replicator.standbyHeadIfIdle };
    const reply = await this.#link.request(() => {
      stateAtSend = {
        bootMs: clock.bootMs(),
        waiters: [...this.#confirmationWaiters],
        standbyHead: this.replicator.standbyHeadIfIdle,
      };
      return this.#buildHeartbeat();
    }, ANSWER_TIMEOUT_MS);
    if ((await this.#acceptAnswer(reply)) && reply.type === "alive") {
      const { standbyHead } = stateAtSend;
      if (
        standbyHead !== undefined &&
        standbyHead === this.replicator.standbyHeadIfIdle &&
        !isSameData(standbyHead, reply.head)
      )
        this.replicator.reconnect("the standby's data has changed");
      if (reply.isGranted) this.#renewLease(stateAtSend.bootMs, stateAtSend.waiters);
      this.replicator.wake();
      this.#events.onChange();
    }
    return Math.max(0, stateAtSend.bootMs + PAIR_HEARTBEAT_MS - clock.bootMs());
  }

  /** Resolves with whether this member is still the primary, and the answer is from its standby. */
  async #acceptAnswer(reply: PairReplyBody): Promise<boolean> {
    if (this.#isStopped) return false;
    if (reply.type !== "alive") {
      this.#hasReceivedReply = true;
      this.#recordHeartbeatFailure("standby_has_no_data");
      return false;
    }
    const reason = stepDownReason(this.#context.localData.head, reply.head);
    if (reason !== undefined) this.#events.onStepDown(reason);
    else if (reply.epochs !== undefined) await this.#events.saveOtherMemberEpochs(reply.epochs);
    if (this.#isStopped) return false;
    if (wasSolePrimaryBeforeTakeover(reply.head, this.#context.localData.head)) this.#events.onTakeoverLostChanges();
    this.lastHeartbeatReply = reply;
    this.#hasReceivedReply = true;
    return true;
  }

  #renewLease(sentBootMs: number, confirmed: readonly Waiter[]): void {
    this.#leaseEndsBootMs = sentBootMs + PRIMARY_LEASE_MS;
    this.#requestVotesAtMs = undefined;
    if (this.#voteFailure !== undefined && !this.#mustContinueAlone())
      [this.#voteFailure, this.#retryAtMs] = [undefined, 0];
    this.#confirmationWaiters = this.#confirmationWaiters.filter((waiter) => !confirmed.includes(waiter));
    for (const { resolve } of confirmed) resolve();
    if (this.#confirmationWaiters.length > 0) this.#heartbeats.wake();
  }

  #recordHeartbeatFailure(kind: PairProblemCause["kind"], detail?: string): void {
    if (this.lastHeartbeatReply !== undefined) this.replicator.reconnect("the standby does not answer");
    this.lastHeartbeatReply = undefined;
    this.#heartbeatFailure = { kind, detail };
    this.#events.onChange();
  }

  /** A primary with a broken disk lets the standby take over, unless the standby's disk is not ok either. */
  #shouldLetLeaseExpire(): boolean {
    const { diskState, head } = this.#context.localData;
    if (head.row === undefined || !isPaired(head.row) || hasVoteOnPrimary(head.row)) return false;
    return diskState !== "ok" && diskState !== "full" && (this.lastHeartbeatReply?.disk ?? "ok") === "ok";
  }

  #standbyProblem(): PairProblemCause | undefined {
    const { lastHeartbeatReply } = this;
    if (lastHeartbeatReply === undefined) return this.#heartbeatFailure;
    if (lastHeartbeatReply.newestSchema < this.#context.localData.head.schema) return { kind: "standby_too_old" };
    return lastHeartbeatReply.disk === "ok" || lastHeartbeatReply.disk === "untested"
      ? undefined
      : { kind: "standby_disk" };
  }

  #witnessChoiceInput(): WitnessChoiceInput | undefined {
    const { row: pairRecord } = this.#context.localData.head;
    if (pairRecord === undefined || this.lastHeartbeatReply === undefined) return undefined;
    const isVoteUnusable = this.#witnesses.isVoteUnavailable(pairRecord.votes.at(-1));
    return {
      pairRecord,
      primary: this.#witnesses.reachability,
      standby: this.lastHeartbeatReply.reach,
      isVoteUnusable,
    };
  }

  #mustContinueAlone(): boolean {
    if (!isPaired(this.#context.localData.head.row) || this.#isStopped) return false;
    if (this.isRemovingStandby) return true;
    if (this.#shouldLetLeaseExpire()) return false;
    return this.#hasStandbyTimedOut || this.replicator.isStuck;
  }

  async #continueAlone(pairRecord: PairRecord): Promise<void> {
    const { localData, identity, log, runningTime } = this.#context;
    this.#isRequestingVotes = true;
    try {
      // A vote is granted only once, so a member with a failing disk must not take it.
      if (!(await localData.testDisk()) || !this.#mustContinueAlone()) return;
      this.#voteFailure = await this.#witnesses.acquireVotes(pairRecord.votes);
      if (this.#voteFailure !== undefined) return;
      await localData.replacePairRecord(
        pairRecord,
        recordForSolePrimary(pairRecord, identity.node),
        () => (this.#hasAllVotes = !this.#isStopped),
      );
      if (isPaired(localData.head.row)) return;
      if (!this.isRemovingStandby)
        log.warn("the standby has failed; continuing alone", { standby: localData.nameOf(pairRecord.standby) });
      for (const { resolve } of this.#confirmationWaiters.splice(0)) resolve();
    } catch (error) {
      this.#voteFailure = { kind: "own_disk", detail: reasonOf(error) };
    } finally {
      [this.#isRequestingVotes, this.#hasAllVotes] = [false, false];
      this.#retryAtMs = runningTime.nowMs + retryDelayMs(this.#voteFailure);
      this.#events.onChange();
    }
  }

  /** Returns the next change of the votes, if a change is needed and the standby has confirmed the previous change. */
  #nextVoteStep(): VoteStep | undefined {
    const input = this.#witnessChoiceInput();
    if (
      input === undefined ||
      this.#isStopped ||
      this.#isRequestingVotes ||
      (this.isRemovingStandby && !isPaired(input.pairRecord))
    )
      return;
    const isStandbyReady = this.#standbyProblem() === undefined && this.replicator.isPairRecordConfirmed;
    return isStandbyReady && this.hasLease && !this.#hasStandbyTimedOut ? nextVoteStep(input) : undefined;
  }

  get #hasStandbyTimedOut(): boolean {
    return this.#context.runningTime.nowMs >= (this.#requestVotesAtMs ?? Infinity);
  }

  /** Pairs with the standby, or takes one step in replacing the vote. */
  async #changeVote(pairRecord: PairRecord): Promise<void> {
    const { localData, log, runningTime } = this.#context;
    const step = this.#nextVoteStep();
    if (step === undefined) return;
    this.#isChangingVote = true;
    try {
      const votes =
        step.kind === "dropOld"
          ? pairRecord.votes.slice(1)
          : [...pairRecord.votes, await this.#witnesses.createVote(step.witness)];
      const isWritten = await localData.replacePairRecord(
        pairRecord,
        { ...pairRecord, votes },
        () => this.#nextVoteStep() !== undefined,
      );
      const [vote, second] = votes;
      if (isWritten && vote !== undefined && second === undefined)
        log.info("paired with the standby", {
          standby: localData.nameOf(pairRecord.standby),
          vote: localData.nameOf(vote.witness),
        });
    } catch (error) {
      log.warn("cannot create a vote", { reason: reasonOf(error) });
      this.#retryAtMs = runningTime.nowMs + retryDelayMs(undefined);
    } finally {
      this.#isChangingVote = false;
    }
  }
}

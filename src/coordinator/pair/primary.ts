// Runs the primary's side of the pair: it sends heartbeats and so keeps its lease, continues alone when the standby
// fails, pairs again when the standby has caught up, and replaces votes.

import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { EpochChain } from "../../core/model/lease.ts";
import type { HeartbeatAnswer, PairAnswer, PairHeartbeat } from "../../core/pair/messages.ts";
import {
  aloneRow,
  hasVoteOnPrimary,
  isPaired,
  isSameData,
  PAIR_HEARTBEAT_MS,
  type PairRow,
  PRIMARY_LEASE_MS,
  PRIMARY_WAIT_MS,
  START_WAIT_MS,
  yieldReason,
  type YieldReason,
} from "../../core/pair/row.ts";
import type { PairCause } from "../../core/pair/status.ts";
import { isVoteAvailable, nextVoteStep, type VoteStep, type WitnessFacts } from "../../core/pair/witness-choice.ts";
import { Loop } from "../../ports/loop.ts";
import type { PairContext } from "./context.ts";
import { Replicator } from "./replicator.ts";
import { StandbyLink } from "./standby-link.ts";
import { retryDelayMs, type Witnesses } from "./witnesses.ts";

/** After this time, the answer to a heartbeat is nearly useless, and a new connection is tried. */
const ANSWER_TIMEOUT_MS = 3_000;

export type PrimaryEvents = {
  /** Called after each answer and each failed heartbeat. */
  readonly onChange: () => void;
  readonly onYield: (reason: YieldReason) => void;
  /** Called with the epochs of a member that a takeover has overruled. Resolves when this member has them. */
  readonly onEpochs: (epochs: EpochChain) => Promise<void>;
};

type Waiter = { readonly resolve: () => void; readonly reject: (error: unknown) => void };

export class Primary {
  readonly replicator: Replicator;
  /** The last answer, until a heartbeat fails. */
  answer: HeartbeatAnswer | undefined;
  /** While set, the primary gives up its standby as soon as it can. */
  isLeaving = false;
  readonly #context: PairContext;
  readonly #witnesses: Witnesses;
  readonly #events: PrimaryEvents;
  readonly #link: StandbyLink;
  readonly #heartbeats: Loop;
  readonly #startedMs: number;
  #leaseEndsBootMs = -Infinity;
  /** When the primary will ask for the votes. Undefined while no heartbeat is unanswered. */
  #askAtMs: number | undefined;
  /** Those who wait for a round trip, oldest first. */
  #waiters: Waiter[] = [];
  #silence: PairCause = { kind: "standby_unreachable" };
  #voteFailure: PairCause | undefined;
  #hasBeenAnswered = false;
  #hasAllVotes = false;
  #isAsking = false;
  #isChangingVote = false;
  #retryAtMs = 0;
  #isStopped = false;

  constructor(context: PairContext, standby: NodeId, witnesses: Witnesses, events: PrimaryEvents) {
    const { clock, time } = context;
    this.#context = context;
    this.#witnesses = witnesses;
    this.#events = events;
    this.#link = new StandbyLink(context, standby);
    this.replicator = new Replicator(context, standby, () => this.#standbyProblem() === undefined);
    this.#startedMs = time.nowMs;
    this.#askAtMs = time.nowMs + START_WAIT_MS;
    const onError = (error: unknown): void => this.#noteSilence("standby_unreachable", reasonOf(error));
    this.#heartbeats = new Loop({ clock, retryMs: PAIR_HEARTBEAT_MS / 2, run: () => this.#heartbeat(), onError });
    this.#heartbeats.wake();
  }

  /** Whether the other member has answered, or has had its time to. */
  get hasAsked(): boolean {
    return this.#hasBeenAnswered || this.#context.time.nowMs - this.#startedMs >= START_WAIT_MS;
  }

  /** Whether this member is alone, is about to be, or has the standby's lease. */
  get mayAct(): boolean {
    return !isPaired(this.#context.own.head.row) || this.#hasAllVotes || this.hasLease;
  }

  get hasLease(): boolean {
    return this.#context.clock.bootMs() < this.#leaseEndsBootMs;
  }

  /** Whether both members should try all nodes, to find a witness. */
  get needsWitness(): boolean {
    const facts = this.#facts();
    if (facts === undefined) return false;
    const { preferredWitness, votes } = facts.row;
    return !isVoteAvailable(facts) || (preferredWitness !== undefined && preferredWitness !== votes[0]?.witness);
  }

  /** Why the last attempt to continue alone has failed. */
  get voteFailure(): PairCause | undefined {
    return this.#voteFailure;
  }

  /** Returns why the standby could not take over even with this member's help, or undefined if it could. */
  switchProblem(): PairCause | undefined {
    const problem = this.protectionProblem();
    return problem?.kind === "no_witness" ? undefined : problem;
  }

  /** Returns why the pair is not protected, or undefined if it is. */
  protectionProblem(): PairCause | undefined {
    const [problem, facts, { error }] = [this.#standbyProblem(), this.#facts(), this.replicator];
    if (problem !== undefined || facts === undefined) return problem;
    if (!isPaired(facts.row) || !this.hasLease || error !== undefined) return { kind: "copying", detail: error };
    if (facts.row.votes.length > 1 || facts.isVoteSpent) return { kind: "replacing_vote" };
    if (!this.replicator.isRowConfirmed) return { kind: "copying" };
    if (hasVoteOnPrimary(facts.row))
      return { kind: nextVoteStep(facts) === undefined ? "no_witness" : "replacing_vote" };
    return isVoteAvailable(facts) ? undefined : { kind: "witness_unreachable" };
  }

  /** See ConfirmPrimary. */
  confirm(): Promise<void> | undefined {
    if (!isPaired(this.#context.own.head.row)) return undefined;
    // While the standby is silent, the loop is trying already.
    if (this.answer?.isGranted === true) this.#heartbeats.wake();
    return new Promise((resolve, reject) => void this.#waiters.push({ resolve, reject }));
  }

  tick(): void {
    const { own, time } = this.#context;
    const { row } = own.head;
    if (row === undefined || this.#isStopped || time.nowMs < this.#retryAtMs) return;
    if (this.#isAsking) return;
    // While the standby still answers, a vote that cannot be taken is replaced first.
    const isBlocked = this.#voteFailure !== undefined && this.#nextVoteStep() !== undefined;
    if (this.#mustContinueAlone() && !isBlocked) void this.#continueAlone(row);
    else if (!this.#isChangingVote) void this.#changeVote(row);
  }

  stop(error: Error): void {
    this.#isStopped = true;
    this.#heartbeats.stop();
    this.replicator.stop(error);
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }

  /** Call this after `stop`. Asks the standby to take over now, and resolves with whether it has. */
  async handOver(): Promise<boolean> {
    const { own, identity, log } = this.#context;
    try {
      // The standby needs the votes of its own row, which may differ from this member's.
      const answer = await this.#link.ask(() => this.#heartbeatCall(), PRIMARY_WAIT_MS);
      const row = answer.type === "alive" && answer.disk === "ok" ? answer.head.row : undefined;
      if (row?.primary !== identity.node || !isPaired(row)) return false;
      const given: string[] = [];
      for (const { id } of row.votes.filter(({ witness }) => witness === identity.node))
        if ((await own.votes.run({ kind: "take", id, member: row.standby }))?.holder === row.standby) given.push(id);
      return (await this.#link.order({ type: "handOver", given }, ANSWER_TIMEOUT_MS)).row?.primary === row.standby;
    } catch (error) {
      log.warn("cannot hand over to the standby", { reason: reasonOf(error) });
      return false;
    }
  }

  /** Call this after `stop`. */
  disconnect(): void {
    this.#link.channel.end("this member is no longer the primary");
  }

  #heartbeatCall(): PairHeartbeat {
    const { own, clock } = this.#context;
    const reading = { bootId: clock.bootId(), bootMs: clock.bootMs() };
    return { type: "heartbeat", head: own.head, clock: reading, needsWitness: this.needsWitness };
  }

  async #heartbeat(): Promise<number> {
    const { clock, time } = this.#context;
    if (this.#shouldLetLeaseExpire()) {
      if (this.#hasBeenAnswered) this.#askAtMs = undefined;
      return PAIR_HEARTBEAT_MS / 10;
    }
    this.#askAtMs ??= time.nowMs + PRIMARY_WAIT_MS;
    let sent = { bootMs: 0, waiters: [] as Waiter[], theirs: this.replicator.settledHead };
    const answer = await this.#link.ask(() => {
      sent = { bootMs: clock.bootMs(), waiters: [...this.#waiters], theirs: this.replicator.settledHead };
      return this.#heartbeatCall();
    }, ANSWER_TIMEOUT_MS);
    if ((await this.#acceptAnswer(answer)) && answer.type === "alive") {
      const { theirs } = sent;
      if (theirs !== undefined && theirs === this.replicator.settledHead && !isSameData(theirs, answer.head))
        this.replicator.reconnect("the standby's data has changed");
      if (answer.isGranted) this.#renewLease(sent.bootMs, sent.waiters);
      this.replicator.wake();
      this.#events.onChange();
    }
    return Math.max(0, sent.bootMs + PAIR_HEARTBEAT_MS - clock.bootMs());
  }

  /** Resolves with whether this member is still the primary, and the answer is from its standby. */
  async #acceptAnswer(answer: PairAnswer): Promise<boolean> {
    if (this.#isStopped) return false;
    if (answer.type !== "alive") {
      this.#hasBeenAnswered = true;
      this.#noteSilence("standby_has_no_data");
      return false;
    }
    const reason = yieldReason(this.#context.own.head, answer.head);
    if (reason !== undefined) this.#events.onYield(reason);
    else if (answer.epochs !== undefined) await this.#events.onEpochs(answer.epochs);
    if (this.#isStopped) return false;
    this.answer = answer;
    this.#hasBeenAnswered = true;
    return true;
  }

  #renewLease(sentBootMs: number, confirmed: readonly Waiter[]): void {
    this.#leaseEndsBootMs = sentBootMs + PRIMARY_LEASE_MS;
    this.#askAtMs = undefined;
    if (this.#voteFailure !== undefined && !this.#mustContinueAlone())
      [this.#voteFailure, this.#retryAtMs] = [undefined, 0];
    this.#waiters = this.#waiters.filter((waiter) => !confirmed.includes(waiter));
    for (const { resolve } of confirmed) resolve();
    if (this.#waiters.length > 0) this.#heartbeats.wake();
  }

  #noteSilence(kind: PairCause["kind"], detail?: string): void {
    if (this.answer !== undefined) this.replicator.reconnect("the standby does not answer");
    this.answer = undefined;
    this.#silence = { kind, detail };
    this.#events.onChange();
  }

  /** A primary with a broken disk lets the standby take over, unless that one is no better off. */
  #shouldLetLeaseExpire(): boolean {
    const { disk, head } = this.#context.own;
    if (head.row === undefined || !isPaired(head.row) || hasVoteOnPrimary(head.row)) return false;
    return disk !== "ok" && disk !== "full" && (this.answer?.disk ?? "ok") === "ok";
  }

  #standbyProblem(): PairCause | undefined {
    const { answer } = this;
    if (answer === undefined) return this.#silence;
    if (answer.newestSchema < this.#context.own.head.schema) return { kind: "standby_too_old" };
    return answer.disk === "ok" || answer.disk === "untested" ? undefined : { kind: "standby_disk" };
  }

  #facts(): WitnessFacts | undefined {
    const { row } = this.#context.own.head;
    if (row === undefined || this.answer === undefined) return undefined;
    const isVoteSpent = this.#witnesses.isSpent(row.votes.at(-1));
    return { row, primary: this.#witnesses.reach, standby: this.answer.reach, isVoteSpent };
  }

  #mustContinueAlone(): boolean {
    if (!isPaired(this.#context.own.head.row) || this.#isStopped) return false;
    if (this.isLeaving) return true;
    if (this.#shouldLetLeaseExpire()) return false;
    return this.#isStandbySilent || this.replicator.isStuck;
  }

  async #continueAlone(row: PairRow): Promise<void> {
    const { own, identity, log, time } = this.#context;
    this.#isAsking = true;
    try {
      // A dying machine must not use up the vote.
      if (!(await own.testDisk()) || !this.#mustContinueAlone()) return;
      this.#voteFailure = await this.#witnesses.take(row.votes);
      if (this.#voteFailure !== undefined) return;
      await own.replaceRow(row, aloneRow(row, identity.node), () => (this.#hasAllVotes = !this.#isStopped));
      if (isPaired(own.head.row)) return;
      if (!this.isLeaving) log.warn("the standby has failed; continuing alone", { standby: own.nameOf(row.standby) });
      for (const { resolve } of this.#waiters.splice(0)) resolve();
    } catch (error) {
      this.#voteFailure = { kind: "own_disk", detail: reasonOf(error) };
    } finally {
      [this.#isAsking, this.#hasAllVotes] = [false, false];
      this.#retryAtMs = time.nowMs + retryDelayMs(this.#voteFailure);
      this.#events.onChange();
    }
  }

  /** Returns the next change of the votes, if one is needed and the standby has confirmed the last one. */
  #nextVoteStep(): VoteStep | undefined {
    const facts = this.#facts();
    if (facts === undefined || this.#isStopped || this.#isAsking || (this.isLeaving && !isPaired(facts.row))) return;
    const isStandbyReady = this.#standbyProblem() === undefined && this.replicator.isRowConfirmed;
    return isStandbyReady && this.hasLease && !this.#isStandbySilent ? nextVoteStep(facts) : undefined;
  }

  get #isStandbySilent(): boolean {
    return this.#context.time.nowMs >= (this.#askAtMs ?? Infinity);
  }

  /** Pairs with the standby, or takes one step in replacing the vote. */
  async #changeVote(row: PairRow): Promise<void> {
    const { own, log, time } = this.#context;
    const step = this.#nextVoteStep();
    if (step === undefined) return;
    this.#isChangingVote = true;
    try {
      const votes =
        step.kind === "dropOld" ? row.votes.slice(1) : [...row.votes, await this.#witnesses.create(step.witness)];
      const isWritten = await own.replaceRow(row, { ...row, votes }, () => this.#nextVoteStep() !== undefined);
      const [vote, second] = votes;
      if (isWritten && vote !== undefined && second === undefined)
        log.info("paired with the standby", { standby: own.nameOf(row.standby), vote: own.nameOf(vote.witness) });
    } catch (error) {
      log.warn("cannot create a vote", { reason: reasonOf(error) });
      this.#retryAtMs = time.nowMs + retryDelayMs(undefined);
    } finally {
      this.#isChangingVote = false;
    }
  }
}

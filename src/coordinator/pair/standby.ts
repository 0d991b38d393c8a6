// Runs the standby's side of the pair: it answers the primary's heartbeats, stores its data, and takes over when the
// primary is silent or hands over. A former primary answers through this class too, until it has the new one's data.

import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { Change } from "../../core/model/records.ts";
import type { State } from "../../core/model/world.ts";
import type { DataPart, HeartbeatAnswer, PairAnswer, PairHeartbeat, PairRequest } from "../../core/pair/messages.ts";
import {
  acceptsData,
  aloneRow,
  hasVoteOnPrimary,
  type Head,
  isOverruled,
  isPaired,
  isSameData,
  isSameTerm,
  type PairRow,
  STANDBY_WAIT_MS,
} from "../../core/pair/row.ts";
import type { PairCause } from "../../core/pair/status.ts";
import { MAX_EPOCHS_SENT } from "../keys/start-up.ts";
import type { PairContext } from "./context.ts";
import { retryDelayMs, type Witnesses } from "./witnesses.ts";

export type StandbyEvents = {
  /** Called with the data of a member that claims to be the primary. Returns false if this process must not follow it. */
  readonly onPrimarySeen: (head: Head) => boolean;
  /** Called when the row on this member's disk says that it is the primary. */
  readonly onTookOver: () => void;
};

/** One connection from the primary. Later ones have higher numbers. */
export type Connection = { readonly number: number; received: string };

export class Standby {
  /** Whether the primary is looking for a witness. */
  needsWitness = false;
  readonly #context: PairContext;
  readonly #witnesses: Witnesses;
  readonly #events: StandbyEvents;
  /** When the primary was last heard, or when this member started. */
  #heardMs: number;
  #hasHeard = false;
  /** The primary's boot, and how far this member's boot clock is ahead of that one's. */
  #primaryClock: { readonly bootId: string; readonly offsetMs: number } | undefined;
  #newestConnection = 0;
  /** Counts the answers to the primary. Each cancels an attempt to take over. */
  #answerCount = 0;
  /** The votes that the primary has given to this member from its own disk. */
  #given: readonly string[] = [];
  #attempt: Promise<void> | undefined;
  #failure: PairCause | undefined;
  #retryAtMs = 0;
  /** The row that makes this member the primary is being written. */
  #isTakingOver = false;
  #isStopped = false;

  constructor(context: PairContext, witnesses: Witnesses, events: StandbyEvents) {
    this.#context = context;
    this.#witnesses = witnesses;
    this.#events = events;
    this.#heardMs = context.time.nowMs;
  }

  get hearsPrimary(): boolean {
    return this.#hasHeard && !this.#isWaitOver;
  }

  get #isWaitOver(): boolean {
    return this.#context.time.nowMs - this.#heardMs >= STANDBY_WAIT_MS;
  }

  /** Returns why this member has not taken over from a silent primary. */
  waitingCause(): PairCause {
    const { row } = this.#context.own.head;
    if (row === undefined) return { kind: "no_copy" };
    if (!this.#isWaitOver) return { kind: "starting" };
    return isPaired(row) ? (this.#failure ?? { kind: "starting" }) : { kind: "not_paired" };
  }

  tick(): void {
    if (this.#isWaitOver && this.#context.time.nowMs >= this.#retryAtMs) void this.#takeOver();
  }

  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Returns the change that relates the stored clock reading to this machine's boot clock. The commit queue then treats
   * the difference between the members' wall clocks as a jump, and moves the stored timers.
   */
  clockChanges(state: State): readonly Change[] {
    const [cluster] = state.cluster.values();
    const primary = this.#primaryClock;
    if (cluster?.clock === undefined || cluster.clock.bootId !== primary?.bootId) return [];
    const bootMs = cluster.clock.bootMs + primary.offsetMs;
    const clock = { ...cluster.clock, bootId: this.#context.clock.bootId(), bootMs };
    return [{ op: "put", kind: "cluster", record: { ...cluster, clock } }];
  }

  async answer(request: PairRequest, connection: Connection): Promise<PairAnswer> {
    const { own } = this.#context;
    if (this.#isStopped) throw new DavitError("unavailable", "the standby is stopping");
    if (request.type === "head") return { type: "done", head: await own.exclusively(async () => own.head) };
    if (request.type === "data") return { type: "done", head: await this.#receive(request, connection) };
    // A late message from an earlier process of the primary must not count.
    if (connection.number < this.#newestConnection) throw new DavitError("unavailable", "a newer connection exists");
    this.#newestConnection = connection.number;
    if (request.type === "heartbeat") return this.#answerHeartbeat(request);
    this.#given = request.given;
    await this.#attempt;
    if (connection.number === this.#newestConnection) {
      // The primary has stopped acting, so its lease need not be awaited.
      this.#heardMs = -Infinity;
      await this.#takeOver();
    }
    return { type: "done", head: own.head };
  }

  #answerHeartbeat({ head, clock: reading, needsWitness }: PairHeartbeat): HeartbeatAnswer {
    const { own, clock } = this.#context;
    if (!this.#events.onPrimarySeen(head)) throw new DavitError("unavailable", "the other coordinator is restarting");
    const isGranted = isSameTerm(own.head, head) && !this.#isTakingOver;
    if (isGranted || acceptsData(own.head, head)) {
      this.#hear();
      this.#primaryClock = { bootId: reading.bootId, offsetMs: Math.round(clock.bootMs() - reading.bootMs) };
      this.needsWitness = needsWitness;
    }
    return {
      type: "alive",
      head: own.head,
      isGranted,
      disk: own.disk,
      newestSchema: own.store.newestSchema,
      reach: this.#witnesses.reach,
      ...(isOverruled(own.head, head) ? { epochs: own.chain.slice(-MAX_EPOCHS_SENT) } : {}),
    };
  }

  #hear(): void {
    this.#heardMs = this.#context.time.nowMs;
    this.#hasHeard = true;
    this.#answerCount += 1;
    this.#failure = undefined;
  }

  async #receive({ head, base, offset, length, text }: DataPart, connection: Connection): Promise<Head> {
    const { own, log } = this.#context;
    if (offset !== 0 && offset !== connection.received.length) throw new DavitError("conflict", "a part is missing");
    const received = offset === 0 ? text : connection.received + text;
    connection.received = received.length < length ? received : "";
    if (received.length < length) return own.head;
    return await own.exclusively(async () => {
      const isExpected = acceptsData(own.head, head) && (base === undefined || isSameData(base, own.head));
      if (this.#isStopped || !isExpected || !this.#events.onPrimarySeen(head))
        throw new DavitError("conflict", "the standby has other data than the primary expects");
      this.#answerCount += 1;
      if (base !== undefined) return (own.head = await own.write(own.store.replay(JSON.parse(received) as string[])));
      const keepsOld = isOverruled(own.head, head);
      const installed = await own.write(own.store.install(received, keepsOld));
      // The new row must not be seen without its nodes and keys.
      await own.refresh().finally(() => (own.head = installed));
      if (keepsOld) log.warn("the other member has taken over by force; this one's database is kept in replaced-…");
      return installed;
    });
  }

  #takeOver(): Promise<void> {
    const { own, identity, time } = this.#context;
    const { row } = own.head;
    if (row?.standby !== identity.node || !isPaired(row) || this.#isStopped) return Promise.resolve();
    return (this.#attempt ??= this.#attemptTakeover(row).then((failure) => {
      [this.#failure, this.#attempt, this.#retryAtMs] = [failure, undefined, time.nowMs + retryDelayMs(failure)];
    }));
  }

  async #attemptTakeover(row: PairRow): Promise<PairCause | undefined> {
    const { own, identity, log } = this.#context;
    const answerCount = this.#answerCount;
    const isWanted = (): boolean => answerCount === this.#answerCount && !this.#isStopped;
    const votes = row.votes.filter(({ id }) => !this.#given.includes(id));
    if (hasVoteOnPrimary({ ...row, votes })) return { kind: "vote_on_primary" };
    try {
      // A dying machine must not use up the vote.
      if (!(await own.testDisk())) return { kind: "own_disk", detail: own.diskError };
      const failure = isWanted() ? await this.#witnesses.take(votes) : undefined;
      if (failure !== undefined || !isWanted()) return failure;
      if (!(await own.replaceRow(row, aloneRow(row, identity.node), () => (this.#isTakingOver = isWanted())))) return;
      log.warn("taking over from the primary", { primary: own.nameOf(row.primary) });
      this.#hasHeard = false;
      this.#events.onTookOver();
      return undefined;
    } catch (error) {
      return { kind: "own_disk", detail: reasonOf(error) };
    } finally {
      this.#isTakingOver = false;
    }
  }
}

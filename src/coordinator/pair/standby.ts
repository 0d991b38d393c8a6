// Runs the standby coordinator: it answers the primary's heartbeats, stores the primary's data, and takes over when the
// primary is silent or hands over. A former primary uses this class too, until it has the new primary's data. A member
// is either of the two coordinators. The replicated pair record (`head.row`) says which one is the primary. To take
// over, the standby needs the votes: single-use tokens that a witness (normally the agent on a third node) grants to
// only one member.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { DataPart, HeartbeatReply, PairReplyBody, PairHeartbeat, PairRequest } from "#core/pair/messages.ts";
import {
  acceptsData,
  recordForSolePrimary,
  hasVoteOnPrimary,
  type DatabaseHead,
  isSupersededByTakeover,
  isPaired,
  isSameData,
  isSameTerm,
  type PairRecord,
  STANDBY_WAIT_MS,
} from "#core/pair/pair-record.ts";
import type { PairProblemCause } from "#core/pair/status.ts";
import { MAX_EPOCHS_SENT } from "../keys/start-up.ts";
import type { PairContext } from "./context.ts";
import { PrimaryClocks } from "./primary-clocks.ts";
import { retryDelayMs, type WitnessClient } from "./witnesses.ts";

export type StandbyEvents = {
  /** Called with the data of a member that claims to be the primary. Returns false to reject that member. */
  readonly onPrimarySeen: (head: DatabaseHead) => boolean;
  /** Called when the pair record on this member's disk says that this member is the primary. */
  readonly onTookOver: () => void;
};

/** One connection from the primary. Later ones have higher numbers. */
export type Connection = { readonly number: number; partialData: string };

export class Standby {
  /** Whether the primary is looking for a witness. */
  needsWitness = false;
  readonly primaryClocks: PrimaryClocks;
  readonly #context: PairContext;
  readonly #witnesses: WitnessClient;
  readonly #events: StandbyEvents;
  /** When the primary was last heard, or when this member started. */
  #lastHeartbeatAtMs: number;
  #hasReceivedHeartbeat = false;
  #newestConnection = 0;
  /** Counts the answers to the primary. Each answer cancels a running attempt to take over. */
  #answerCount = 0;
  /** The votes that were stored on the primary's disk, and that the primary gave to this member in a handover. */
  #grantedVoteIds: readonly string[] = [];
  #takeoverAttempt: Promise<void> | undefined;
  #takeoverFailure: PairProblemCause | undefined;
  #retryAtMs = 0;
  /** True while this member writes the pair record that makes it the primary. */
  #isTakingOver = false;
  #isStopped = false;

  constructor(context: PairContext, witnesses: WitnessClient, events: StandbyEvents) {
    this.#context = context;
    this.primaryClocks = new PrimaryClocks(context);
    this.#witnesses = witnesses;
    this.#events = events;
    this.#lastHeartbeatAtMs = context.runningTime.nowMs;
  }

  get isPrimaryAlive(): boolean {
    return this.#hasReceivedHeartbeat && !this.#hasPrimaryTimedOut;
  }

  get #hasPrimaryTimedOut(): boolean {
    return this.#context.runningTime.nowMs - this.#lastHeartbeatAtMs >= STANDBY_WAIT_MS;
  }

  /** Returns why this member has not taken over from a silent primary. */
  waitingCause(): PairProblemCause {
    const { row: pairRecord } = this.#context.localData.head;
    if (pairRecord === undefined) return { kind: "no_copy" };
    if (!this.#hasPrimaryTimedOut) return { kind: "starting" };
    return isPaired(pairRecord) ? (this.#takeoverFailure ?? { kind: "starting" }) : { kind: "not_paired" };
  }

  tick(): void {
    if (this.#hasPrimaryTimedOut && this.#context.runningTime.nowMs >= this.#retryAtMs) void this.#takeOver();
  }

  stop(): void {
    this.#isStopped = true;
  }

  async reply(request: PairRequest, connection: Connection): Promise<PairReplyBody> {
    const { localData } = this.#context;
    if (this.#isStopped) throw new DavitError("unavailable", "the standby is stopping");
    if (request.type === "head") return { type: "done", head: await localData.withLock(async () => localData.head) };
    if (request.type === "data") return { type: "done", head: await this.#receiveDataPart(request, connection) };
    // A late message from an earlier process of the primary must not count.
    if (connection.number < this.#newestConnection) throw new DavitError("unavailable", "a newer connection exists");
    this.#newestConnection = connection.number;
    if (request.type === "heartbeat") return this.#answerHeartbeat(request);
    this.#grantedVoteIds = request.given;
    await this.#takeoverAttempt;
    if (connection.number === this.#newestConnection) {
      // The primary has stopped acting, so the standby need not wait for the primary's lease to expire.
      this.#lastHeartbeatAtMs = -Infinity;
      await this.#takeOver();
    }
    return { type: "done", head: localData.head };
  }

  #answerHeartbeat({ head, clock: reading, needsWitness }: PairHeartbeat): HeartbeatReply {
    const { localData } = this.#context;
    if (!this.#events.onPrimarySeen(head)) throw new DavitError("unavailable", "the other coordinator is restarting");
    const isGranted = isSameTerm(localData.head, head) && !this.#isTakingOver;
    if (isGranted || acceptsData(localData.head, head)) {
      this.#recordHeartbeat();
      this.primaryClocks.record(reading);
      this.needsWitness = needsWitness;
    }
    return {
      type: "alive",
      head: localData.head,
      isGranted,
      disk: localData.diskState,
      newestSchema: localData.store.maxSchemaVersion,
      reach: this.#witnesses.reachability,
      ...(isSupersededByTakeover(localData.head, head)
        ? { epochs: localData.epochHistory.slice(-MAX_EPOCHS_SENT) }
        : {}),
    };
  }

  #recordHeartbeat(): void {
    this.#lastHeartbeatAtMs = this.#context.runningTime.nowMs;
    this.#hasReceivedHeartbeat = true;
    this.#answerCount += 1;
    this.#takeoverFailure = undefined;
  }

  async #receiveDataPart(
    { head, base, offset, length, text }: DataPart,
    connection: Connection,
  ): Promise<DatabaseHead> {
    const { localData, log } = this.#context;
    if (offset !== 0 && offset !== connection.partialData.length) throw new DavitError("conflict", "a part is missing");
    const received = offset === 0 ? text : connection.partialData + text;
    connection.partialData = received.length < length ? received : "";
    if (received.length < length) return localData.head;
    return await localData.withLock(async () => {
      const isExpected = acceptsData(localData.head, head) && (base === undefined || isSameData(base, localData.head));
      if (this.#isStopped || !isExpected || !this.#events.onPrimarySeen(head))
        throw new DavitError("conflict", "the standby's data is not what the primary expects");
      this.#answerCount += 1;
      if (base !== undefined)
        return (localData.head = await localData.trackWrite(localData.store.replay(JSON.parse(received) as string[])));
      const keepsOldDatabase = isSupersededByTakeover(localData.head, head);
      const newHead = await localData.trackWrite(localData.store.replaceWithDump(received, keepsOldDatabase));
      // Reload the nodes and keys from the new database before the new pair record becomes visible.
      await localData.refresh().finally(() => (localData.head = newHead));
      if (keepsOldDatabase)
        log.warn("the other member has taken over by force; this one's database is kept in replaced-…");
      return newHead;
    });
  }

  #takeOver(): Promise<void> {
    const { localData, identity, runningTime } = this.#context;
    const { row: pairRecord } = localData.head;
    if (pairRecord?.standby !== identity.node || !isPaired(pairRecord) || this.#isStopped) return Promise.resolve();
    return (this.#takeoverAttempt ??= this.#attemptTakeover(pairRecord).then((failure) => {
      [this.#takeoverFailure, this.#takeoverAttempt, this.#retryAtMs] = [
        failure,
        undefined,
        runningTime.nowMs + retryDelayMs(failure),
      ];
    }));
  }

  async #attemptTakeover(pairRecord: PairRecord): Promise<PairProblemCause | undefined> {
    const { localData, identity, log } = this.#context;
    const answerCount = this.#answerCount;
    const shouldStillTakeOver = (): boolean => answerCount === this.#answerCount && !this.#isStopped;
    const votes = pairRecord.votes.filter(({ id }) => !this.#grantedVoteIds.includes(id));
    if (hasVoteOnPrimary({ ...pairRecord, votes })) return { kind: "vote_on_primary" };
    try {
      // A vote is granted only once, so a machine with a failing disk must not take it.
      if (!(await localData.testDisk())) return { kind: "own_disk", detail: localData.diskError };
      const failure = shouldStillTakeOver() ? await this.#witnesses.acquireVotes(votes) : undefined;
      if (failure !== undefined || !shouldStillTakeOver()) return failure;
      if (
        !(await localData.replacePairRecord(
          pairRecord,
          recordForSolePrimary(pairRecord, identity.node),
          () => (this.#isTakingOver = shouldStillTakeOver()),
        ))
      )
        return;
      log.warn("taking over from the primary", { primary: localData.nameOf(pairRecord.primary) });
      this.#hasReceivedHeartbeat = false;
      this.#events.onTookOver();
      return undefined;
    } catch (error) {
      return { kind: "own_disk", detail: reasonOf(error) };
    } finally {
      this.#isTakingOver = false;
    }
  }
}

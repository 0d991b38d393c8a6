// Caches the state of this coordinator's own database and disk, so that heartbeats never wait for the disk. Both
// coordinators of a pair use this cache: the primary and the standby.

import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";
import { ID_BYTES, idFromBytes, type NodeId } from "#core/base/ids.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { DiskState } from "#core/pair/messages.ts";
import { type DatabaseHead, DISK_STALL_TIMEOUT_MS, isSamePairRecord, type PairRecord } from "#core/pair/pair-record.ts";
import { VoteStore, VOTES_FILE } from "#core/pair/vote-store.ts";
import type { PairMemberStore } from "#ports/pair.ts";
import type { Random } from "#ports/random.ts";
import type { RunningTime } from "./running-time.ts";

/** An idle coordinator tests its disk this often, so that a broken disk is noticed before a failover needs it. */
const DISK_TEST_INTERVAL_MS = 10_000;
/** How often the nodes and keys are reloaded, and how often a failed disk test is repeated. */
const REFRESH_INTERVAL_MS = 2_000;

export type LocalDataInput = {
  readonly store: PairMemberStore;
  readonly time: RunningTime;
  readonly random: Random;
  /** Called if it is unknown whether a write has reached the disk. */
  readonly onUnknownWriteOutcome: (error: unknown) => void;
};

export class LocalData {
  readonly store: PairMemberStore;
  /** Failover votes. This coordinator stores them while there is no witness (a third node that stores the votes). */
  readonly votes: VoteStore;
  /**
   * Describes the newest write in this coordinator's database. `head.row` is the pair record, which names the primary
   * and the standby.
   */
  head: DatabaseHead;
  /** The records of MEMBER_RECORD_KINDS, at most a few seconds old. */
  state: State;
  epochHistory: EpochHistory;
  /** The error message of the last failed write. */
  diskError: string | undefined;
  readonly #input: LocalDataInput;
  readonly #pairRecordQueue = new SerialQueue();
  #lastDiskState: DiskState = "untested";
  #pendingWriteCount = 0;
  #lastProgressAtMs = 0;
  #lastDiskTestAtMs = -Infinity;
  #lastRefreshAtMs = 0;
  #isRefreshing = false;

  constructor(
    input: LocalDataInput,
    head: DatabaseHead,
    { state, epochHistory }: Pick<LocalData, "state" | "epochHistory">,
  ) {
    const { store, random } = input;
    this.#input = input;
    this.store = store;
    this.head = head;
    this.state = state;
    this.epochHistory = epochHistory;
    this.votes = new VoteStore({
      read: () => store.readFile(VOTES_FILE),
      write: (text) => store.writeFile(VOTES_FILE, text),
      newId: () => idFromBytes(random.bytes(ID_BYTES)),
    });
  }

  get diskState(): DiskState {
    const isHung =
      this.#pendingWriteCount > 0 && this.#input.time.nowMs - this.#lastProgressAtMs >= DISK_STALL_TIMEOUT_MS;
    return isHung ? "hung" : this.#lastDiskState;
  }

  nameOf(id: NodeId): string {
    return this.state.node.get(id)?.name ?? id;
  }

  /** Throws `not_found` if the node was removed. */
  nodeOf(id: NodeId): Node {
    const node = this.state.node.get(id);
    if (node === undefined) throw new DavitError("not_found", `node ${id} is not in the cluster`);
    return node;
  }

  /** Tests the disk if a test is due, and reloads the records if a reload is due. */
  tick(): void {
    const { nowMs } = this.#input.time;
    const testEveryMs = this.#lastDiskState === "ok" ? DISK_TEST_INTERVAL_MS : REFRESH_INTERVAL_MS;
    if (this.#pendingWriteCount === 0 && nowMs - this.#lastDiskTestAtMs >= testEveryMs) void this.testDisk();
    if (this.#isRefreshing || nowMs - this.#lastRefreshAtMs < REFRESH_INTERVAL_MS) return;
    this.#isRefreshing = true;
    this.#lastRefreshAtMs = nowMs;
    // If reading fails, the old records stay, and the next write detects a broken disk.
    void this.refresh()
      .catch(() => undefined)
      .then(() => (this.#isRefreshing = false));
  }

  async refresh(): Promise<void> {
    ({ state: this.state, epochHistory: this.epochHistory } = await this.store.loadForMember());
  }

  /** Resolves with whether a test write succeeded. */
  async testDisk(): Promise<boolean> {
    this.#lastDiskTestAtMs = this.#input.time.nowMs;
    try {
      await this.#trackProgress(this.store.testDisk());
      this.#lastDiskState = "ok";
      this.diskError = undefined;
      return true;
    } catch (error) {
      this.#recordFailure(error);
      return false;
    }
  }

  /** Waits for a write to the database, and records a storage error as a disk failure. */
  async trackWrite<Result>(pending: Promise<Result>): Promise<Result> {
    try {
      return await this.#trackProgress(pending);
    } catch (error) {
      if (error instanceof DavitError && error.code !== "storage_failed") throw error;
      this.#recordFailure(error);
      if (!(error instanceof DiskFullError)) this.#input.onUnknownWriteOutcome(error);
      throw error;
    }
  }

  /** Runs work that may change the `PairRecord`, one at a time. */
  withLock<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#pairRecordQueue.run(work);
  }

  /** Writes `next` if the record still equals `expected` and `shouldReplace` returns true. Returns true if written. */
  replacePairRecord(
    expected: PairRecord | undefined,
    next: PairRecord | undefined,
    shouldReplace: () => boolean,
  ): Promise<boolean> {
    return this.withLock(async () => {
      if (!isSamePairRecord(this.head.row, expected) || !shouldReplace()) return false;
      await this.trackWrite(this.store.putPairRecord(next));
      return true;
    });
  }

  async #trackProgress<Result>(pending: Promise<Result>): Promise<Result> {
    const { time } = this.#input;
    if (this.#pendingWriteCount++ === 0) this.#lastProgressAtMs = time.nowMs;
    try {
      return await pending;
    } finally {
      this.#pendingWriteCount -= 1;
      this.#lastProgressAtMs = time.nowMs;
    }
  }

  #recordFailure(error: unknown): void {
    this.#lastDiskState = error instanceof DiskFullError ? "full" : "failed";
    this.diskError = reasonOf(error);
  }
}

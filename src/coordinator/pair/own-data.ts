// Keeps in memory what a member knows about its own database and disk, so that heartbeats never wait for the disk.

import { DavitError, DiskFullError, reasonOf } from "../../core/model/errors.ts";
import { ID_BYTES, idFromBytes, type NodeId } from "../../core/model/ids.ts";
import type { EpochChain } from "../../core/model/lease.ts";
import type { Node } from "../../core/model/records.ts";
import { SerialQueue } from "../../core/model/serial-queue.ts";
import type { State } from "../../core/model/world.ts";
import type { DiskState } from "../../core/pair/messages.ts";
import { type Head, isSameRow, type PairRow, WRITE_WAIT_MS } from "../../core/pair/row.ts";
import { VoteBox, VOTES_FILE } from "../../core/pair/vote-box.ts";
import type { MemberStore } from "../../ports/pair.ts";
import type { Random } from "../../ports/random.ts";
import type { RunningTime } from "./running-time.ts";

/** An idle member tests its disk this often, so that it does not count as protection with a broken one. */
const DISK_TEST_MS = 10_000;
/** After a failed test, and for reading the nodes and keys again. */
const REFRESH_MS = 2_000;

export type OwnDataInput = {
  readonly store: MemberStore;
  readonly time: RunningTime;
  readonly random: Random;
  /** Called if it is unknown whether a write has reached the disk. */
  readonly onUnknownOutcome: (error: unknown) => void;
};

export class OwnData {
  readonly store: MemberStore;
  /** The votes that lie on this member's disk while there is no witness. */
  readonly votes: VoteBox;
  head: Head;
  /** The records of MEMBER_RECORD_KINDS, at most a few seconds old. */
  state: State;
  chain: EpochChain;
  /** The text of the last failed write. */
  diskError: string | undefined;
  readonly #input: OwnDataInput;
  readonly #rowChanges = new SerialQueue();
  #lastResult: DiskState = "untested";
  #openWrites = 0;
  #progressMs = 0;
  #testedMs = -Infinity;
  #refreshedMs = 0;
  #isRefreshing = false;

  constructor(input: OwnDataInput, head: Head, { state, chain }: Pick<OwnData, "state" | "chain">) {
    const { store, random } = input;
    this.#input = input;
    this.store = store;
    this.head = head;
    this.state = state;
    this.chain = chain;
    this.votes = new VoteBox({
      read: () => store.readFile(VOTES_FILE),
      write: (text) => store.writeFile(VOTES_FILE, text),
      newId: () => idFromBytes(random.bytes(ID_BYTES)),
    });
  }

  get disk(): DiskState {
    const isHung = this.#openWrites > 0 && this.#input.time.nowMs - this.#progressMs >= WRITE_WAIT_MS;
    return isHung ? "hung" : this.#lastResult;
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

  /** Tests the disk and reads the records again when that is due. */
  tick(): void {
    const { nowMs } = this.#input.time;
    const testEveryMs = this.#lastResult === "ok" ? DISK_TEST_MS : REFRESH_MS;
    if (this.#openWrites === 0 && nowMs - this.#testedMs >= testEveryMs) void this.testDisk();
    if (this.#isRefreshing || nowMs - this.#refreshedMs < REFRESH_MS) return;
    this.#isRefreshing = true;
    this.#refreshedMs = nowMs;
    // If reading fails, the old records stay, and the next write reports the disk.
    void this.refresh()
      .catch(() => undefined)
      .then(() => (this.#isRefreshing = false));
  }

  async refresh(): Promise<void> {
    ({ state: this.state, chain: this.chain } = await this.store.loadForMember());
  }

  /** Resolves with whether a test write succeeded. */
  async testDisk(): Promise<boolean> {
    this.#testedMs = this.#input.time.nowMs;
    try {
      await this.#timed(this.store.testDisk());
      this.#lastResult = "ok";
      this.diskError = undefined;
      return true;
    } catch (error) {
      this.#recordFailure(error);
      return false;
    }
  }

  /** Waits for a write to the database, and notes what its result says about the disk. */
  async write<Result>(pending: Promise<Result>): Promise<Result> {
    try {
      return await this.#timed(pending);
    } catch (error) {
      if (error instanceof DavitError && error.code !== "storage_failed") throw error;
      this.#recordFailure(error);
      if (!(error instanceof DiskFullError)) this.#input.onUnknownOutcome(error);
      throw error;
    }
  }

  /** Runs work that may change the row, one at a time. */
  exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#rowChanges.run(work);
  }

  /** Writes `next` if the row still is `expected` and `isWanted` says so. Resolves with whether it did. */
  replaceRow(expected: PairRow | undefined, next: PairRow | undefined, isWanted: () => boolean): Promise<boolean> {
    return this.exclusively(async () => {
      if (!isSameRow(this.head.row, expected) || !isWanted()) return false;
      await this.write(this.store.putRow(next));
      return true;
    });
  }

  async #timed<Result>(pending: Promise<Result>): Promise<Result> {
    const { time } = this.#input;
    if (this.#openWrites++ === 0) this.#progressMs = time.nowMs;
    try {
      return await pending;
    } finally {
      this.#openWrites -= 1;
      this.#progressMs = time.nowMs;
    }
  }

  #recordFailure(error: unknown): void {
    this.#lastResult = error instanceof DiskFullError ? "full" : "failed";
    this.diskError = reasonOf(error);
  }
}

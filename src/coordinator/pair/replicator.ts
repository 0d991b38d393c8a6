// Sends the primary's writes to the standby, and reports when a write is committed. While the two coordinators are
// paired (the standby may take over), a write is committed when both disks have it, or when the primary has continued
// alone. If the standby lacks more than the recent writes, the standby gets a copy of the database. Image layers always
// arrive before the data that refers to them. A "head" says how far a database has been written. Its field `row` is the
// pair record, which holds the roles of the two coordinators.

import { backoffMs } from "#core/base/backoff.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { StoredImage } from "#core/model/services/image.ts";
import { DATA_PART_CHARS } from "#core/pair/messages.ts";
import {
  type DatabaseHead,
  isPaired,
  isSameData,
  isSamePairRecord,
  WRITE_STALL_TIMEOUT_MS,
} from "#core/pair/pair-record.ts";
import { Loop } from "#ports/loop.ts";
import type { RecordedWrite } from "#ports/pair.ts";
import type { PairContext } from "./context.ts";
import { StandbyLink } from "./standby-link.ts";

/** Size limit for the writes kept in memory. Beyond it, the standby gets a copy of the database instead. */
const MAX_BACKLOG_CHARS = 32 * 1024 * 1024;
/**
 * The timeout is long, because the standby checks and syncs the whole file before it answers the last part of a
 * database copy.
 */
const ANSWER_TIMEOUT_MS = 60_000;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 30_000;
/** The coordinators pair up only when the standby is at most this many writes behind, so that no write waits long. */
const MAX_LAG_WRITES = 16;

type Waiter = { readonly position: number; readonly resolve: () => void; readonly reject: (error: unknown) => void };

export class Replicator {
  /** The text of the last failure, until the next success. */
  error: string | undefined;
  readonly #context: PairContext;
  readonly #standby: NodeId;
  readonly #maySend: () => boolean;
  readonly #link: StandbyLink;
  readonly #loop: Loop;
  /** The writes after `#backlogBase`. */
  #backlog: Required<RecordedWrite>[] = [];
  #backlogChars = 0;
  #backlogBase: DatabaseHead;
  /** What the standby is known to have. Undefined until the standby has been queried. */
  #standbyHead: DatabaseHead | undefined;
  /** The images that recent commits refer to. An image stays in this list until its layers are on the standby. */
  #pendingImages: StoredImage[] = [];
  #committedPosition: number;
  #waiters: Waiter[] = [];
  #lastProgressAtMs: number;
  #failures = 0;
  #retryAtMs = 0;

  constructor(context: PairContext, standby: NodeId, maySend: () => boolean) {
    const { localData, clock, runningTime } = context;
    this.#context = context;
    this.#standby = standby;
    this.#maySend = maySend;
    this.#link = new StandbyLink(context, standby);
    this.#backlogBase = localData.head;
    this.#committedPosition = isPaired(localData.head.row) ? -1 : localData.head.position;
    this.#lastProgressAtMs = runningTime.nowMs;
    this.#loop = new Loop({ clock, retryMs: MAX_RETRY_MS, run: () => this.#run(), onError: () => undefined });
  }

  /** Whether the standby has confirmed the pair's current roles and votes, and almost all later writes. */
  get isPairRecordConfirmed(): boolean {
    const { head } = this.#context.localData;
    const standbyHead = this.#standbyHead;
    return (
      standbyHead === this.#backlogBase &&
      isSamePairRecord(standbyHead.row, head.row) &&
      this.#backlog.length <= MAX_LAG_WRITES
    );
  }

  /** Whether a write has been waiting too long for the standby. */
  get isStuck(): boolean {
    const { localData, runningTime } = this.#context;
    return (
      this.#committedPosition < localData.head.position &&
      runningTime.nowMs - this.#lastProgressAtMs >= WRITE_STALL_TIMEOUT_MS
    );
  }

  /** What the standby is known to have, if nothing is being sent. */
  get standbyHeadIfIdle(): DatabaseHead | undefined {
    return this.#loop.isRunning ? undefined : this.#standbyHead;
  }

  /** Call this before a commit that names these images. */
  expectImages(images: readonly StoredImage[]): void {
    this.#pendingImages.push(...images);
  }

  /** Call this for each write on the primary's disk, in order. */
  add({ head, serialized }: RecordedWrite): void {
    if (this.#committedPosition >= (this.#backlog.at(-1)?.head ?? this.#backlogBase).position) this.#noteProgress();
    if (serialized === undefined || this.#backlogChars + serialized.length > MAX_BACKLOG_CHARS) {
      [this.#backlogBase, this.#backlog, this.#backlogChars] = [head, [], 0];
    } else {
      this.#backlog.push({ head, serialized });
      this.#backlogChars += serialized.length;
    }
    if (!isPaired(head.row)) this.#markCommitted(head.row === undefined ? Infinity : head.position);
    this.wake();
  }

  /** Resolves when all writes that are now on the primary's disk are committed. Undefined if they already are. */
  whenCommitted(): Promise<void> | undefined {
    const { position } = this.#context.localData.head;
    if (position <= this.#committedPosition) return undefined;
    return new Promise((resolve, reject) => void this.#waiters.push({ position, resolve, reject }));
  }

  wake(): void {
    this.#loop.wake();
  }

  /** Forgets what the standby has, because it may have restarted or lost data. */
  reconnect(reason: string): void {
    this.#link.channel.disconnect(reason);
    this.#standbyHead = undefined;
    [this.#failures, this.#retryAtMs] = [0, 0];
  }

  /** Rejects the writes that are not committed yet. */
  stop(error: Error): void {
    this.#loop.stop();
    this.#link.channel.end(error.message);
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }

  /** Each heartbeat wakes the loop, so the loop needs no timer of its own. */
  async #run(): Promise<undefined> {
    const { runningTime } = this.#context;
    if (!this.#maySend() || runningTime.nowMs < this.#retryAtMs) return;
    try {
      await this.#sendMissing();
      [this.error, this.#failures] = [undefined, 0];
    } catch (error) {
      [this.error, this.#standbyHead] = [reasonOf(error), undefined];
      this.#retryAtMs = runningTime.nowMs + backoffMs(FIRST_RETRY_MS, ++this.#failures, MAX_RETRY_MS);
    }
  }

  async #sendMissing(): Promise<void> {
    if (this.#standbyHead === undefined)
      this.#recordStandbyHead(await this.#link.sendAndGetHead({ type: "head" }, ANSWER_TIMEOUT_MS));
    if (this.#standbyHead !== this.#backlogBase) await this.#sendDatabaseCopy();
    // During a copy, the backlog may have overflowed.
    if (this.#standbyHead !== this.#backlogBase) return this.wake();
    const [base, writes] = [this.#backlogBase, [...this.#backlog]];
    const head = writes.at(-1)?.head;
    if (head === undefined) return;
    await this.#sendLayers([]);
    this.#recordStandbyHead(
      await this.#send({ head, base }, JSON.stringify(writes.map(({ serialized }) => serialized))),
    );
  }

  async #sendDatabaseCopy(): Promise<void> {
    const { localData, log } = this.#context;
    const { head, serialized } = await localData.store.dump();
    await localData.refresh();
    log.info("sending a copy of the database to the standby", { standby: localData.nameOf(this.#standby) });
    await this.#sendLayers([...localData.state.image.values()]);
    this.#recordStandbyHead(await this.#send({ head }, serialized));
  }

  async #sendLayers(stored: readonly StoredImage[]): Promise<void> {
    const { localData, network } = this.#context;
    const expectedCount = this.#pendingImages.length;
    const images = [...stored, ...this.#pendingImages];
    if (images.length === 0) return;
    await network.sendLayers(localData.nodeOf(this.#standby), images, localData.state, () => this.#noteProgress());
    this.#pendingImages.splice(0, expectedCount);
  }

  async #send(
    heads: { readonly head: DatabaseHead; readonly base?: DatabaseHead },
    text: string,
  ): Promise<DatabaseHead> {
    for (let offset = 0; ; offset += DATA_PART_CHARS) {
      const part = { offset, length: text.length, text: text.slice(offset, offset + DATA_PART_CHARS) };
      const standbyHead = await this.#link.sendAndGetHead({ type: "data", ...heads, ...part }, ANSWER_TIMEOUT_MS);
      if (offset + DATA_PART_CHARS >= text.length) return standbyHead;
      // A retry does not count as progress, because the transfer may keep failing.
      if (this.error === undefined) this.#noteProgress();
    }
  }

  /** If the standby's head is in this primary's history, the writes up to that head are committed. */
  #recordStandbyHead(standbyHead: DatabaseHead): void {
    const index = this.#backlog.findIndex(({ head }) => isSameData(head, standbyHead));
    for (const { head, serialized } of this.#backlog.splice(0, index + 1)) {
      this.#backlogBase = head;
      this.#backlogChars -= serialized.length;
    }
    this.#standbyHead = isSameData(this.#backlogBase, standbyHead) ? this.#backlogBase : standbyHead;
    if (this.#standbyHead === this.#backlogBase) this.#markCommitted(standbyHead.position);
  }

  #markCommitted(position: number): void {
    if (position <= this.#committedPosition) return;
    this.#committedPosition = position;
    this.#noteProgress();
    const done = this.#waiters.filter((waiter) => waiter.position <= position);
    this.#waiters = this.#waiters.filter((waiter) => waiter.position > position);
    for (const { resolve } of done) resolve();
  }

  #noteProgress(): void {
    this.#lastProgressAtMs = this.#context.runningTime.nowMs;
  }
}

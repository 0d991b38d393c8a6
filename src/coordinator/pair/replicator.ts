// Sends the primary's writes to the standby, and tells when a write counts. A write that was made while paired counts
// when both disks have it, or when the primary has continued alone. If the standby lacks more than the recent writes,
// it gets a copy of the database. Image layers always arrive before the data that names them.

import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { StoredImage } from "../../core/model/image.ts";
import { DATA_PART_CHARS } from "../../core/pair/messages.ts";
import { type Head, isPaired, isSameData, isSameRow, WRITE_WAIT_MS } from "../../core/pair/row.ts";
import { Loop } from "../../ports/loop.ts";
import type { RecordedWrite } from "../../ports/pair.ts";
import type { PairContext } from "./context.ts";
import { StandbyLink } from "./standby-link.ts";

/** More recent writes than this are not kept in memory. The standby then gets a copy. */
const MAX_BACKLOG_CHARS = 32 * 1024 * 1024;
/** The last part of a copy is answered only when the standby has checked and synced the whole file. */
const ANSWER_TIMEOUT_MS = 60_000;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 30_000;
/** The members are paired only when the standby is at most this many writes behind, so that no write waits long. */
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
  /** The writes after `#base`. */
  #backlog: Required<RecordedWrite>[] = [];
  #backlogChars = 0;
  #base: Head;
  /** What the standby is known to have. Undefined: it must be asked. */
  #theirs: Head | undefined;
  /** The images of commits that have begun, until their layers are on the standby. */
  #images: StoredImage[] = [];
  /** The newest position that counts. */
  #countedPosition: number;
  #waiters: Waiter[] = [];
  #progressMs: number;
  #retryMs = FIRST_RETRY_MS;
  #retryAtMs = 0;

  constructor(context: PairContext, standby: NodeId, maySend: () => boolean) {
    const { own, clock, time } = context;
    this.#context = context;
    this.#standby = standby;
    this.#maySend = maySend;
    this.#link = new StandbyLink(context, standby);
    this.#base = own.head;
    this.#countedPosition = isPaired(own.head.row) ? -1 : own.head.position;
    this.#progressMs = time.nowMs;
    this.#loop = new Loop({ clock, retryMs: MAX_RETRY_MS, run: () => this.#run(), onError: () => undefined });
  }

  /** Whether the standby has confirmed the present row, and almost all writes since. */
  get isRowConfirmed(): boolean {
    const { head } = this.#context.own;
    const theirs = this.#theirs;
    return theirs === this.#base && isSameRow(theirs.row, head.row) && this.#backlog.length <= MAX_LAG_WRITES;
  }

  /** Whether a write has been waiting too long for the standby. */
  get isStuck(): boolean {
    const { own, time } = this.#context;
    return this.#countedPosition < own.head.position && time.nowMs - this.#progressMs >= WRITE_WAIT_MS;
  }

  /** What the standby is known to have, if nothing is being sent. */
  get settledHead(): Head | undefined {
    return this.#loop.isRunning ? undefined : this.#theirs;
  }

  /** Call this before a commit that names these images. */
  expectImages(images: readonly StoredImage[]): void {
    this.#images.push(...images);
  }

  /** Call this for each write on the primary's disk, in order. */
  add({ head, text }: RecordedWrite): void {
    if (this.#countedPosition >= (this.#backlog.at(-1)?.head ?? this.#base).position) this.#noteProgress();
    if (text === undefined || this.#backlogChars + text.length > MAX_BACKLOG_CHARS) {
      [this.#base, this.#backlog, this.#backlogChars] = [head, [], 0];
    } else {
      this.#backlog.push({ head, text });
      this.#backlogChars += text.length;
    }
    if (!isPaired(head.row)) this.#count(head.row === undefined ? Infinity : head.position);
    this.wake();
  }

  /** Resolves when all writes that are on the primary's disk now count. Returns undefined if they already do. */
  whenCounted(): Promise<void> | undefined {
    const { position } = this.#context.own.head;
    if (position <= this.#countedPosition) return undefined;
    return new Promise((resolve, reject) => void this.#waiters.push({ position, resolve, reject }));
  }

  wake(): void {
    this.#loop.wake();
  }

  /** Forgets what the standby has, because it may have restarted or lost data. */
  reconnect(reason: string): void {
    this.#link.channel.disconnect(reason);
    this.#theirs = undefined;
    [this.#retryMs, this.#retryAtMs] = [FIRST_RETRY_MS, 0];
  }

  /** Rejects the writes that do not count yet. */
  stop(error: Error): void {
    this.#loop.stop();
    this.#link.channel.end(error.message);
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }

  /** Each heartbeat wakes the loop, so it needs no timer of its own. */
  async #run(): Promise<undefined> {
    const { time } = this.#context;
    if (!this.#maySend() || time.nowMs < this.#retryAtMs) return;
    try {
      await this.#sendMissing();
      [this.error, this.#retryMs] = [undefined, FIRST_RETRY_MS];
    } catch (error) {
      [this.error, this.#theirs] = [reasonOf(error), undefined];
      this.#retryAtMs = time.nowMs + this.#retryMs;
      this.#retryMs = Math.min(2 * this.#retryMs, MAX_RETRY_MS);
    }
  }

  async #sendMissing(): Promise<void> {
    if (this.#theirs === undefined) this.#confirm(await this.#link.order({ type: "head" }, ANSWER_TIMEOUT_MS));
    if (this.#theirs !== this.#base) await this.#sendCopy();
    // During a copy, the backlog may have overflowed.
    if (this.#theirs !== this.#base) return this.wake();
    const [base, writes] = [this.#base, [...this.#backlog]];
    const head = writes.at(-1)?.head;
    if (head === undefined) return;
    await this.#sendLayers([]);
    this.#confirm(await this.#send({ head, base }, JSON.stringify(writes.map(({ text }) => text))));
  }

  async #sendCopy(): Promise<void> {
    const { own, log } = this.#context;
    const { head, text } = await own.store.copy();
    await own.refresh();
    log.info("sending a copy of the database to the standby", { standby: own.nameOf(this.#standby) });
    await this.#sendLayers([...own.state.image.values()]);
    this.#confirm(await this.#send({ head }, text));
  }

  async #sendLayers(stored: readonly StoredImage[]): Promise<void> {
    const { own, network } = this.#context;
    const expectedCount = this.#images.length;
    const images = [...stored, ...this.#images];
    if (images.length === 0) return;
    await network.sendLayers(own.nodeOf(this.#standby), images, own.state, () => this.#noteProgress());
    this.#images.splice(0, expectedCount);
  }

  async #send(heads: { readonly head: Head; readonly base?: Head }, text: string): Promise<Head> {
    for (let offset = 0; ; offset += DATA_PART_CHARS) {
      const part = { offset, length: text.length, text: text.slice(offset, offset + DATA_PART_CHARS) };
      const theirs = await this.#link.order({ type: "data", ...heads, ...part }, ANSWER_TIMEOUT_MS);
      if (offset + DATA_PART_CHARS >= text.length) return theirs;
      // A transfer that fails again and again makes no progress.
      if (this.error === undefined) this.#noteProgress();
    }
  }

  /** Notes what the standby has. If that is one of this primary's own states, the writes up to it count. */
  #confirm(theirs: Head): void {
    const index = this.#backlog.findIndex(({ head }) => isSameData(head, theirs));
    for (const { head, text } of this.#backlog.splice(0, index + 1)) {
      this.#base = head;
      this.#backlogChars -= text.length;
    }
    this.#theirs = isSameData(this.#base, theirs) ? this.#base : theirs;
    if (this.#theirs === this.#base) this.#count(theirs.position);
  }

  #count(position: number): void {
    if (position <= this.#countedPosition) return;
    this.#countedPosition = position;
    this.#noteProgress();
    const done = this.#waiters.filter((waiter) => waiter.position <= position);
    this.#waiters = this.#waiters.filter((waiter) => waiter.position > position);
    for (const { resolve } of done) resolve();
  }

  #noteProgress(): void {
    this.#progressMs = this.#context.time.nowMs;
  }
}

// Simulates the database of a member of a pair. Like the real worker, it carries out one call at a time. A recorded
// write is the call as JSON, and a copy is the whole file as JSON.

import { DavitError, DiskFullError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { DeniedRequest } from "#core/facts/access/denied-requests.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { AuditEntry } from "#core/model/records.ts";
import { emptyState, RECORD_KINDS, type State } from "#core/model/world.ts";
import type { DatabaseHead, PairRecord } from "#core/pair/pair-record.ts";
import { MEMBER_RECORD_KINDS, type PairMemberStore, type RecordedWrite } from "#ports/pair.ts";
import type { Commit, CommitResult, LoadedState, Store } from "#ports/store.ts";
import type { Lifetime, Scheduler } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { SIM_SCHEMA, SimStore, StoreFile } from "./sim-store.ts";

type Write =
  | { readonly call: "beginEpoch"; readonly next: Epoch }
  | { readonly call: "commit"; readonly commit: Commit }
  | { readonly call: "putSetting"; readonly epoch: number; readonly name: string; readonly value: string }
  | { readonly call: "recordRefusals"; readonly epoch: number; readonly refusals: readonly DeniedRequest[] }
  | { readonly call: "putRow"; readonly row?: PairRecord | undefined };

const COPIED_FIELDS = [
  "revision",
  "chain",
  "events",
  "audit",
  "eventSeq",
  "auditSeq",
  "row",
  "position",
  "schema",
  "lastRevisions",
] as const;
type Copy = Pick<StoreFile, (typeof COPIED_FIELDS)[number]> & {
  readonly settings: readonly [string, string][];
  readonly records: readonly (readonly { readonly id: string }[])[];
};

export function headOf({ row, position, chain, schema }: StoreFile): DatabaseHead {
  return { ...(row === undefined ? {} : { row }), position, epochNonce: chain.at(-1)?.nonce ?? "", schema };
}

/** Empties a file in place, like a new disk. */
export function wipe(file: StoreFile): void {
  replaceContent(file, JSON.parse(copyOf(new StoreFile())) as Copy);
  file.files.clear();
}

/** Returns a function that sets a file back to its present content, like a snapshot of the machine. */
export function snapshotOf(file: StoreFile): () => void {
  const text = copyOf(file);
  return () => replaceContent(file, JSON.parse(text) as Copy);
}

export class SimMemberStore implements PairMemberStore {
  readonly maxSchemaVersion: number;
  /** Called before and after the other member's data is written, so that a fault can end the process there. */
  onReplay: (step: "submitted" | "durable") => void = () => {};
  readonly #file: StoreFile;
  readonly #scheduler: Pick<Scheduler, "after" | "later">;
  readonly #chance: SeededRandom;
  readonly #lifetime: Lifetime;
  readonly #reader: SimStore;
  readonly #queue = new SerialQueue();
  #listener: (write: RecordedWrite) => void = () => {};

  constructor(
    file: StoreFile,
    scheduler: Pick<Scheduler, "after" | "later">,
    chance: SeededRandom,
    lifetime: Lifetime,
    newestSchema = SIM_SCHEMA,
  ) {
    this.#file = file;
    this.#scheduler = scheduler;
    this.#chance = chance;
    this.#lifetime = lifetime;
    this.#reader = new SimStore(file, scheduler, chance, lifetime);
    this.maxSchemaVersion = newestSchema;
  }

  load(): Promise<LoadedState> {
    return this.#queue.run(() => this.#reader.load());
  }

  events(sinceSeq: number, limit: number): ReturnType<Store["events"]> {
    return this.#queue.run(() => this.#reader.events(sinceSeq, limit));
  }

  audit(sinceSeq: number, limit: number): Promise<readonly AuditEntry[]> {
    return this.#queue.run(() => this.#reader.audit(sinceSeq, limit));
  }

  close(): Promise<void> {
    return this.#queue.run(() => this.#reader.close());
  }

  async beginEpoch(next: Epoch): Promise<void> {
    await this.#record({ call: "beginEpoch", next }, () => this.#file.onEpoch(this.#file.chain));
  }

  async commit(commit: Commit): Promise<CommitResult> {
    const file = this.#file;
    // The checks take a submitted commit for one that succeeds or ends the process, so its space is decided now.
    if (file.health.isFull === true) return await this.#scheduler.later(1, this.#lifetime, failAsFull);
    file.onSubmit(commit);
    return (await this.#record({ call: "commit", commit }, () =>
      file.onDurable(commit, file.revision, file.state),
    )) as CommitResult;
  }

  async putSetting(epoch: number, name: string, value: string): Promise<void> {
    await this.#record({ call: "putSetting", epoch, name, value });
  }

  async auditDeniedRequests(epoch: number, refusals: readonly DeniedRequest[]): Promise<void> {
    await this.#record({ call: "recordRefusals", epoch, refusals });
  }

  async putPairRecord(row: PairRecord | undefined): Promise<void> {
    await this.#record({ call: "putRow", row });
  }

  head(): Promise<DatabaseHead> {
    return this.#read(() => headOf(this.#file));
  }

  loadForMember(): Promise<{ readonly state: State; readonly epochHistory: EpochHistory }> {
    return this.#read(() => {
      const records = MEMBER_RECORD_KINDS.map((kind) => [kind, new Map<string, unknown>(this.#file.state[kind])]);
      return { state: { ...emptyState(), ...Object.fromEntries(records) } as State, epochHistory: this.#file.chain };
    });
  }

  onWrite(listener: (write: RecordedWrite) => void): void {
    this.#listener = listener;
  }

  addMissingEpochs(epochs: EpochHistory): Promise<number> {
    const file = this.#file;
    return this.#writeWithoutText(() => {
      const missing = epochs.filter(({ nonce }) => !file.chain.some((known) => known.nonce === nonce));
      file.chain = [...missing, ...file.chain].toSorted((a, b) => a.epoch - b.epoch);
      if (file.row !== undefined) file.position += 1;
      return file.chain.at(-1)?.epoch ?? 0;
    });
  }

  async migrate(): Promise<void> {
    const file = this.#file;
    if (file.schema !== this.maxSchemaVersion)
      await this.#writeWithoutText(() => (file.schema = this.maxSchemaVersion));
  }

  replay(texts: readonly string[]): Promise<DatabaseHead> {
    return this.#receive(() => texts.forEach((text) => apply(this.#file, JSON.parse(text) as Write)));
  }

  dump(): Promise<Required<RecordedWrite>> {
    return this.#read(() => ({ head: headOf(this.#file), serialized: copyOf(this.#file) }));
  }

  replaceWithDump(text: string, keepsOldDatabase: boolean): Promise<DatabaseHead> {
    return this.#receive(() => {
      const copy = JSON.parse(text) as Copy;
      if (copy.schema > this.maxSchemaVersion)
        throw new DavitError("storage_failed", "it was written by a newer davit");
      if (keepsOldDatabase) this.#file.replacedCount += 1;
      replaceContent(this.#file, copy);
    });
  }

  testDisk(): Promise<void> {
    return this.#queue.run(() => this.#write(() => undefined));
  }

  readFile(name: string): Promise<string | undefined> {
    return this.#read(() => this.#file.files.get(name));
  }

  writeFile(name: string, text: string): Promise<void> {
    const { files } = this.#file;
    return this.#queue.run(() => this.#write(() => void files.set(name, text), files.has(name)));
  }

  deleteFile(name: string): Promise<void> {
    return this.#queue.run(() => this.#write(() => void this.#file.files.delete(name), true));
  }

  #record(write: Write, onDurable = (): void => undefined): Promise<CommitResult | undefined> {
    const file = this.#file;
    return this.#queue.run(async () => {
      const isRecorded = file.row !== undefined || write.call === "putRow";
      const result = await this.#write(() => {
        const applied = apply(file, write);
        onDurable();
        return applied;
      }, write.call === "commit");
      if (isRecorded) this.#listener({ head: headOf(file), serialized: JSON.stringify(write) });
      return result;
    });
  }

  #writeWithoutText<Result>(change: () => Result): Promise<Result> {
    return this.#queue.run(async () => {
      const result = await this.#write(change);
      if (this.#file.row !== undefined) this.#listener({ head: headOf(this.#file) });
      return result;
    });
  }

  #receive(change: () => void): Promise<DatabaseHead> {
    this.onReplay("submitted");
    return this.#queue.run(() =>
      this.#write(() => {
        change();
        this.onReplay("durable");
        return headOf(this.#file);
      }),
    );
  }

  /** The change becomes durable some time before the caller learns of it. A failing disk may or may not keep it. */
  async #write<Result>(change: () => Result, hasSpace = false): Promise<Result> {
    const { syncMs, fault, isFull = false } = this.#file.health;
    const waitMs = syncMs * (0.5 + this.#chance.fraction());
    const result = await this.#scheduler.later(waitMs * this.#chance.fraction(), this.#lifetime, () => {
      if (isFull && !hasSpace) failAsFull();
      return fault === undefined || this.#chance.happens(0.5) ? change() : undefined;
    });
    await this.#scheduler.later(waitMs / 2, this.#lifetime, () => undefined);
    if (fault !== undefined) throw new DavitError("storage_failed", `use the store: ${fault}`);
    return result as Result;
  }

  /** These reads come from the cache, so a slow disk does not delay them. */
  #read<Result>(read: () => Result): Promise<Result> {
    return this.#queue.run(() => this.#scheduler.later(0.1, this.#lifetime, read));
  }
}

function failAsFull(): never {
  throw new DiskFullError("the coordinator's disk is full");
}

function apply(file: StoreFile, write: Write): CommitResult | undefined {
  const entry = write.call === "commit" ? file.prepare(write.commit) : undefined;
  if (entry !== undefined) file.apply(entry);
  else if (write.call === "beginEpoch") file.addEpoch(write.next);
  else if (write.call === "recordRefusals") file.addDeniedRequests(write.epoch, write.refusals);
  else if (write.call === "putRow") file.row = write.row;
  else if (write.call === "putSetting") {
    file.checkEpoch(write.epoch);
    file.settings.set(write.name, write.value);
  }
  file.position = file.row === undefined ? 0 : file.position + 1;
  return entry && { revision: entry.revision, events: entry.events };
}

function copyOf(file: StoreFile): string {
  return JSON.stringify({
    ...Object.fromEntries(COPIED_FIELDS.map((name) => [name, file[name]])),
    settings: [...file.settings],
    records: RECORD_KINDS.map((kind) => [...file.state[kind].values()]),
  });
}

function replaceContent(file: StoreFile, { settings, records, ...fields }: Copy): void {
  Object.assign(file, { row: undefined }, fields);
  file.settings.clear();
  for (const [name, value] of settings) file.settings.set(name, value);
  file.state = emptyState();
  for (const [index, kind] of RECORD_KINDS.entries())
    for (const record of records[index] ?? []) (file.state[kind] as Map<string, unknown>).set(record.id, record);
}

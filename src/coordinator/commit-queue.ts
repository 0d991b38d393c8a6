// Serialises all changes to the state. Each change is a mutation: a pure function of the committed state. Pending
// mutations are written in one transaction (group commit), one transaction at a time, and memory is updated only after
// the data is on disk. If the outcome of a write is unknown, the process exits, because memory and disk may differ. If
// the wall clock has jumped, stored timestamps that measure durations are first shifted by the same amount.

import { DavitError, DiskFullError, reasonOf } from "../core/model/errors.ts";
import type { AuditDraft, Change, DavitEvent, EventDraft } from "../core/model/records.ts";
import { applyChanges, copyState, type MutableState, type State } from "../core/model/world.ts";
import { clockChanges } from "../core/plan/clock-steps.ts";
import type { Clock } from "../ports/clock.ts";
import type { Guard, Store } from "../ports/store.ts";

export type Draft = {
  readonly changes: readonly Change[];
  readonly guards?: readonly Guard[];
  readonly events?: readonly EventDraft[];
  readonly audit?: readonly AuditDraft[];
};
/**
 * A pure function that computes a commit request from the current state. It throws DavitError to reject the change. An
 * empty request commits nothing.
 */
export type Build<Result> = (state: State) => Draft & { readonly result: Result };
export type Outcome<Result> = {
  readonly result: Result;
  readonly revision: number;
  readonly events: readonly DavitEvent[];
};

export type CommitListener = (changes: readonly Change[], revision: number, events: readonly DavitEvent[]) => void;

/** Maximum number of mutations in one transaction. Limits how many fail together if one precondition fails. */
const MAX_GROUP = 64;
/**
 * Maximum number of pending mutations. Further ones are rejected, so that a slow disk causes errors instead of
 * unbounded memory use.
 */
const MAX_WAITING = 1_000;

type Waiting = {
  readonly build: Build<unknown>;
  readonly resolve: (outcome: Outcome<unknown>) => void;
  readonly reject: (error: unknown) => void;
};
type Ready = Waiting & { readonly draft: Draft & { readonly result: unknown } };

export class CommitQueue {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #epoch: number;
  readonly #state: MutableState;
  readonly #fatal: (error: DavitError) => void;
  readonly #listeners = new Set<CommitListener>();
  #revision: number;
  #waiting: Waiting[] = [];
  #running: Promise<void> | undefined;
  #closed: DavitError | undefined;

  constructor(input: {
    readonly store: Store;
    readonly clock: Clock;
    readonly epoch: number;
    readonly state: MutableState;
    readonly revision: number;
    /** Called once if the outcome of a commit is unknown, or if another coordinator has taken over the store. */
    readonly fatal: (error: DavitError) => void;
  }) {
    this.#store = input.store;
    this.#clock = input.clock;
    this.#epoch = input.epoch;
    this.#state = input.state;
    this.#revision = input.revision;
    this.#fatal = input.fatal;
  }

  /** The committed state. Its records are immutable; its maps change with each commit. */
  get state(): State {
    return this.#state;
  }

  get revision(): number {
    return this.#revision;
  }

  /**
   * Calls `listener` after each commit, in revision order, once the state is updated. Returns a function that
   * unsubscribes.
   */
  onCommit(listener: CommitListener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * Resolves when the change is on disk and visible. Rejects with the mutation's error, DiskFullError, `unavailable`,
   * `storage_failed` or `forked_history`.
   */
  commit<Result>(build: Build<Result>): Promise<Outcome<Result>> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed);
    if (this.#waiting.length >= MAX_WAITING) {
      return Promise.reject(
        new DavitError("unavailable", `cannot save the change: ${MAX_WAITING} others already wait for the disk`, {
          wayOut: "the coordinator's disk is slow or does not respond: check its load, then try again",
        }),
      );
    }
    return new Promise<Outcome<Result>>((resolve, reject) => {
      this.#waiting.push({ build, resolve: resolve as (outcome: Outcome<unknown>) => void, reject });
      this.#running ??= this.#run();
    });
  }

  /** Rejects new commits, and resolves when the pending ones have finished. */
  async close(reason: string): Promise<void> {
    this.#closed ??= new DavitError("unavailable", `cannot save the change: ${reason}`);
    await this.#running;
  }

  async #run(): Promise<void> {
    // Yield once, so that commits requested in the same tick join this batch.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const group = this.#waiting.splice(0, MAX_GROUP);
      const ready = this.#build(group);
      await this.#write(ready);
    }
    this.#running = undefined;
  }

  #build(group: readonly Waiting[]): Ready[] {
    const moved = this.#moved();
    // A mutation must see the changes of earlier mutations in its batch.
    const scratch = group.length + moved.length > 1 ? copyState(this.#state) : undefined;
    const ready: Ready[] = [...moved];
    for (const { draft } of moved) if (scratch !== undefined) applyChanges(scratch, draft.changes);
    for (const waiting of group) {
      try {
        const draft = waiting.build(scratch ?? this.#state);
        if (scratch !== undefined) applyChanges(scratch, draft.changes);
        ready.push({ ...waiting, draft });
      } catch (error) {
        waiting.reject(error);
      }
    }
    return ready;
  }

  /** Returns the changes that shift stored timestamps after a clock jump. No caller waits for them. */
  #moved(): readonly Ready[] {
    const clock = this.#clock;
    const clocks = { bootId: clock.bootId(), wallMs: clock.nowMs(), bootMs: clock.bootMs() };
    const changes = clockChanges(this.#state, clocks);
    if (changes.length === 0) return [];
    const draft = { changes, result: undefined };
    return [{ build: () => draft, resolve: () => undefined, reject: () => undefined, draft }];
  }

  async #write(ready: readonly Ready[]): Promise<void> {
    const drafts = ready.map(({ draft }) => draft);
    const changes = drafts.flatMap((draft) => draft.changes);
    const events = drafts.flatMap((draft) => draft.events ?? []);
    const audit = drafts.flatMap((draft) => draft.audit ?? []);
    if (changes.length + events.length + audit.length === 0) {
      for (const one of ready) one.resolve({ result: one.draft.result, revision: this.#revision, events: [] });
      return;
    }
    try {
      const guards = outerGuards(drafts);
      const committed = await this.#store.commit({
        epoch: this.#epoch,
        atMs: this.#clock.nowMs(),
        changes,
        guards,
        events,
        audit,
      });
      applyChanges(this.#state, changes);
      this.#revision = committed.revision;
      for (const listener of this.#listeners) listener(changes, committed.revision, committed.events);
      shareOut(ready, committed.revision, committed.events);
    } catch (error) {
      this.#fail(ready, error);
    }
  }

  #fail(ready: readonly Ready[], error: unknown): void {
    const known =
      error instanceof DavitError
        ? error
        : new DavitError("storage_failed", `cannot save the change: ${reasonOf(error)}`, { cause: error });
    for (const one of ready) one.reject(known);
    // The store rejected the commit before writing anything, so the state is unchanged.
    if (known.code === "out_of_sequence" || known instanceof DiskFullError) return;
    this.#closed = known;
    for (const one of this.#waiting.splice(0)) one.reject(known);
    this.#fatal(known);
  }
}

/**
 * Returns the preconditions that the store can check, which are those on the state before the batch. A precondition is
 * skipped if an earlier request in the batch changes its record, because the mutation has already seen that change.
 */
function outerGuards(drafts: readonly Draft[]): readonly Guard[] {
  const changed = new Set<string>();
  const outer: Guard[] = [];
  for (const { guards = [], changes } of drafts) {
    outer.push(...guards.filter(({ kind, id }) => !changed.has(`${kind}/${id}`)));
    for (const change of changes) changed.add(`${change.kind}/${change.op === "put" ? change.record.id : change.id}`);
  }
  return outer;
}

/** Resolves each caller with the events of its own request. The store returns events in request order. */
function shareOut(ready: readonly Ready[], revision: number, events: readonly DavitEvent[]): void {
  let from = 0;
  for (const one of ready) {
    const until = from + (one.draft.events?.length ?? 0);
    one.resolve({ result: one.draft.result, revision, events: events.slice(from, until) });
    from = until;
  }
}

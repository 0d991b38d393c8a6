// Serialises all changes to the state. Each change is a mutation: a pure function of the committed state. Pending
// mutations are written together in one transaction (group commit), and only one transaction runs at a time. Memory is
// updated only after the data is on disk. If the outcome of a write is unknown, the process exits, because memory and
// disk may differ. Some stored timestamps are used to measure elapsed time. If the wall clock has jumped, the next
// transaction first shifts them by the size of the jump.

import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";
import { withStacks } from "#core/confinement/record-stacks.ts";
import { type ReserveUse, reserveUseOf, REVOCATION_RESERVE_BYTES } from "#core/facts/cluster/reserve-use.ts";
import { DraftState } from "#core/model/draft-state.ts";
import type { AuditDraft, Change, DavitEvent, EventDraft } from "#core/model/records.ts";
import { applyChanges, type MutableState, type State } from "#core/model/world.ts";
import { clockJumpChanges } from "#core/plan/clock-jumps.ts";
import type { DiskReserve } from "#disk/reserve.ts";
import type { Clock } from "#ports/clock.ts";
import type { Precondition, Store } from "#ports/store.ts";

export type CommitRequest = {
  readonly changes: readonly Change[];
  /** Preconditions on the records' versions. The store rejects the commit if one of them does not hold. */
  readonly preconditions?: readonly Precondition[];
  readonly events?: readonly EventDraft[];
  readonly audit?: readonly AuditDraft[];
};
/**
 * A pure function that computes a commit request from the current state. It throws DavitError to reject the change. An
 * empty request commits nothing.
 */
export type Mutation<Result> = (state: State) => CommitRequest & { readonly result: Result };
export type CommitResult<Result> = {
  readonly result: Result;
  readonly revision: number;
  readonly events: readonly DavitEvent[];
};

export type CommitListener = (changes: readonly Change[], revision: number, events: readonly DavitEvent[]) => void;

/** Maximum number of mutations in one transaction. If one precondition fails, all mutations in the transaction fail. */
const MAX_BATCH_SIZE = 64;
/**
 * Maximum number of pending mutations. Further ones are rejected, so that a slow disk causes errors instead of
 * unbounded memory use.
 */
const MAX_PENDING = 1_000;
/**
 * If the listeners of a commit take longer, requests and heartbeats get a turn before the next batch. They would
 * otherwise wait for both, and the next batch is often the planner's.
 */
const SLOW_PUBLISHING_MS = 5;

type PendingCommit = {
  readonly mutate: Mutation<unknown>;
  readonly resolve: (outcome: CommitResult<unknown>) => void;
  readonly reject: (error: unknown) => void;
  /** Set if the mutation gets a transaction of its own. */
  readonly isAlone?: true;
};
type PreparedCommit = PendingCommit & { readonly request: CommitRequest & { readonly result: unknown } };

export class CommitQueue {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #epoch: number;
  readonly #state: MutableState;
  readonly #onFatalError: (error: DavitError) => void;
  readonly #reserve: Pick<DiskReserve, "use"> | undefined;
  readonly #listeners = new Set<CommitListener>();
  #revision: number;
  #pending: PendingCommit[] = [];
  #running: Promise<void> | undefined;
  #closedError: DavitError | undefined;
  #writeError: string | undefined;

  constructor(input: {
    readonly store: Store;
    readonly clock: Clock;
    readonly epoch: number;
    readonly state: MutableState;
    readonly revision: number;
    /** Called once if the outcome of a commit is unknown, or if another coordinator has taken over the store. */
    readonly onFatalError: (error: DavitError) => void;
    /** Reserved disk space, so that a user can still revoke a token or remove a stack on a full disk. */
    readonly reserve?: Pick<DiskReserve, "use"> | undefined;
  }) {
    this.#store = input.store;
    this.#clock = input.clock;
    this.#epoch = input.epoch;
    this.#state = input.state;
    this.#revision = input.revision;
    this.#onFatalError = input.onFatalError;
    this.#reserve = input.reserve;
  }

  /** The committed state. Its records are immutable; its maps change with each commit. */
  get state(): State {
    return this.#state;
  }

  get revision(): number {
    return this.#revision;
  }

  /** The error of the last write, if it failed because the disk was full. Other write errors end the process. */
  get writeError(): string | undefined {
    return this.#writeError;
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
  commit<Result>(mutate: Mutation<Result>): Promise<CommitResult<Result>> {
    if (this.#closedError !== undefined) return Promise.reject(this.#closedError);
    if (this.#pending.length >= MAX_PENDING) {
      return Promise.reject(
        new DavitError(
          "unavailable",
          `cannot save the change: ${MAX_PENDING} other changes are already waiting for the disk`,
          {
            hint: "the coordinator's disk is slow or does not respond: check its load, then try again",
          },
        ),
      );
    }
    return new Promise<CommitResult<Result>>((resolve, reject) => {
      this.#pending.push({ mutate, resolve: resolve as (outcome: CommitResult<unknown>) => void, reject });
      this.#running ??= this.#run();
    });
  }

  /** Rejects new commits, and resolves when the pending ones have finished. */
  async close(reason: string): Promise<void> {
    this.#closedError ??= new DavitError("unavailable", `cannot save the change: ${reason}`);
    await this.#running;
  }

  async #run(): Promise<void> {
    // Yield once, so that commits requested in the same tick join this batch.
    await Promise.resolve();
    while (this.#pending.length > 0) {
      const batch = this.#pending.splice(0, this.#pending[0]?.isAlone === true ? 1 : MAX_BATCH_SIZE);
      const prepared = this.#prepare(batch);
      const publishingMs = await this.#write(prepared);
      if (publishingMs > SLOW_PUBLISHING_MS) await this.#clock.sleep(0);
    }
    this.#running = undefined;
  }

  #prepare(batch: readonly PendingCommit[]): PreparedCommit[] {
    const corrections = this.#clockCorrections();
    // A mutation must see the changes of earlier mutations in its batch. Those of the last one need no draft.
    const draft = new DraftState(this.#state);
    let unappliedChanges: readonly Change[] = corrections.flatMap(({ request }) => request.changes);
    const prepared: PreparedCommit[] = [...corrections];
    for (const pending of batch) {
      try {
        draft.apply(unappliedChanges);
        unappliedChanges = [];
        const { state } = draft;
        const { events = [], ...outcome } = pending.mutate(state);
        const request = { ...outcome, events: events.length === 0 ? [] : withStacks(state, outcome.changes, events) };
        unappliedChanges = request.changes;
        prepared.push({ ...pending, request });
      } catch (error) {
        pending.reject(error);
      }
    }
    return prepared;
  }

  /** Returns the changes that shift stored timestamps after a clock jump. No caller waits for them. */
  #clockCorrections(): readonly PreparedCommit[] {
    const clock = this.#clock;
    const clocks = { bootId: clock.bootId(), wallMs: clock.nowMs(), bootMs: clock.bootMs() };
    const changes = clockJumpChanges(this.#state, clocks);
    if (changes.length === 0) return [];
    const request = { changes, result: undefined };
    return [{ mutate: () => request, resolve: () => undefined, reject: () => undefined, request }];
  }

  /** Returns how long it took to update the state and to tell the listeners. */
  async #write(prepared: readonly PreparedCommit[]): Promise<number> {
    const requests = prepared.map(({ request }) => request);
    const changes = requests.flatMap((request) => request.changes);
    const events = requests.flatMap((request) => request.events ?? []);
    const audit = requests.flatMap((request) => request.audit ?? []);
    if (changes.length + events.length + audit.length === 0) {
      for (const entry of prepared)
        entry.resolve({ result: entry.request.result, revision: this.#revision, events: [] });
      return 0;
    }
    try {
      const preconditions = preconditionsForStore(requests);
      const commit = { epoch: this.#epoch, atMs: this.#clock.nowMs(), changes, preconditions, events, audit };
      const write = (): ReturnType<Store["commit"]> => this.#store.commit(commit);
      const committed = await (this.#reserve === undefined
        ? write()
        : this.#withReserve(this.#reserve, prepared, write));
      const writtenAtMs = this.#clock.bootMs();
      applyChanges(this.#state, changes);
      this.#revision = committed.revision;
      this.#writeError = undefined;
      for (const listener of this.#listeners) listener(changes, committed.revision, committed.events);
      resolveCallers(prepared, committed.revision, committed.events);
      return this.#clock.bootMs() - writtenAtMs;
    } catch (error) {
      this.#fail(prepared, error);
      return 0;
    }
  }

  /**
   * Writes a transaction. The transaction may use the reserved disk space if it is a revocation or a removal, and
   * stores nothing new.
   */
  #withReserve<Result>(
    reserve: Pick<DiskReserve, "use">,
    prepared: readonly PreparedCommit[],
    write: () => Promise<Result>,
  ): Promise<Result> {
    const uses = new Set(prepared.map((entry) => this.#reserveUseOf(entry)));
    if (uses.has("forbidden")) return write();
    if (uses.has("revocation") && prepared.length === 1) return reserve.use(write);
    return uses.has("removal") ? reserve.use(write, REVOCATION_RESERVE_BYTES) : write();
  }

  #reserveUseOf({ request }: PreparedCommit): ReserveUse {
    return reserveUseOf(this.#state, request);
  }

  /** A user's revocation or removal must not fail because the rest of its transaction did not fit on the disk. */
  #mayRetryAlone(entry: PreparedCommit): boolean {
    const isFromUser = (entry.request.audit ?? []).length > 0;
    return this.#reserve !== undefined && isFromUser && !entry.isAlone && this.#reserveUseOf(entry) !== "forbidden";
  }

  #fail(prepared: readonly PreparedCommit[], error: unknown): void {
    const davitError =
      error instanceof DavitError
        ? error
        : new DavitError("storage_failed", `cannot save the change: ${reasonOf(error)}`, { cause: error });
    if (davitError instanceof DiskFullError) this.#writeError = davitError.message;
    const retried = davitError instanceof DiskFullError ? prepared.filter((entry) => this.#mayRetryAlone(entry)) : [];
    this.#pending.unshift(...retried.map((entry) => ({ ...entry, isAlone: true as const })));
    for (const entry of prepared) if (!retried.includes(entry)) entry.reject(davitError);
    // The store rejected the commit before writing anything, so the state is unchanged.
    if (davitError.code === "out_of_sequence" || davitError instanceof DiskFullError) return;
    this.#closedError = davitError;
    for (const entry of this.#pending.splice(0)) entry.reject(davitError);
    this.#onFatalError(davitError);
  }
}

/**
 * Returns the preconditions that the store can check against the state before the batch. A precondition is skipped if
 * an earlier request in the batch changes its record, because the mutation has already seen that change.
 */
function preconditionsForStore(requests: readonly CommitRequest[]): readonly Precondition[] {
  const changed = new Set<string>();
  const preconditions: Precondition[] = [];
  for (const { preconditions: required = [], changes } of requests) {
    preconditions.push(...required.filter(({ kind, id }) => !changed.has(`${kind}/${id}`)));
    for (const change of changes) changed.add(`${change.kind}/${change.op === "put" ? change.record.id : change.id}`);
  }
  return preconditions;
}

/** Resolves each caller with the events of its own request. The store returns events in request order. */
function resolveCallers(prepared: readonly PreparedCommit[], revision: number, events: readonly DavitEvent[]): void {
  let start = 0;
  for (const entry of prepared) {
    const end = start + (entry.request.events?.length ?? 0);
    entry.resolve({ result: entry.request.result, revision, events: events.slice(start, end) });
    start = end;
  }
}

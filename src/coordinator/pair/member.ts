// Is the one object through which a coordinator process takes part in a pair (a primary and its standby). It says when
// the process may act as the coordinator, gives it a replicated Store, and adds, removes and switches the standby.
// Without a standby it passes every call on, and runs no timer. `davit up` and the simulator both use it.

import { DavitError, reasonOf } from "../../core/model/errors.ts";
import { ID_BYTES, idFromBytes, type NodeId } from "../../core/model/ids.ts";
import type { Node } from "../../core/model/records.ts";
import { SerialQueue } from "../../core/model/serial-queue.ts";
import { emptyState, type State } from "../../core/model/world.ts";
import type { PairAnswer, PairRequest } from "../../core/pair/messages.ts";
import { isPaired, MEMBER_FILE, type MemberIdentity, otherMember, type PairRow } from "../../core/pair/row.ts";
import { describeProblem, type PairCause, type PairProblem, type PairStatus } from "../../core/pair/status.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { AcceptedStream, MemberStore, PairNetwork } from "../../ports/pair.ts";
import type { Random } from "../../ports/random.ts";
import type { Store } from "../../ports/store.ts";
import { readIdentity } from "./offline.ts";
import { OwnData } from "./own-data.ts";
import { createReplicatedStore } from "./replicated-store.ts";
import { Roles } from "./roles.ts";
import { RunningTime, TICK_MS } from "./running-time.ts";
import type { Connection } from "./standby.ts";

/** Long enough to replace a dead witness first. */
const REMOVE_TIMEOUT_MS = 15_000;
/** If the disk or the standby hangs, the process ends without handing over. */
const HAND_OVER_TIMEOUT_MS = 5_000;

export type MemberInput = {
  readonly store: MemberStore;
  readonly network: PairNetwork;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Called at most once, if this process must stop acting at once, call `stop`, and start again. */
  readonly restart: (error: DavitError) => void;
};

export type StandbyChoice = { readonly primary: NodeId; readonly standby: NodeId; readonly witness?: NodeId };

export class Member {
  readonly #input: MemberInput;
  readonly #time: RunningTime;
  readonly #own: OwnData;
  readonly #acting = Promise.withResolvers<Store>();
  readonly #commands = new SerialQueue();
  /** Undefined without a standby. */
  #roles: Roles | undefined;
  #connectionCount = 0;
  /** Why this process has stopped acting. */
  #endError: DavitError | undefined;
  #stopped: Promise<boolean> | undefined;

  private constructor(input: MemberInput, head: OwnData["head"], records: Pick<OwnData, "state" | "chain">) {
    const { store, clock, random } = input;
    this.#input = input;
    this.#time = new RunningTime(clock);
    const onUnknownOutcome = (error: unknown): void => {
      if (this.#roles !== undefined) this.#restart(reasonOf(error));
    };
    this.#own = new OwnData({ store, time: this.#time, random, onUnknownOutcome }, head, records);
    store.onWrite((write) => {
      this.#own.head = write.head;
      this.#roles?.primary?.replicator.add(write);
    });
  }

  /** Rejects if the database belongs to a pair of which this machine is not a member. */
  static async start(input: MemberInput): Promise<Member> {
    const { store } = input;
    const head = await store.head();
    const identity = await readIdentity(store, head.row);
    const records = identity === undefined ? { state: emptyState(), chain: [] } : await store.loadForMember();
    const member = new Member(input, head, records);
    // Without a row, only an empty database waits for a copy.
    if (identity !== undefined && (head.row !== undefined || records.state.cluster.size === 0)) {
      member.#startRoles(identity, false);
      return member;
    }
    // An interrupted `davit standby add` or `rm` leaves the file behind.
    if (identity !== undefined) await member.#deleteIdentity();
    member.#acting.resolve(member.#createStore());
    return member;
  }

  /** Resolves when this process may start the coordinator. A standby may wait for ever. */
  untilPrimary(): Promise<Store> {
    return this.#acting.promise;
  }

  /** Whether this process may act as the coordinator at this moment. */
  get isActing(): boolean {
    const roles = this.#roles;
    return this.#endError === undefined && (roles === undefined || (roles.isActing && roles.primary?.mayAct === true));
  }

  get hasStandby(): boolean {
    return this.#roles !== undefined;
  }

  /** The records of MEMBER_RECORD_KINDS, at most a few seconds old. They are read only in a pair. */
  get state(): State {
    return this.#own.state;
  }

  /** The other member, while it is the primary and this one hears it. */
  get primaryNode(): Node | undefined {
    return this.#roles?.standby.hearsPrimary === true ? this.#otherNode() : undefined;
  }

  /** The other member, while this one is the primary and hears it. */
  get standbyNode(): Node | undefined {
    return this.#roles?.primary?.answer === undefined ? undefined : this.#otherNode();
  }

  /** See ConfirmPrimary. */
  confirmPrimary(): Promise<void> | undefined {
    if (this.#roles === undefined) return undefined;
    return this.#endError === undefined ? this.#roles.primary?.confirm() : Promise.reject(this.#endError);
  }

  /** Resolves when no takeover can undo what is in this member's database now. */
  async whenSaved(): Promise<void> {
    if (this.#roles === undefined) return;
    if (this.#endError !== undefined && isPaired(this.#own.head.row)) throw this.#endError;
    await this.#roles.primary?.replicator.whenCounted();
  }

  status(): PairStatus {
    const roles = this.#roles;
    if (roles === undefined) return { role: "single", isPaired: false, isProtected: false, unreachedByStandby: [] };
    const { row } = this.#own.head;
    const { primary, standby, context } = roles;
    const role = this.isActing ? "primary" : standby.hearsPrimary ? "standby" : "waiting";
    const cause = role === "waiting" ? roles.waitingCause() : primary?.protectionProblem();
    const witness = row?.votes.findLast((vote) => vote.witness !== row.primary)?.witness;
    return {
      role,
      self: context.identity.node,
      isPaired: isPaired(row),
      isProtected: role === "primary" && cause === undefined,
      unreachedByStandby: primary?.answer?.reach.unreached ?? [],
      ...(row === undefined ? {} : { row }),
      ...(witness === undefined ? {} : { witness }),
      ...(cause === undefined ? {} : { problem: this.#describe(cause) }),
    };
  }

  /** Serves one connection from the other member. */
  accept(stream: AcceptedStream): void {
    const connection: Connection = { number: ++this.#connectionCount, received: "" };
    let lastSeq = 0;
    stream.onFrame((request) => {
      if (request.seq <= lastSeq) return;
      const seq = (lastSeq = request.seq);
      this.#answer(request, connection).then(
        (answer) => stream.send({ ...answer, seq }),
        (error: unknown) => stream.send({ type: "failed", message: reasonOf(error), seq }),
      );
    });
  }

  /**
   * Names a standby, and returns the content of its MEMBER_FILE. The members pair as soon as it runs. For the present
   * standby, this changes only the preferred witness.
   */
  add(choice: StandbyChoice): Promise<string> {
    return this.#commands.run(async () => {
      const own = this.#own;
      await own.refresh();
      const row = await own.exclusively(async () => {
        this.#checkActing();
        const next = this.#rowWith(choice);
        const identity: MemberIdentity = { pair: next.id, node: next.primary };
        await own.store.writeFile(MEMBER_FILE, JSON.stringify(identity));
        await own.write(own.store.putRow(next));
        if (this.#roles === undefined && this.#endError === undefined) this.#startRoles(identity, true);
        return next;
      });
      return JSON.stringify({ pair: row.id, node: row.standby } satisfies MemberIdentity);
    });
  }

  /** Continues without a standby. Takes the votes first, so that the former standby can never take over. */
  remove(): Promise<void> {
    return this.#commands.run(async () => {
      const { clock } = this.#input;
      const [own, roles, primary] = [this.#own, this.#roles, this.#roles?.primary];
      this.#checkActing();
      if (roles === undefined || primary === undefined) return;
      const deadlineMs = clock.bootMs() + REMOVE_TIMEOUT_MS;
      primary.isLeaving = true;
      try {
        while (!(await own.replaceRow(own.head.row, undefined, () => this.isActing && !isPaired(own.head.row)))) {
          this.#checkActing();
          if (clock.bootMs() > deadlineMs) throw removalError(primary.voteFailure);
          await clock.sleep(TICK_MS);
        }
      } finally {
        primary.isLeaving = false;
      }
      this.#roles = undefined;
      roles.stop(new DavitError("unavailable", "the standby was removed"));
      primary.disconnect();
      await this.#deleteIdentity();
    });
  }

  /** Throws unless the standby can take over now. */
  checkSwitch(): void {
    this.#checkActing();
    const primary = this.#roles?.primary;
    if (primary === undefined)
      throw new DavitError("not_found", "cannot switch: there is no standby", { hint: "davit standby add NODE" });
    const cause = primary.switchProblem();
    if (cause === undefined) return;
    const { message, command = "davit standby ls" } = this.#describe(cause);
    throw new DavitError("not_yet", `cannot switch: ${message}`, { hint: command });
  }

  /** Ends this process, so that the standby takes over. */
  switchRoles(): void {
    this.checkSwitch();
    this.#restart("the members exchange their roles");
  }

  /**
   * Ends this member's work, and hands over to the standby if there is one. The coordinator must have stopped acting.
   * Resolves with whether the standby has taken over.
   */
  stop(): Promise<boolean> {
    this.#end("it is stopping");
    return (this.#stopped ??= this.#handOver());
  }

  /** With the file, a coordinator whose database is missing would wait for a copy, instead of refusing to start. */
  async #deleteIdentity(): Promise<void> {
    const { store, log } = this.#input;
    await store
      .deleteFile(MEMBER_FILE)
      .catch((error: unknown) => log.warn(`cannot delete ${MEMBER_FILE}`, { reason: reasonOf(error) }));
  }

  async #handOver(): Promise<boolean> {
    const primary = this.#roles?.primary;
    if (primary === undefined) return false;
    const canHandOver = isPaired(this.#own.head.row) && primary.hasLease;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = this.#input.clock.after(HAND_OVER_TIMEOUT_MS, () => resolve(false));
    const hasHandedOver = canHandOver && (await Promise.race([primary.handOver(), promise]));
    timer.cancel();
    primary.disconnect();
    return hasHandedOver;
  }

  #startRoles(identity: MemberIdentity, isActing: boolean): void {
    const { network, clock, log } = this.#input;
    const context = { identity, own: this.#own, network, clock, time: this.#time, log: log.with({ part: "pair" }) };
    this.#roles = new Roles(
      context,
      {
        onActing: () => void this.#beginActing(),
        restart: (reason) => this.#restart(reason),
        restartAfter: (reason, work) => this.#restartAfter(reason, work),
      },
      isActing,
    );
    this.#roles.start();
  }

  async #beginActing(): Promise<void> {
    try {
      await this.#own.write(this.#own.store.migrate());
      if (this.#endError === undefined) this.#acting.resolve(this.#createStore());
    } catch (error) {
      this.#restart(reasonOf(error));
    }
  }

  #createStore(): Store {
    return createReplicatedStore({
      own: this.#own,
      checkActing: () => (this.#roles === undefined ? undefined : this.#checkNotEnded()),
      whenSaved: () => this.whenSaved(),
      expectImages: (images) => this.#roles?.primary?.replicator.expectImages(images),
      takeoverChanges: (state) => this.#roles?.standby.clockChanges(state) ?? [],
    });
  }

  async #answer(request: PairRequest, connection: Connection): Promise<PairAnswer> {
    const roles = this.#roles;
    if (roles?.context.identity.pair !== request.pair || roles.context.identity.node !== request.to)
      return { type: "stranger" };
    return await roles.standby.answer(request, connection);
  }

  #rowWith({ primary, standby, witness }: StandbyChoice): PairRow {
    const own = this.#own;
    const { row } = own.head;
    const names = [primary, standby, witness ?? []].flat().map((id) => own.nodeOf(id).name);
    if (new Set(names).size < names.length)
      throw new DavitError(
        "invalid_input",
        "cannot add the standby: the primary, the standby and the witness must be different nodes",
      );
    if (row !== undefined && row.standby !== standby)
      throw new DavitError("conflict", `cannot add the standby: ${own.nameOf(row.standby)} is the standby already`, {
        hint: `remove it first: davit standby rm ${own.nameOf(row.standby)}`,
      });
    const first = { id: idFromBytes(this.#input.random.bytes(ID_BYTES)), term: 1, primary, standby, votes: [] };
    return { ...(row ?? first), ...(witness === undefined ? {} : { preferredWitness: witness }) };
  }

  #otherNode(): Node | undefined {
    const [{ row }, self] = [this.#own.head, this.#roles?.context.identity.node];
    return row === undefined || self === undefined ? undefined : this.state.node.get(otherMember(row, self));
  }

  #describe(cause: PairCause): PairProblem {
    const witness = this.#own.head.row?.votes[0]?.witness;
    const other = this.#otherNode()?.name ?? "the other member";
    return describeProblem(cause, { other, witness: witness === undefined ? "" : this.#own.nameOf(witness) });
  }

  #checkNotEnded(): void {
    if (this.#endError !== undefined) throw this.#endError;
  }

  #checkActing(): void {
    this.#checkNotEnded();
    if (!this.isActing) throw new DavitError("unavailable", "this member is not the primary");
  }

  /** Stops all work of the pair. Returns the error for waiting calls, or undefined if the work had ended already. */
  #end(reason: string): DavitError | undefined {
    if (this.#endError !== undefined) return undefined;
    this.#endError = new DavitError("unavailable", `this coordinator stops acting, because ${reason}`, {
      hint: "a change that was not answered may or may not have been saved. davit standby ls shows the primary",
    });
    this.#roles?.stop(this.#endError);
    return this.#endError;
  }

  #restart(reason: string): void {
    const error = this.#end(reason);
    if (error !== undefined) this.#input.restart(error);
  }

  async #restartAfter(reason: string, work: () => Promise<unknown>): Promise<void> {
    const error = this.#end(reason);
    if (error !== undefined) await work().finally(() => this.#input.restart(error));
  }
}

function removalError(failure: PairCause | undefined): DavitError {
  const detail = failure?.detail === undefined ? "" : `: ${failure.detail}`;
  return new DavitError("unavailable", `cannot remove the standby: the primary cannot get the vote${detail}`, {
    hint: "start the witness or the standby, then try again",
  });
}

// Manages a coordinator process's membership in a pair (a primary and its standby). `PairMember` decides when the
// process may act as the coordinator, gives the process a replicated Store, and adds, removes and switches the standby.
// Without a standby, the class only wraps the local store and runs no timer. `davit up` and the simulator both use the
// class. The witness is an agent whose vote breaks ties between the two members. The pair record names the primary. It
// is stored in the database, and read here as `head.row`.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import { ID_BYTES, idFromBytes, type NodeId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { Node } from "#core/model/records.ts";
import { emptyState, type State } from "#core/model/world.ts";
import type { PairReplyBody, PairRequest } from "#core/pair/messages.ts";
import { isPaired, MEMBER_FILE, type MemberIdentity, otherMember, type PairRecord } from "#core/pair/pair-record.ts";
import { describeProblem, type PairProblemCause, type PairProblem, type PairStatus } from "#core/pair/status.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { AcceptedStream, PairMemberStore, PairNetwork } from "#ports/pair.ts";
import type { Random } from "#ports/random.ts";
import type { Store } from "#ports/store.ts";
import { LocalData } from "./local-data.ts";
import { readMemberIdentity } from "./offline.ts";
import { createReplicatedStore } from "./replicated-store.ts";
import { RoleManager } from "./roles.ts";
import { RunningTime, TICK_MS } from "./running-time.ts";
import type { Connection } from "./standby.ts";

/** How long the removal of the standby may take. The time is long enough to replace a dead witness first. */
const REMOVE_STANDBY_TIMEOUT_MS = 15_000;
/**
 * How long a stopping primary tries to hand over to the standby. The limit is needed because the disk or the standby
 * may hang.
 */
const HAND_OVER_TIMEOUT_MS = 5_000;

export type MemberInput = {
  readonly store: PairMemberStore;
  readonly network: PairNetwork;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Called at most once. The process must then stop acting as the coordinator at once, call `stop`, and restart. */
  readonly restart: (error: DavitError) => void;
};

export type StandbyChoice = { readonly primary: NodeId; readonly standby: NodeId; readonly witness?: NodeId };

/** Ends the process at the user's request. This error does not mean that the service has failed. */
export class PlannedRestart extends DavitError {}

export class PairMember {
  readonly #input: MemberInput;
  readonly #time: RunningTime;
  readonly #localData: LocalData;
  readonly #storeWhenPrimary = Promise.withResolvers<Store>();
  readonly #replacedCoordinator = Promise.withResolvers<string>();
  readonly #commandQueue = new SerialQueue();
  /** Undefined without a standby. */
  #roles: RoleManager | undefined;
  #connectionCount = 0;
  /** Why this process has stopped acting. */
  #stopReason: DavitError | undefined;
  #handOverResult: Promise<boolean> | undefined;

  private constructor(input: MemberInput, head: LocalData["head"], records: Pick<LocalData, "state" | "epochHistory">) {
    const { store, clock, random } = input;
    this.#input = input;
    this.#time = new RunningTime(clock);
    const onUnknownWriteOutcome = (error: unknown): void => {
      if (this.#roles !== undefined) this.#restart(reasonOf(error));
    };
    this.#localData = new LocalData({ store, time: this.#time, random, onUnknownWriteOutcome }, head, records);
    store.onWrite((write) => {
      this.#localData.head = write.head;
      this.#roles?.primary?.replicator.add(write);
    });
  }

  /** Rejects if the database belongs to a pair of which this machine is not a member. */
  static async start(input: MemberInput): Promise<PairMember> {
    const { store } = input;
    const head = await store.head();
    const identity = await readMemberIdentity(store, head.row);
    const records = identity === undefined ? { state: emptyState(), epochHistory: [] } : await store.loadForMember();
    const member = new PairMember(input, head, records);
    // A member has a pair record. The exception is a new standby, whose database is empty until its first copy arrives.
    if (identity !== undefined && (head.row !== undefined || records.state.cluster.size === 0)) {
      member.#startRoles(identity, false);
      return member;
    }
    // An interrupted `davit standby add` or `rm` leaves MEMBER_FILE behind.
    if (identity !== undefined) await member.#deleteIdentity();
    member.#storeWhenPrimary.resolve(member.#createStore());
    return member;
  }

  /** Resolves when this process may start the coordinator. A standby may wait for ever. */
  untilPrimary(): Promise<Store> {
    return this.#storeWhenPrimary.promise;
  }

  /**
   * Resolves with the other member's name if `davit takeover` replaced that member while it was the primary without a
   * standby. The changes that the other member accepted in that time are lost.
   */
  whenTakeoverLostChanges(): Promise<string> {
    return this.#replacedCoordinator.promise;
  }

  /** Whether this process may act as the coordinator at this moment. */
  get isActing(): boolean {
    const roles = this.#roles;
    return (
      this.#stopReason === undefined &&
      (roles === undefined || (roles.isActingPrimary && roles.primary?.mayRunCoordinator === true))
    );
  }

  get hasStandby(): boolean {
    return this.#roles !== undefined;
  }

  /** The records of MEMBER_RECORD_KINDS, at most a few seconds old. They are read only in a pair. */
  get state(): State {
    return this.#localData.state;
  }

  /** Without this, `state` can be a few seconds old. */
  refreshState(): Promise<void> {
    return this.#localData.refresh();
  }

  /** The other member, while it is the primary and its heartbeats arrive. */
  get primaryNode(): Node | undefined {
    return this.#roles?.standby.isPrimaryAlive === true ? this.#otherNode() : undefined;
  }

  /** The other member, while it is the standby and answers heartbeats. */
  get standbyNode(): Node | undefined {
    return this.#roles?.primary?.lastHeartbeatReply === undefined ? undefined : this.#otherNode();
  }

  /** Asks the standby to confirm that this member is still the primary. Undefined if no standby could take over. */
  confirmPrimary(): Promise<void> | undefined {
    if (this.#roles === undefined) return undefined;
    return this.#stopReason === undefined
      ? this.#roles.primary?.confirmStillPrimary()
      : Promise.reject(this.#stopReason);
  }

  /** When this process, as the standby, last heard a primary. */
  get primaryHeardAtBootMs(): number | undefined {
    return this.#roles?.standby.primaryClocks.heardAtBootMs;
  }

  /** Resolves when no takeover can undo what is in this member's database now. */
  async whenCommitted(): Promise<void> {
    if (this.#roles === undefined) return;
    if (this.#stopReason !== undefined && isPaired(this.#localData.head.row)) throw this.#stopReason;
    await this.#roles.primary?.replicator.whenCommitted();
  }

  status(): PairStatus {
    const roles = this.#roles;
    if (roles === undefined) return { role: "single", isPaired: false, isProtected: false, unreachedByStandby: [] };
    const { row: pairRecord } = this.#localData.head;
    const { primary, standby, context } = roles;
    const role = this.isActing ? "primary" : standby.isPrimaryAlive ? "standby" : "waiting";
    const cause = role === "waiting" ? roles.waitingCause() : primary?.failoverProblem();
    const witness = pairRecord?.votes.findLast((vote) => vote.witness !== pairRecord.primary)?.witness;
    return {
      role,
      self: context.identity.node,
      isPaired: isPaired(pairRecord),
      isProtected: role === "primary" && cause === undefined,
      unreachedByStandby: primary?.lastHeartbeatReply?.reach.unreached ?? [],
      ...optionalField("pairRecord", pairRecord),
      ...optionalField("witness", witness),
      ...(cause === undefined ? {} : { problem: this.#describe(cause) }),
    };
  }

  /** Serves one connection from the other member. */
  accept(stream: AcceptedStream): void {
    const connection: Connection = { number: ++this.#connectionCount, partialData: "" };
    let lastSeq = 0;
    stream.onFrame((request) => {
      if (request.seq <= lastSeq) return;
      const seq = (lastSeq = request.seq);
      this.#reply(request, connection).then(
        (reply) => stream.send({ ...reply, seq }),
        (error: unknown) => stream.send({ type: "failed", message: reasonOf(error), seq }),
      );
    });
  }

  /**
   * Registers a standby, and returns the content of its MEMBER_FILE. The members form a pair as soon as the standby
   * runs. If the node is already the standby, only the preferred witness changes.
   */
  addStandby(choice: StandbyChoice): Promise<string> {
    return this.#commandQueue.run(async () => {
      const localData = this.#localData;
      await localData.refresh();
      const pairRecord = await localData.withLock(async () => {
        this.#checkActing();
        const next = this.#recordWithStandby(choice);
        const identity: MemberIdentity = { pair: next.id, node: next.primary };
        await localData.store.writeFile(MEMBER_FILE, JSON.stringify(identity));
        await localData.trackWrite(localData.store.putPairRecord(next));
        if (this.#roles === undefined && this.#stopReason === undefined) this.#startRoles(identity, true);
        return next;
      });
      return JSON.stringify({ pair: pairRecord.id, node: pairRecord.standby } satisfies MemberIdentity);
    });
  }

  /** Continues without a standby. Claims the witness votes first, so that the former standby can never take over. */
  removeStandby(): Promise<void> {
    return this.#commandQueue.run(async () => {
      const { clock } = this.#input;
      const [localData, roles, primary] = [this.#localData, this.#roles, this.#roles?.primary];
      this.#checkActing();
      if (roles === undefined || primary === undefined) return;
      const deadlineMs = clock.bootMs() + REMOVE_STANDBY_TIMEOUT_MS;
      primary.isRemovingStandby = true;
      try {
        while (
          !(await localData.replacePairRecord(
            localData.head.row,
            undefined,
            () => this.isActing && !isPaired(localData.head.row),
          ))
        ) {
          this.#checkActing();
          if (clock.bootMs() > deadlineMs) throw removalError(primary.voteFailure);
          await clock.sleep(TICK_MS);
        }
      } finally {
        primary.isRemovingStandby = false;
      }
      this.#roles = undefined;
      roles.stop(new DavitError("unavailable", "the standby was removed"));
      primary.disconnect();
      await this.#deleteIdentity();
    });
  }

  /** Throws unless the standby can take over now. */
  checkSwitchover(): void {
    this.#checkActing();
    const primary = this.#roles?.primary;
    if (primary === undefined)
      throw new DavitError("not_found", "cannot switch: there is no standby", { hint: "`davit standby add NODE`" });
    const cause = primary.switchoverProblem();
    if (cause === undefined) return;
    const { message, command = "davit standby ls" } = this.#describe(cause);
    throw new DavitError("not_yet", `cannot switch: ${message}`, { hint: `\`${command}\`` });
  }

  /** Ends this process, so that the standby takes over. */
  switchRoles(): void {
    this.checkSwitchover();
    const error = this.#stopActing("the members exchange their roles", PlannedRestart);
    if (error !== undefined) this.#input.restart(error);
  }

  /**
   * Ends this member's work, and hands over to the standby if there is one. The coordinator must have stopped acting.
   * Resolves with whether the standby has taken over.
   */
  stop(): Promise<boolean> {
    this.#stopActing("it is stopping");
    return (this.#handOverResult ??= this.#handOver());
  }

  /**
   * Deletes MEMBER_FILE, which marks this machine as a member. If the file stayed and the database were lost later, the
   * coordinator would act as a new standby and wait for a database, instead of refusing to start.
   */
  async #deleteIdentity(): Promise<void> {
    const { store, log } = this.#input;
    await store
      .deleteFile(MEMBER_FILE)
      .catch((error: unknown) => log.warn(`cannot delete ${MEMBER_FILE}`, { reason: reasonOf(error) }));
  }

  async #handOver(): Promise<boolean> {
    const primary = this.#roles?.primary;
    if (primary === undefined) return false;
    const canHandOver = isPaired(this.#localData.head.row) && primary.hasLease;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = this.#input.clock.after(HAND_OVER_TIMEOUT_MS, () => resolve(false));
    const hasHandedOver = canHandOver && (await Promise.race([primary.handOver(), promise]));
    timer.cancel();
    primary.disconnect();
    return hasHandedOver;
  }

  #startRoles(identity: MemberIdentity, isActing: boolean): void {
    const { network, clock, log } = this.#input;
    const context = {
      identity,
      localData: this.#localData,
      network,
      clock,
      runningTime: this.#time,
      log: log.with({ part: "pair" }),
    };
    this.#roles = new RoleManager(
      context,
      {
        onBecomeActingPrimary: () => void this.#beginActing(),
        onTakeoverLostChanges: (node) => this.#replacedCoordinator.resolve(this.#localData.nameOf(node)),
        restart: (reason) => this.#restart(reason),
        restartAfter: (reason, work) => this.#restartAfter(reason, work),
      },
      isActing,
    );
    this.#roles.start();
  }

  async #beginActing(): Promise<void> {
    try {
      await this.#localData.trackWrite(this.#localData.store.migrate());
      if (this.#stopReason === undefined) this.#storeWhenPrimary.resolve(this.#createStore());
    } catch (error) {
      this.#restart(reasonOf(error));
    }
  }

  #createStore(): Store {
    return createReplicatedStore({
      localData: this.#localData,
      checkIsPrimary: () => (this.#roles === undefined ? undefined : this.#checkNotStopped()),
      whenCommitted: () => this.whenCommitted(),
      expectImages: (images) => this.#roles?.primary?.replicator.expectImages(images),
      takeoverChanges: async (state) => (await this.#roles?.standby.primaryClocks.takeoverChanges(state)) ?? [],
    });
  }

  /** Answers a request of the other member. The reply "stranger" means that the request is not for this member. */
  async #reply(request: PairRequest, connection: Connection): Promise<PairReplyBody> {
    const roles = this.#roles;
    if (roles?.context.identity.pair !== request.pair || roles.context.identity.node !== request.to)
      return { type: "stranger" };
    return await roles.standby.reply(request, connection);
  }

  #recordWithStandby({ primary, standby, witness }: StandbyChoice): PairRecord {
    const localData = this.#localData;
    const { row: pairRecord } = localData.head;
    const names = [primary, standby, witness ?? []].flat().map((id) => localData.nodeOf(id).name);
    if (new Set(names).size < names.length)
      throw new DavitError(
        "invalid_input",
        "cannot add the standby: the primary, the standby and the witness must be different nodes",
      );
    if (pairRecord !== undefined && pairRecord.standby !== standby)
      throw new DavitError(
        "conflict",
        `cannot add the standby: ${localData.nameOf(pairRecord.standby)} is the standby already`,
        {
          hint: `remove it first: \`davit standby rm ${localData.nameOf(pairRecord.standby)}\``,
        },
      );
    const initialRecord = { id: idFromBytes(this.#input.random.bytes(ID_BYTES)), term: 1, primary, standby, votes: [] };
    return { ...(pairRecord ?? initialRecord), ...optionalField("preferredWitness", witness) };
  }

  #otherNode(): Node | undefined {
    const [{ row: pairRecord }, self] = [this.#localData.head, this.#roles?.context.identity.node];
    return pairRecord === undefined || self === undefined
      ? undefined
      : this.state.node.get(otherMember(pairRecord, self));
  }

  #describe(cause: PairProblemCause): PairProblem {
    const witness = this.#localData.head.row?.votes[0]?.witness;
    const other = this.#otherNode()?.name ?? "the other member";
    return describeProblem(cause, { other, witness: witness === undefined ? "" : this.#localData.nameOf(witness) });
  }

  #checkNotStopped(): void {
    if (this.#stopReason !== undefined) throw this.#stopReason;
  }

  #checkActing(): void {
    this.#checkNotStopped();
    if (!this.isActing) throw new DavitError("unavailable", "this member is not the primary");
  }

  /** Stops all work of the pair. Returns the error for waiting calls, or undefined if the work had ended already. */
  #stopActing(reason: string, ErrorClass: typeof DavitError = DavitError): DavitError | undefined {
    if (this.#stopReason !== undefined) return undefined;
    this.#stopReason = new ErrorClass("unavailable", `this coordinator stops acting, because ${reason}`, {
      hint: "a change that was not answered may or may not have been saved. `davit standby ls` shows the primary",
    });
    this.#roles?.stop(this.#stopReason);
    return this.#stopReason;
  }

  #restart(reason: string): void {
    const error = this.#stopActing(reason);
    if (error !== undefined) this.#input.restart(error);
  }

  async #restartAfter(reason: string, work: () => Promise<unknown>): Promise<void> {
    const error = this.#stopActing(reason);
    if (error !== undefined) await work().finally(() => this.#input.restart(error));
  }
}

function removalError(failure: PairProblemCause | undefined): DavitError {
  const detail = failure?.detail === undefined ? "" : `: ${failure.detail}`;
  return new DavitError("unavailable", `cannot remove the standby: the primary cannot get the vote${detail}`, {
    hint: "start the witness or the standby, then try again",
  });
}

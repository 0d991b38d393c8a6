// Decides which role a member of a pair has. The row names the primary, which may act as the coordinator while it has
// the standby's lease or is alone. A process that has acted never becomes the standby: it ends and starts again.

import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { EpochChain } from "../../core/model/lease.ts";
import { type Head, isPaired, yieldReason, type YieldReason } from "../../core/pair/row.ts";
import type { PairCause } from "../../core/pair/status.ts";
import type { Timer } from "../../ports/clock.ts";
import type { PairContext } from "./context.ts";
import { Primary } from "./primary.ts";
import { TICK_MS } from "./running-time.ts";
import { Standby } from "./standby.ts";
import { Witnesses } from "./witnesses.ts";

export type RoleEvents = {
  /** Called once, when this member may start the coordinator. */
  readonly onActing: () => void;
  /** The process must end and start again. The listener calls `stop`. */
  readonly restart: (reason: string) => void;
  /** The process must end after `work`, and the coordinator must write nothing from now on. */
  readonly restartAfter: (reason: string, work: () => Promise<unknown>) => Promise<void>;
};

export class Roles {
  readonly context: PairContext;
  readonly standby: Standby;
  /** Set while the row names this member, unless it has yielded. */
  primary: Primary | undefined;
  isActing: boolean;
  readonly #events: RoleEvents;
  readonly #witnesses: Witnesses;
  #yielded: YieldReason | undefined;
  #hasTakenOver = false;
  #timer: Timer | undefined;
  #isStopped = false;

  /** `isActing`: the coordinator is running already, and gets its first standby. */
  constructor(context: PairContext, events: RoleEvents, isActing: boolean) {
    this.context = context;
    this.#events = events;
    this.isActing = isActing;
    this.#witnesses = new Witnesses(context);
    this.standby = new Standby(context, this.#witnesses, {
      onPrimarySeen: (head) => this.#meetPrimary(head),
      onTookOver: () => {
        this.#hasTakenOver = true;
        this.#startPrimary();
        this.#reconsider();
      },
    });
  }

  start(): void {
    this.context.own.tick();
    this.#startPrimary();
    this.#tick();
  }

  /** Returns why this member knows no acting primary. */
  waitingCause(): PairCause {
    const { own, identity } = this.context;
    if (own.head.row?.primary !== identity.node) return this.standby.waitingCause();
    if (this.#yielded !== undefined) return { kind: this.#yielded };
    if (own.disk !== "ok" && own.disk !== "untested") return { kind: "own_disk", detail: own.diskError };
    return this.primary?.voteFailure ?? { kind: "starting" };
  }

  stop(error: Error): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.standby.stop();
    this.primary?.stop(error);
    this.#witnesses.stop();
  }

  #tick(): void {
    const { own, time, clock } = this.context;
    time.tick();
    this.#reconsider();
    if (this.#isStopped) return;
    own.tick();
    this.primary?.tick();
    this.standby.tick();
    const needsWitness = this.primary?.needsWitness ?? (this.standby.hearsPrimary && this.standby.needsWitness);
    if (own.head.row !== undefined) this.#witnesses.tick(own.head.row, needsWitness);
    this.#timer = clock.after(TICK_MS, () => this.#tick());
  }

  #startPrimary(): void {
    const { own, identity } = this.context;
    const { row } = own.head;
    if (row?.primary !== identity.node || this.#isStopped) return;
    this.#yielded = undefined;
    this.primary = new Primary(this.context, row.standby, this.#witnesses, {
      onChange: () => this.#reconsider(),
      onYield: (reason) => this.#yield(reason),
      onEpochs: (epochs) => this.#adoptEpochs(epochs),
    });
  }

  /** Starts or ends the coordinator if the lease, the votes or the disk call for it. */
  #reconsider(): void {
    const { primary } = this;
    const { own } = this.context;
    if (primary === undefined || this.#isStopped) return;
    if (own.disk === "full" && primary.switchProblem() === undefined && primary.answer?.disk === "ok")
      return this.#events.restart("its disk is full, so the standby takes over");
    if (this.isActing) {
      if (!primary.mayAct) this.#events.restart("its standby does not confirm it, and it cannot get the vote");
      return;
    }
    const mayStart = isPaired(own.head.row)
      ? primary.hasLease && own.disk === "ok"
      : primary.hasAsked || this.#hasTakenOver;
    if (!mayStart) return;
    this.isActing = true;
    this.#events.onActing();
  }

  /** Returns whether this process may go on and follow the other member. */
  #meetPrimary(head: Head): boolean {
    const reason = this.primary === undefined ? undefined : yieldReason(this.context.own.head, head);
    if (reason !== undefined) this.#yield(reason);
    return !this.#isStopped;
  }

  #yield(reason: YieldReason): void {
    const { primary } = this;
    const cause = {
      replaced: "the other member has taken over",
      tie: "both members were told to take over",
      behind: "its standby has newer data",
    }[reason];
    if (this.isActing) return this.#events.restart(cause);
    this.context.log.warn(`this member does not become the coordinator, because ${cause}`);
    [this.primary, this.#yielded] = [undefined, reason];
    primary?.stop(new DavitError("unavailable", cause));
    const handedOver = reason === "behind" ? primary?.handOver() : undefined;
    void Promise.resolve(handedOver).then(() => primary?.disconnect());
  }

  /** Nodes that have followed the overruled member accept only a coordinator that starts with its epochs. */
  async #adoptEpochs(epochs: EpochChain): Promise<void> {
    const { own, log } = this.context;
    const known = new Set(own.chain.map(({ nonce }) => nonce));
    if (epochs.every(({ nonce }) => known.has(nonce))) return;
    const adopt = (): Promise<unknown> => own.write(own.store.adoptEpochs(epochs));
    if (this.isActing) return await this.#events.restartAfter("it has learnt the epochs of the other member", adopt);
    try {
      await adopt();
      await own.refresh();
    } catch (error) {
      log.error("cannot save the epochs of the other member", { reason: reasonOf(error) });
      throw error;
    }
  }
}

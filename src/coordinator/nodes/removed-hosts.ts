// Uninstalls davit from hosts that were unreachable when their node was removed. Otherwise their old containers would
// run again after the next boot. Retries with backoff for CLEANUP_MS, then gives up with an event. Also deletes the
// records of removed nodes once nothing refers to them.

import { isNeeded } from "../../core/commands/node-data.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { NodeId } from "../../core/model/ids.ts";
import type { RemovedNode } from "../../core/model/left-on-hosts.ts";
import type { EventDraft } from "../../core/model/records.ts";
import type { FinalRefusal } from "../../ssh/refusals.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/**
 * The result of a cleanup attempt. `cleaned` means that nothing of the node is left on the host. A refusal is final
 * only if it persists, because a booting host may refuse all logins for a while.
 */
export type Cleaning = { readonly kind: "cleaned" | FinalRefusal; readonly message: string };

/** A host that was just removed may boot at any moment. One that has been off for hours is retried less often. */
const FIRST_WAIT_MS = 5_000;
const LONGEST_WAIT_MS = 300_000;
/** The retry delay as a fraction of the time since the removal. */
const SHARE_OF_AGE = 0.1;
/**
 * A refusal must persist this long to be final. A booting host refuses all logins at first, and a rescue system has a
 * different host key.
 */
const REFUSED_FOR_MS = 600_000;

export type RemovedHostsInput = {
  /** Resolves with undefined if `mayProceed` returned false. Rejects on errors that a retry may fix. */
  readonly clean: (removed: RemovedNode, mayGoOn: () => boolean) => Promise<Cleaning | undefined>;
};

export class RemovedHosts extends Controller {
  readonly #input: RemovedHostsInput;
  /** The reason why the last attempt failed, keyed by node ID. */
  readonly #messages = new Map<NodeId, string>();
  readonly #refusedSinceMs = new Map<NodeId, number>();
  /** The boot time of the next attempt, keyed by node ID. */
  readonly #dueAtMs = new Map<NodeId, number>();
  readonly #trying = new Map<NodeId, Promise<unknown>>();
  /** Nodes whose host is being uninstalled right now. This must not be interrupted. */
  readonly #removing = new Set<NodeId>();
  #joins = 0;

  constructor(context: ControllerContext, input: RemovedHostsInput) {
    super(context, {
      name: "removed-hosts",
      wakeOn: ({ kind }) => ["removedNode", "volumePin", "volumeDeletion"].includes(kind),
    });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, clock } = this.context;
    const dueTimesMs: number[] = [];
    for (const removed of queue.state.removedNode.values()) {
      const { id } = removed;
      if (!isNeeded(queue.state, removed)) this.jobs.run(`forget ${id}`, () => this.#forget(id));
      else if (isPending(removed) && !this.jobs.isRunning(id)) {
        const dueAtMs = this.#dueAtMs.get(id) ?? clock.bootMs() + waitMsFor(removed, clock.nowMs());
        this.#dueAtMs.set(id, dueAtMs);
        if (dueAtMs > clock.bootMs()) dueTimesMs.push(dueAtMs);
        else this.jobs.run(id, () => this.#startTry(id));
      }
    }
    for (const id of [...this.#dueAtMs.keys(), ...this.#messages.keys()]) {
      if (queue.state.removedNode.has(id)) continue;
      this.#dueAtMs.delete(id);
      this.#messages.delete(id);
    }
    return dueTimesMs.length === 0 ? undefined : Math.min(...dueTimesMs) - clock.bootMs();
  }

  /** Returns the reason why a host is not cleaned yet. Empty before the first attempt. */
  messageOf(id: NodeId): string {
    return this.#messages.get(id) ?? "";
  }

  /**
   * Pauses the cleanup during a join. Resolves once no uninstall is running, with a function to call when the join has
   * finished.
   */
  async pause(): Promise<() => void> {
    this.#joins += 1;
    await Promise.all([...this.#removing].flatMap((id) => this.#trying.get(id) ?? []));
    return () => void (this.#joins -= 1);
  }

  async #startTry(id: NodeId): Promise<undefined> {
    const trying = this.#try(id).finally(() => {
      this.#dueAtMs.delete(id);
      this.#trying.delete(id);
      this.#removing.delete(id);
    });
    // `pause` waits for the attempt to settle, whether it succeeds or fails.
    this.#trying.set(id, Promise.allSettled([trying]));
    await trying;
  }

  async #try(id: NodeId): Promise<void> {
    const { queue, clock, log } = this.context;
    const { clean } = this.#input;
    const removed = queue.state.removedNode.get(id);
    if (removed === undefined || !isPending(removed) || this.isStopped || this.#joins > 0) return;
    let cleaning: Cleaning | undefined;
    try {
      cleaning = await clean(removed, () => this.#mayRemove(id));
    } catch (error) {
      this.#refusedSinceMs.delete(id);
      this.#messages.set(id, reasonOf(error));
      log.debug("cannot clean the host of a removed node yet", { node: removed.name, reason: reasonOf(error) });
      if (clock.nowMs() >= (removed.cleanup?.untilMs ?? 0)) await this.#note(id, false, reasonOf(error));
    }
    if (cleaning === undefined) return;
    if (cleaning.kind === "cleaned") return await this.#note(id, true, cleaning.message);
    const sinceMs = this.#refusedSinceMs.get(id) ?? clock.bootMs();
    this.#refusedSinceMs.set(id, sinceMs);
    this.#messages.set(id, cleaning.message);
    if (clock.bootMs() - sinceMs < REFUSED_FOR_MS) return;
    // The cluster's key no longer works: either an earlier cleanup succeeded but its response was lost, or the owner
    // cleaned the host.
    if (cleaning.kind === "no-access") await this.#note(id, true, "the host no longer belongs to this cluster");
    else await this.#note(id, false, cleaning.message);
  }

  #mayRemove(id: NodeId): boolean {
    const removed = this.context.queue.state.removedNode.get(id);
    const may = this.#joins === 0 && !this.isStopped && removed !== undefined && isPending(removed);
    if (may) this.#removing.add(id);
    return may;
  }

  async #note(id: NodeId, isClean: boolean, message: string): Promise<void> {
    const { queue, log } = this.context;
    await queue.commit((state) => {
      const removed = state.removedNode.get(id);
      if (removed?.cleanup === undefined) return { changes: [], result: undefined };
      const { cleanup, ...rest } = removed;
      const record = isClean ? rest : { ...rest, cleanup: { ...cleanup, givenUp: message } };
      return {
        changes: [{ op: "put", kind: "removedNode", record }],
        events: [eventOf(removed, isClean, message)],
        result: undefined,
      };
    });
    log.info(isClean ? "cleaned the host of a removed node" : "cannot clean the host of a removed node", {
      id,
      message,
    });
  }

  async #forget(id: NodeId): Promise<undefined> {
    await this.context.queue.commit((state) => {
      const removed = state.removedNode.get(id);
      const isOver = removed !== undefined && !isNeeded(state, removed);
      return { changes: isOver ? [{ op: "delete", kind: "removedNode", id }] : [], result: undefined };
    });
  }
}

function waitMsFor({ removedAtMs }: RemovedNode, nowMs: number): number {
  return Math.min(LONGEST_WAIT_MS, Math.max(FIRST_WAIT_MS, (nowMs - removedAtMs) * SHARE_OF_AGE));
}

function isPending({ cleanup }: RemovedNode): boolean {
  return cleanup !== undefined && cleanup.givenUp === undefined;
}

function eventOf({ id, name }: RemovedNode, isClean: boolean, message: string): EventDraft {
  const subject = { kind: "node", id, name };
  return isClean
    ? { type: "node.cleaned", subject, message: `the host of removed node ${name} was cleaned: ${message}` }
    : {
        type: "node.cleanup_given_up",
        subject,
        message: `the host of removed node ${name} was not cleaned, and davit has stopped trying: ${message}`,
      };
}

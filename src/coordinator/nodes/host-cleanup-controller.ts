// Uninstalls davit from hosts that were unreachable when their node was removed. Otherwise their old containers would
// run again after the next boot. Retries with backoff for CLEANUP_TIMEOUT_MS, then gives up with an event. Also deletes
// the records of removed nodes once nothing refers to them.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { isRemovedNodeNeeded } from "#core/commands/nodes/node-data.ts";
import type { RemovedNode } from "#core/model/nodes/host-leftovers.ts";
import type { EventDraft } from "#core/model/records.ts";
import type { PermanentLoginFailure } from "#ssh/connection/permanent-login-failures.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/**
 * The result of a cleanup attempt. `cleaned` means that nothing of the node is left on the host. A login failure is
 * final only if it persists, because a booting host may refuse all logins for a while.
 */
export type CleanupResult = { readonly kind: "cleaned" | PermanentLoginFailure; readonly message: string };

/** Bounds of the retry delay. The first delay is short, because a host that was just removed may boot at any moment. */
const MIN_RETRY_DELAY_MS = 5_000;
const MAX_RETRY_DELAY_MS = 300_000;
/** The retry delay as a fraction of the time since the removal. */
const RETRY_DELAY_FRACTION = 0.1;
/**
 * How long a login failure must persist to be final. A booting host refuses all logins at first, and a rescue system
 * has a different host key.
 */
const FINAL_LOGIN_FAILURE_AFTER_MS = 600_000;

export type HostCleanupControllerInput = {
  /**
   * Uninstalls davit from the host. Calls `mayProceed` before the uninstall starts, and resolves with undefined if
   * `mayProceed` returns false. Rejects on errors that a retry may fix.
   */
  readonly cleanHost: (removedNode: RemovedNode, mayProceed: () => boolean) => Promise<CleanupResult | undefined>;
};

export class HostCleanupController extends Controller {
  readonly #input: HostCleanupControllerInput;
  /** The reason why the last attempt failed, keyed by node ID. */
  readonly #lastErrors = new Map<NodeId, string>();
  readonly #loginFailingSinceMs = new Map<NodeId, number>();
  /** The time of the next attempt (boot clock), keyed by node ID. */
  readonly #nextAttemptAtMs = new Map<NodeId, number>();
  readonly #attempts = new Map<NodeId, Promise<unknown>>();
  /** Nodes on whose host davit is being uninstalled right now. An uninstall must not be interrupted. */
  readonly #uninstalling = new Set<NodeId>();
  #activeJoins = 0;

  constructor(context: ControllerContext, input: HostCleanupControllerInput) {
    super(context, {
      name: "removed-hosts",
      wakeOn: ({ kind }) => ["removedNode", "volumePin", "volumeDeletion"].includes(kind),
    });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, clock } = this.context;
    const dueTimesMs: number[] = [];
    for (const removedNode of queue.state.removedNode.values()) {
      const { id } = removedNode;
      if (!isRemovedNodeNeeded(queue.state, removedNode)) this.jobs.run(`forget ${id}`, () => this.#deleteRecord(id));
      else if (isCleanupPending(removedNode) && !this.jobs.isRunning(id)) {
        const dueAtMs = this.#nextAttemptAtMs.get(id) ?? clock.bootMs() + retryDelayMs(removedNode, clock.nowMs());
        this.#nextAttemptAtMs.set(id, dueAtMs);
        if (dueAtMs > clock.bootMs()) dueTimesMs.push(dueAtMs);
        else this.jobs.run(id, () => this.#startAttempt(id));
      }
    }
    for (const id of [...this.#nextAttemptAtMs.keys(), ...this.#lastErrors.keys()]) {
      if (queue.state.removedNode.has(id)) continue;
      this.#nextAttemptAtMs.delete(id);
      this.#lastErrors.delete(id);
    }
    return dueTimesMs.length === 0 ? undefined : Math.min(...dueTimesMs) - clock.bootMs();
  }

  /** Returns the reason why a host is not cleaned yet. Empty before the first attempt. */
  lastErrorOf(id: NodeId): string {
    return this.#lastErrors.get(id) ?? "";
  }

  /**
   * Pauses the cleanup while a host joins the cluster, and waits until no uninstall is running. Returns a function that
   * resumes the cleanup. Call that function when the join has finished.
   */
  async pauseForJoin(): Promise<() => void> {
    this.#activeJoins += 1;
    await Promise.all([...this.#uninstalling].flatMap((id) => this.#attempts.get(id) ?? []));
    return () => void (this.#activeJoins -= 1);
  }

  async #startAttempt(id: NodeId): Promise<undefined> {
    const attempt = this.#attemptCleanup(id).finally(() => {
      this.#nextAttemptAtMs.delete(id);
      this.#attempts.delete(id);
      this.#uninstalling.delete(id);
    });
    // `pauseForJoin` waits for the attempt to settle, whether it succeeds or fails.
    this.#attempts.set(id, Promise.allSettled([attempt]));
    await attempt;
  }

  async #attemptCleanup(id: NodeId): Promise<void> {
    const { queue, clock, log } = this.context;
    const { cleanHost } = this.#input;
    const removedNode = queue.state.removedNode.get(id);
    if (removedNode === undefined || !isCleanupPending(removedNode) || this.isStopped || this.#activeJoins > 0) return;
    let result: CleanupResult | undefined;
    try {
      result = await cleanHost(removedNode, () => this.#tryBeginUninstall(id));
    } catch (error) {
      this.#loginFailingSinceMs.delete(id);
      this.#lastErrors.set(id, reasonOf(error));
      log.debug("cannot clean the host of a removed node yet", { node: removedNode.name, reason: reasonOf(error) });
      if (clock.nowMs() >= (removedNode.cleanup?.untilMs ?? 0)) await this.#saveResult(id, false, reasonOf(error));
    }
    if (result === undefined) return;
    if (result.kind === "cleaned") return await this.#saveResult(id, true, result.message);
    const sinceMs = this.#loginFailingSinceMs.get(id) ?? clock.bootMs();
    this.#loginFailingSinceMs.set(id, sinceMs);
    this.#lastErrors.set(id, result.message);
    if (clock.bootMs() - sinceMs < FINAL_LOGIN_FAILURE_AFTER_MS) return;
    // If the host rejects the cluster's key, the host counts as clean. Either an earlier cleanup succeeded but its
    // response was lost, or the owner cleaned the host.
    if (result.kind === "key-rejected") await this.#saveResult(id, true, "the host no longer belongs to this cluster");
    else await this.#saveResult(id, false, result.message);
  }

  #tryBeginUninstall(id: NodeId): boolean {
    const removedNode = this.context.queue.state.removedNode.get(id);
    const isAllowed =
      this.#activeJoins === 0 && !this.isStopped && removedNode !== undefined && isCleanupPending(removedNode);
    if (isAllowed) this.#uninstalling.add(id);
    return isAllowed;
  }

  async #saveResult(id: NodeId, isClean: boolean, message: string): Promise<void> {
    const { queue, log } = this.context;
    await queue.commit((state) => {
      const removedNode = state.removedNode.get(id);
      if (removedNode?.cleanup === undefined) return { changes: [], result: undefined };
      const { cleanup, ...rest } = removedNode;
      const record = isClean ? rest : { ...rest, cleanup: { ...cleanup, abortReason: message } };
      return {
        changes: [{ op: "put", kind: "removedNode", record }],
        events: [cleanupEvent(removedNode, isClean, message)],
        result: undefined,
      };
    });
    log.info(isClean ? "cleaned the host of a removed node" : "cannot clean the host of a removed node", {
      id,
      message,
    });
  }

  async #deleteRecord(id: NodeId): Promise<undefined> {
    await this.context.queue.commit((state) => {
      const removedNode = state.removedNode.get(id);
      const isObsolete = removedNode !== undefined && !isRemovedNodeNeeded(state, removedNode);
      return { changes: isObsolete ? [{ op: "delete", kind: "removedNode", id }] : [], result: undefined };
    });
  }
}

function retryDelayMs({ removedAtMs }: RemovedNode, nowMs: number): number {
  return Math.min(MAX_RETRY_DELAY_MS, Math.max(MIN_RETRY_DELAY_MS, (nowMs - removedAtMs) * RETRY_DELAY_FRACTION));
}

/** True if the host still needs cleaning. `abortReason` is set to the last error once davit has stopped retrying. */
function isCleanupPending({ cleanup }: RemovedNode): boolean {
  return cleanup !== undefined && cleanup.abortReason === undefined;
}

function cleanupEvent({ id, name }: RemovedNode, isClean: boolean, message: string): EventDraft {
  const subject = { kind: "node", id, name };
  return isClean
    ? { type: "node.cleaned", subject, message: `the host of removed node ${name} was cleaned: ${message}` }
    : {
        type: "node.cleanup_given_up",
        subject,
        message: `the host of removed node ${name} was not cleaned, and davit has stopped trying: ${message}`,
      };
}

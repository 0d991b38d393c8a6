// Backs up a stack before new code touches its data. An attempt is not stored: the update that waits for it records its
// result, and asks for a new one after a restart of the coordinator.

import { clusterBackupOf, snapshotsOf } from "#core/backups/cluster/entries.ts";
import { hasOtherWriter, INDEX_LABEL, UPDATE_LABEL, writerIdOf } from "#core/backups/cluster/repository.ts";
import { updateMarkTags } from "#core/backups/cluster/update-marks.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import {
  chooseIndexNode,
  dataByStack,
  findAbsentNode,
  isStillValid,
  planStack,
  type StackPlan,
} from "#core/commands/backups/cluster-run-plan.ts";
import type { NewCode } from "#core/commands/backups/new-code.ts";
import { type BackupAttempt, hasSameVersions } from "#core/commands/backups/update-backups.ts";
import { servicesOfStack } from "#core/facts/cluster/deployments.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { ClusterBackup, StackEntry } from "#core/model/cluster/cluster-backup.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import { clusterTargetOf } from "../volumes/backup-targets.ts";
import type { BackupTarget } from "../volumes/clients/repository-client.ts";
import type { VolumeStoreClient } from "../volumes/clients/volume-store-client.ts";
import { backUpStack, readerSlotsOf } from "./back-up-stack.ts";
import { listRepository } from "./client.ts";
import type { ClusterBackupInput } from "./cluster-backup-controller.ts";
import { streamOf } from "./write-index.ts";

/** A node may be reconnecting, as after a restart of the coordinator or a power cut. */
const NODE_WAIT_MS = 30_000;
/** restic tries an unreachable server for a quarter of an hour. A slow one lists its snapshots well within this time. */
const SILENT_AFTER_MS = 60_000;
/** A command that dumps a database shows no progress. */
const STALLED_AFTER_MS = 1_800_000;
/** A result waits this long for a user who is being asked. */
const FORGET_AFTER_MS = 3_600_000;
const CHECK_INTERVAL_MS = 1_000;

export type UpdateBackupInput = Pick<
  ClusterBackupInput,
  "client" | "slots" | "commandContext" | "decrypt" | "recoveryKey"
> & {
  readonly store: Pick<VolumeStoreClient, "prepareImage">;
  /** The removal of old backups locks the repository. */
  readonly isRemovingBackups: () => boolean;
};

type Attempt = Pick<StackEntry, "versions"> & {
  readonly abort: AbortController;
  readonly ended: PromiseWithResolvers<void>;
  waitsFor?: string | undefined;
  progress?: BackupProgress;
  /** When the work began, or last made progress. */
  progressMs?: number;
  /** Set while the repository has not answered. */
  askedMs?: number | undefined;
  result?: { readonly endedMs: number; readonly entry?: StackEntry; readonly failure?: string };
};

export class UpdateBackupController extends Controller {
  readonly #input: UpdateBackupInput;
  readonly #attempts = new Map<string, Attempt>();

  constructor(context: ControllerContext, input: UpdateBackupInput) {
    super(context, { name: "update-backups" });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    for (const [stack, attempt] of this.#attempts) {
      if (this.attemptOf(stack) === undefined || this.#since(attempt.result?.endedMs) > FORGET_AFTER_MS)
        this.end(stack);
      const stall = this.#stallOf(attempt);
      if (stall !== undefined) this.#fail(stack, attempt, stall);
    }
    return this.#attempts.size === 0 ? undefined : CHECK_INTERVAL_MS;
  }

  override stop(reason?: string): void {
    super.stop(reason);
    for (const stack of this.#attempts.keys()) this.end(stack);
  }

  /** Returns undefined if there is none, or if the stack has got other versions since it began. */
  attemptOf(stack: string): BackupAttempt | undefined {
    const attempt = this.#attempts.get(stack);
    if (attempt === undefined || !hasSameVersions(this.context.queue.state, stack, attempt)) return undefined;
    const { versions, progress = { doneBytes: 0, totalBytes: 0 }, result } = attempt;
    if (result === undefined) return { versions, ...progress, waitsFor: attempt.waitsFor };
    return { versions, ...progress, trouble: result.failure, ageMs: this.#since(result.endedMs), entry: result.entry };
  }

  /** Returns the snapshots that no record names yet, or undefined while some are being written. */
  get unrecordedSnapshots(): readonly string[] | undefined {
    const results = [...this.#attempts.values()].map(({ result }) => result);
    return results.includes(undefined)
      ? undefined
      : results.flatMap((one) => (one?.entry ? snapshotsOf(one.entry) : []));
  }

  /** Joins an attempt that is running. The nodes fetch the new images meanwhile. */
  begin({ stack, images }: NewCode): void {
    const { queue } = this.context;
    const known = this.attemptOf(stack);
    if (this.isStopped || (known !== undefined && known.ageMs === undefined)) return;
    this.end(stack);
    const attempt: Attempt = {
      versions: servicesOfStack(queue.state, stack).map(({ id, version }) => ({ id, version })),
      abort: new AbortController(),
      ended: Promise.withResolvers(),
    };
    this.#attempts.set(stack, attempt);
    for (const { nodeId, request } of images) {
      const node = queue.state.node.get(nodeId);
      // The update reports an image that cannot be pulled.
      if (node !== undefined) void this.#input.store.prepareImage(node, request).catch(() => undefined);
    }
    void this.#run(stack, attempt);
    this.wake();
  }

  /** Cancels the attempt, or forgets its result. */
  end(stack: string): void {
    const attempt = this.#attempts.get(stack);
    attempt?.abort.abort(new Error("the backup was cancelled"));
    attempt?.ended.resolve();
    this.#attempts.delete(stack);
  }

  /** Resolves when the attempt has ended, and at the latest after `timeoutMs`. */
  async waitFor(stack: string, timeoutMs: number): Promise<void> {
    const timeout = Promise.withResolvers<void>();
    const timer = this.context.clock.after(timeoutMs, timeout.resolve);
    await Promise.race([this.#attempts.get(stack)?.ended.promise, timeout.promise]);
    timer.cancel();
  }

  #since(bootMs: number | undefined): number {
    return bootMs === undefined ? 0 : this.context.clock.bootMs() - bootMs;
  }

  #stallOf({ askedMs, progressMs }: Attempt): string | undefined {
    if (this.#since(askedMs) >= SILENT_AFTER_MS)
      return `the repository has not answered for ${SILENT_AFTER_MS / 1_000} s`;
    return this.#since(progressMs) >= STALLED_AFTER_MS
      ? `it has made no progress for ${STALLED_AFTER_MS / 60_000} minutes`
      : undefined;
  }

  async #run(stack: string, attempt: Attempt): Promise<void> {
    const { queue, clock } = this.context;
    try {
      const backup = clusterBackupOf(queue.state);
      if (backup === undefined) throw new Error("the cluster is no longer backed up");
      await this.#waitForTurn(stack, backup, attempt);
      attempt.progressMs = clock.bootMs();
      // Both need a second to open the repository, and so they do that at the same time.
      const [entry] = await Promise.all([this.#backUp(stack, backup, attempt), this.#checkRepository(backup, attempt)]);
      attempt.result ??= { endedMs: clock.bootMs(), entry };
      attempt.ended.resolve();
      if (attempt.result.entry !== undefined) await this.#mark(stack, backup, entry);
    } catch (error) {
      this.#fail(stack, attempt, reasonOf(error));
    }
  }

  /** Only a rebuild needs the mark, so the update neither waits for it nor cancels it. */
  async #mark(stack: string, backup: ClusterBackup, entry: StackEntry): Promise<void> {
    const { queue, log, worldOf } = this.context;
    const index = chooseIndexNode(worldOf(queue.state), backup.repository);
    if (index.kind !== "proceed") return;
    const target = clusterTargetOf({ ...this.#input, state: queue.state }, backup, index.node, UPDATE_LABEL);
    const tags = updateMarkTags(
      writerIdOf(clusterOf(queue.state)),
      entry.data.flatMap(({ snapshot }) => snapshot ?? []),
    );
    await this.#input.client.store(target, tags, streamOf(Buffer.from(stack))).catch((error: unknown) => {
      log.warn("a rebuild will not find the backup before an update", { stack, reason: reasonOf(error) });
    });
  }

  #fail(stack: string, attempt: Attempt, failure: string): void {
    const { clock, log } = this.context;
    if (attempt.result !== undefined) return;
    if (!attempt.abort.signal.aborted) log.warn("the backup before an update failed", { stack, reason: failure });
    attempt.result = { endedMs: clock.bootMs(), failure };
    attempt.abort.abort();
    attempt.ended.resolve();
  }

  async #waitForTurn(stack: string, backup: ClusterBackup, attempt: Attempt): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    for (const startedMs = clock.bootMs(); ; await clock.sleep(CHECK_INTERVAL_MS)) {
      attempt.abort.signal.throwIfAborted();
      const absence = findAbsentNode(worldOf(queue.state), stack, backup);
      const removal = this.#input.isRemovingBackups() ? "old backups are being removed" : undefined;
      attempt.waitsFor = (this.#since(startedMs) < NODE_WAIT_MS ? absence : undefined) ?? removal;
      if (attempt.waitsFor === undefined) return;
    }
  }

  async #checkRepository(backup: ClusterBackup, attempt: Attempt): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    const { client } = this.#input;
    const index = chooseIndexNode(worldOf(queue.state), backup.repository);
    if (index.kind !== "proceed") throw new DavitError("unavailable", index.reason);
    const target = this.#targetOf(backup, attempt, index.node, INDEX_LABEL);
    // A node may have to install restic first, which says nothing about the repository.
    await client.open(target);
    attempt.askedMs = clock.bootMs();
    const listing = await listRepository(client, target);
    attempt.askedMs = undefined;
    if (listing === undefined) throw new Error(`${backup.repository} no longer has the cluster's backups`);
    if (hasOtherWriter(listing, clusterOf(queue.state)))
      throw new Error(`another cluster with the same recovery key writes to ${backup.repository}`);
  }

  async #backUp(stack: string, { run: _run, ...backup }: ClusterBackup, attempt: Attempt): Promise<StackEntry> {
    const { queue, clock } = this.context;
    const { client, slots, commandContext } = this.#input;
    const { signal } = attempt.abort;
    while (slots.findFull(readerSlotsOf(this.#plan(stack, backup))) !== undefined && !signal.aborted)
      await clock.sleep(CHECK_INTERVAL_MS);
    signal.throwIfAborted();
    const plan = this.#plan(stack, backup);
    const entry = await slots.during(readerSlotsOf(plan), () =>
      backUpStack({
        client,
        state: queue.state,
        backup,
        // These warnings are about what a rebuild starts.
        plan: { ...plan, warnings: [] },
        signal,
        targetOf: (node, label) => this.#targetOf(backup, attempt, node, label),
        newId: commandContext().newId,
        nowMs: () => clock.nowMs(),
        onProgress: (progress) => {
          if (progress.doneBytes !== attempt.progress?.doneBytes) attempt.progressMs = clock.bootMs();
          attempt.progress = progress;
        },
      }),
    );
    if (!isStillValid(plan, this.#plan(stack, backup))) throw new Error("it was changed during its backup");
    return entry;
  }

  #plan(stack: string, backup: ClusterBackup): StackPlan {
    const { queue, worldOf } = this.context;
    const plan = planStack(worldOf(queue.state), stack, dataByStack(queue.state, backup).get(stack) ?? [], false);
    if (plan.kind === "proceed") return plan;
    throw new DavitError("unavailable", plan.reason);
  }

  #targetOf(backup: ClusterBackup, { abort }: Attempt, node: Node, label: string): BackupTarget {
    const store = { ...this.#input, state: this.context.queue.state };
    return { ...clusterTargetOf(store, backup, node, label), signal: abort.signal };
  }
}

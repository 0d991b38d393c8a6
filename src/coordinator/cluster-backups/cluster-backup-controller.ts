// Runs the backups of the whole cluster. A run is stored with the stacks that it has finished, so it continues after a
// restart. One step runs at a time: a stack, the index, or the monthly reading of all stored data.

import type { ClusterData } from "#core/backups/cluster/data.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { hasOtherWriter, INDEX_LABEL } from "#core/backups/cluster/repository.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import {
  chooseIndexNode,
  dataByStack,
  isStillValid,
  MAX_WAIT_MS,
  type Obstacle,
  planStack,
  type StackPlan,
} from "#core/commands/backups/cluster-run-plan.ts";
import {
  finishRun,
  isVerificationDue,
  recordRepositoryVerified,
  recordStack,
  type RunRef,
  startDueRun,
} from "#core/commands/backups/cluster-run-results.ts";
import type { CommandContext, Update } from "#core/commands/base/command.ts";
import { isRehearsal } from "#core/facts/cluster/rebuild.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { ClusterBackup, ClusterBackupRun, ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import { takesNoWrites } from "#core/protocol/restic-output.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Job } from "../controllers/work-queue.ts";
import { type ClusterKeys, clusterTargetOf } from "../volumes/backup-targets.ts";
import type { BackupTarget } from "../volumes/clients/repository-client.ts";
import { type NodeSlots, readerSlotOf } from "../volumes/node-slots.ts";
import { backUpStack } from "./back-up-stack.ts";
import { type ClusterBackupClient, listRepository } from "./client.ts";
import { type IndexInput, writeIndex } from "./write-index.ts";

/** The clock may jump, so the schedule is checked even if the next run is far away. */
const CHECK_INTERVAL_MS = 30_000;
const WAIT_INTERVAL_MS = 1_000;
const MAX_ATTEMPTS = 3;

export type ClusterBackupInput = ClusterKeys &
  Pick<IndexInput, "blobs" | "encryptedState" | "unrecordedSnapshots"> & {
    readonly client: ClusterBackupClient;
    readonly slots: NodeSlots;
    readonly commandContext: () => CommandContext;
  };

/** What a run is doing, and why it waits or tries again. */
export type RunActivity = Partial<BackupProgress> & { readonly step: string; readonly message?: string };

/** What the controller knows of the active run. A restart only gives its steps new attempts. */
type ActiveRun = RunRef & {
  readonly abort: AbortController;
  readonly failures: Map<string, number>;
  readonly waitingSinceMs: Map<string, number>;
  isOpen?: true;
  activity?: RunActivity;
};

export class ClusterBackupController extends Controller {
  readonly #input: ClusterBackupInput;
  #active: ActiveRun | undefined;
  #verification: AbortController | undefined;
  #isWorking = false;

  constructor(context: ControllerContext, input: ClusterBackupInput) {
    super(context, { name: "cluster-backups", wakeOn: ({ kind }) => kind === "cluster", retryMs: WAIT_INTERVAL_MS });
    this.#input = input;
  }

  get activity(): RunActivity | undefined {
    return this.#active?.activity;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    if (isRehearsal(queue.state)) return undefined;
    const startDue = startDueRun(this.#input.commandContext());
    if (startDue(queue.state).changes.length > 0) await queue.commit(startDue);
    const backup = clusterBackupOf(queue.state);
    if (backup?.run?.id !== this.#active?.id || backup?.repository !== this.#active?.repository) {
      this.#active?.abort.abort(new Error("the backup was cancelled"));
      this.#active = undefined;
    }
    if (backup === undefined) return undefined;
    if (backup.run !== undefined) {
      this.#verification?.abort();
      const job = this.#isWorking ? undefined : this.#nextStep(backup, backup.run);
      if (job !== undefined) this.jobs.run(backup.run.id, job);
      return WAIT_INTERVAL_MS;
    }
    if (isVerificationDue(backup, clock.nowMs())) this.#startVerification(backup);
    return Math.max(WAIT_INTERVAL_MS, Math.min(CHECK_INTERVAL_MS, (backup.nextRun?.atMs ?? Infinity) - clock.nowMs()));
  }

  override stop(reason?: string): void {
    super.stop(reason);
    this.#active?.abort.abort();
    this.#verification?.abort();
  }

  /** Returns undefined if the run must wait. A stack that waits lets the others go first. */
  #nextStep(backup: ClusterBackup, { id, finishedStacks }: ClusterBackupRun): Job | undefined {
    const { queue, worldOf } = this.context;
    const { repository } = backup;
    const active: ActiveRun = (this.#active ??= {
      id,
      repository,
      abort: new AbortController(),
      failures: new Map(),
      waitingSinceMs: new Map(),
    });
    const endRun = (failure: string): Update => finishRun(active, { failure }, this.context.clock.nowMs());
    const index = chooseIndexNode(worldOf(queue.state), repository);
    if (index.kind !== "proceed") return this.#waitOrFail(active, "the repository", index, endRun);
    if (active.isOpen !== true)
      return this.#attempt(active, "the repository", endRun, () => this.#open(active, backup, index.node));
    const stacks = [...dataByStack(queue.state, backup)].filter(([stack]) => !finishedStacks.includes(stack));
    if (stacks.length === 0)
      return this.#attempt(active, "the index", endRun, () => this.#finish(active, backup, index.node));
    for (const [stack, data] of stacks) {
      // The other stacks would need minutes to fail in the same way.
      const endStack = (failure: string): Update =>
        takesNoWrites(failure) ? endRun(failure) : recordStack(active, stack, { failure });
      if (this.#waitsForOwnBackup(active, stack, data)) continue;
      const plan = planStack(worldOf(queue.state), stack, data, this.#mayWait(active, stack));
      const job =
        plan.kind === "proceed"
          ? this.#attempt(active, stack, endStack, () => this.#backUp(active, backup, plan))
          : this.#waitOrFail(active, stack, plan, endStack);
      if (job !== undefined) return job;
    }
    return undefined;
  }

  /** This wait has no limit, because both backups may be due at the same time every night. */
  #waitsForOwnBackup(active: ActiveRun, step: string, data: readonly ClusterData[]): boolean {
    const busy = data.find(({ volume, node }) => volume && this.#input.slots.findFull([readerSlotOf(volume, node)]));
    if (busy !== undefined) active.activity = { step, message: `waiting: ${busy.name} is making a backup of its own` };
    return busy !== undefined;
  }

  #mayWait({ waitingSinceMs }: ActiveRun, step: string): boolean {
    return this.context.clock.bootMs() - (waitingSinceMs.get(step) ?? Infinity) < MAX_WAIT_MS;
  }

  #waitOrFail(
    active: ActiveRun,
    step: string,
    { kind, reason }: Obstacle,
    fail: (reason: string) => Update,
  ): Job | undefined {
    const { queue, clock } = this.context;
    if (kind === "fail" || !this.#mayWait(active, step))
      return async () => {
        await queue.commit(fail(reason));
      };
    if (!active.waitingSinceMs.has(step)) active.waitingSinceMs.set(step, clock.bootMs());
    active.activity = { step, message: `waiting: ${reason}` };
    return undefined;
  }

  #attempt(active: ActiveRun, step: string, fail: (reason: string) => Update, work: () => Promise<void>): Job {
    return async () => {
      this.#isWorking = true;
      active.activity = { step };
      try {
        await work();
        return undefined;
      } catch (error) {
        if (active.abort.signal.aborted) return undefined;
        const isRefusal =
          error instanceof DavitError && ["conflict", "invalid_input", "not_supported"].includes(error.code);
        const reason = isRefusal && error.hint !== undefined ? `${reasonOf(error)}: ${error.hint}` : reasonOf(error);
        const failures = (active.failures.get(step) ?? 0) + 1;
        active.failures.set(step, failures);
        active.activity = { step, message: `trying again: ${reason}` };
        this.context.log.warn("a step of the cluster's backup failed", { step, reason });
        if (!isRefusal && failures < MAX_ATTEMPTS) return { reason };
        await this.context.queue.commit(fail(reason));
        return undefined;
      } finally {
        this.#isWorking = false;
      }
    };
  }

  #targetOf(backup: ClusterBackup, node: Node, label: string, signal: AbortSignal): BackupTarget {
    return { ...clusterTargetOf({ ...this.#input, state: this.context.queue.state }, backup, node, label), signal };
  }

  async #open(active: ActiveRun, backup: ClusterBackup, node: Node): Promise<void> {
    await this.#list(active, backup, node);
    // A removal of old backups that was killed has left a lock, which only its own node can tell from a living one.
    const target = this.#targetOf(backup, node, INDEX_LABEL, active.abort.signal);
    await (await this.#input.client.open(target)).run("unlockRepository", {});
    active.isOpen = true;
  }

  /** A missing repository is not made again, because its disk may only be unmounted. */
  async #list({ abort }: ActiveRun, backup: ClusterBackup, node: Node): Promise<readonly ListedSnapshot[]> {
    const { repository, run } = backup;
    const listing = await listRepository(this.#input.client, this.#targetOf(backup, node, INDEX_LABEL, abort.signal));
    if (listing === undefined)
      throw new DavitError("conflict", `${repository} no longer has the cluster's backups`, {
        hint: `check that its disk is mounted. To begin again there, run davit backup --to ${repository}`,
      });
    if (run?.isForced !== true && hasOtherWriter(listing, clusterOf(this.context.queue.state)))
      throw new DavitError(
        "conflict",
        `another cluster with the same recovery key has made the last backup in ${repository}`,
        {
          hint: "one of the two was rebuilt from the other. If this one has the right data, switch the other one off, and run davit backup --force",
        },
      );
    return listing;
  }

  async #backUp(active: ActiveRun, backup: ClusterBackup, plan: StackPlan): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    const { client, slots, commandContext } = this.#input;
    const { stack } = plan;
    const { signal } = active.abort;
    const readerSlots = plan.data.flatMap(({ volume, node }) =>
      volume === undefined ? [] : readerSlotOf(volume, node),
    );
    const entry = await slots.during(readerSlots, () =>
      backUpStack({
        client,
        state: queue.state,
        backup,
        plan,
        signal,
        targetOf: (node, label) => this.#targetOf(backup, node, label, signal),
        newId: commandContext().newId,
        nowMs: () => clock.nowMs(),
        onProgress: (progress) => void (active.activity = { step: stack, ...progress }),
      }),
    );
    const now = planStack(worldOf(queue.state), stack, dataByStack(queue.state, backup).get(stack) ?? [], false);
    if (!isStillValid(plan, now))
      throw new DavitError("unavailable", now.kind === "proceed" ? "it was changed during its backup" : now.reason);
    await queue.commit(recordStack(active, stack, { entry }));
  }

  async #finish(active: ActiveRun, backup: ClusterBackup, node: Node): Promise<void> {
    const { queue, clock } = this.context;
    const warnings = await writeIndex({
      ...this.#input,
      queue,
      run: active,
      nowMs: () => clock.nowMs(),
      targetOf: (label) => this.#targetOf(backup, node, label, active.abort.signal),
      list: () => this.#list(active, backup, node),
      onStep: (step) => void (active.activity = { step }),
    });
    await queue.commit(finishRun(active, { warnings }, clock.nowMs()));
  }

  #startVerification(backup: ClusterBackup): void {
    const { queue, clock, worldOf } = this.context;
    const index = chooseIndexNode(worldOf(queue.state), backup.repository);
    if (index.kind !== "proceed") return;
    this.jobs.run("verification", async () => {
      const { signal } = (this.#verification = new AbortController());
      const check = async (): Promise<unknown> =>
        await (
          await this.#input.client.open(this.#targetOf(backup, index.node, INDEX_LABEL, signal))
        ).run("checkRepository", {});
      const failure = await check().then(() => undefined, reasonOf);
      if (!signal.aborted) await queue.commit(recordRepositoryVerified(backup.repository, failure, clock.nowMs()));
      return undefined;
    });
  }
}

// Runs the backups of the whole cluster. A run is stored with the stacks that it has finished, so it continues after a
// restart. One step runs at a time: a stack, the index, or the daily reading of some stored data. Only small stacks
// run beside each other.

import type { RunActivity, RunStep } from "#api/backend/cluster-backups.ts";
import type { ClusterData } from "#core/backups/cluster/data.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { hasOtherWriter, INDEX_LABEL } from "#core/backups/cluster/repository.ts";
import { DavitError, type ErrorKind, kindOf, reasonOf } from "#core/base/errors.ts";
import {
  chooseIndexNode,
  dataByStack,
  isStillValid,
  MAX_WAIT_MS,
  mayRunTogether,
  type Obstacle,
  planStack,
  type StackPlan,
} from "#core/commands/backups/cluster-run-plan.ts";
import {
  beginRepositoryVerification,
  finishRun,
  isVerificationDue,
  recordRepositoryVerified,
  recordStack,
  type RunRef,
  startDueRun,
} from "#core/commands/backups/cluster-run-results.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { isRehearsal } from "#core/facts/cluster/rebuild.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { ClusterBackup, ClusterBackupRun, ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import { nodeSupports } from "#core/model/features.ts";
import type { Node } from "#core/model/records.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { FailedAttempt, Job, JobControl, RetryPolicy, Slot } from "../controllers/work-queue.ts";
import { type ClusterKeys, clusterTargetOf } from "../volumes/backup-targets.ts";
import type { BackupTarget } from "../volumes/clients/repository-client.ts";
import { type NodeSlots, readerSlotOf } from "../volumes/node-slots.ts";
import { backUpStack, readerSlotsOf } from "./back-up-stack.ts";
import { type ClusterBackupClient, listRepository } from "./client.ts";
import { type IndexInput, writeIndex } from "./write-index.ts";

/** The clock may jump, so the schedule is checked even if the next run is far away. */
const CHECK_INTERVAL_MS = 30_000;
const WAIT_INTERVAL_MS = 1_000;
const POLICY: RetryPolicy = { permanentErrors: ["conflict", "invalid_input", "not_supported"], maxAttempts: 3 };

export type ClusterBackupInput = ClusterKeys &
  Pick<IndexInput, "blobs" | "encryptedState" | "unrecordedSnapshots"> & {
    readonly client: ClusterBackupClient;
    readonly slots: NodeSlots;
    readonly commandContext: () => CommandContext;
  };

/** What the controller knows of the active run. */
type ActiveRun = RunRef & {
  readonly waitingSinceMs: Map<string, number>;
  /** The stacks that are being backed up, in the order in which they began. */
  readonly running: Map<string, StackPlan>;
  isOpen?: true;
  activity?: RunActivity;
};

const OPENING: RunStep = { stepKind: "repository", step: "the repository" };
const INDEX: RunStep = { stepKind: "index", step: "the index" };

export class ClusterBackupController extends Controller {
  readonly #input: ClusterBackupInput;
  #active: ActiveRun | undefined;

  constructor(context: ControllerContext, input: ClusterBackupInput) {
    super(context, {
      name: "cluster-backups",
      wakeOn: ({ kind }) => kind === "cluster",
      retryMs: WAIT_INTERVAL_MS,
      slots: input.slots,
    });
    this.#input = input;
  }

  get activity(): RunActivity | undefined {
    const active = this.#active;
    const [stack] = active?.running.keys() ?? [];
    if (active === undefined || stack === undefined) return active?.activity;
    const step: RunStep = { stepKind: "stack", step: stack };
    return { ...step, ...this.jobs.progressOf(jobKeyOf(active, step)) };
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    if (isRehearsal(queue.state)) return undefined;
    const startDue = startDueRun(this.#input.commandContext());
    if (startDue(queue.state).changes.length > 0) await queue.commit(startDue);
    const backup = clusterBackupOf(queue.state);
    if (this.#active !== undefined && !this.#isCurrent(this.#active)) this.#active = undefined;
    if (backup === undefined) return undefined;
    if (backup.run !== undefined) {
      if (!this.jobs.isBusy) this.#startNextStep(backup, backup.run);
      if (this.#active !== undefined) this.#startSmallStacks(this.#active, backup, backup.run);
      return WAIT_INTERVAL_MS;
    }
    if (isVerificationDue(backup, clock.nowMs())) this.#startVerification(backup);
    return Math.max(WAIT_INTERVAL_MS, Math.min(CHECK_INTERVAL_MS, (backup.nextRun?.atMs ?? Infinity) - clock.nowMs()));
  }

  #isCurrent({ id, repository }: RunRef): boolean {
    const backup = clusterBackupOf(this.context.queue.state);
    return backup?.run?.id === id && backup.repository === repository;
  }

  /** A stack that waits lets the others go first. */
  #startNextStep(backup: ClusterBackup, { id, finishedStacks }: ClusterBackupRun): void {
    const { queue, worldOf } = this.context;
    const { repository } = backup;
    const active: ActiveRun = (this.#active ??= { id, repository, waitingSinceMs: new Map(), running: new Map() });
    const index = chooseIndexNode(worldOf(queue.state), repository);
    if (index.kind !== "proceed") return void this.#waitOrFail(active, OPENING, index);
    if (active.isOpen !== true)
      return this.#start(active, OPENING, ({ signal }) => this.#open(active, backup, index.node, signal));
    const stacks = [...dataByStack(queue.state, backup)].filter(([stack]) => !finishedStacks.includes(stack));
    if (stacks.length === 0)
      return this.#start(active, INDEX, ({ signal }) => this.#finish(active, backup, index.node, signal));
    for (const [stack, data] of stacks) {
      const step: RunStep = { stepKind: "stack", step: stack };
      if (this.#waitsForOwnBackup(active, step, data)) continue;
      const plan = planStack(worldOf(queue.state), stack, data, this.#mayWait(active, stack));
      if (plan.kind === "proceed") return this.#startStack(active, backup, plan);
      if (this.#waitOrFail(active, step, plan) === "fail") return;
    }
  }

  /** Adds stacks to those that are running. A stack that cannot begin is left to `#startNextStep`. */
  #startSmallStacks(active: ActiveRun, backup: ClusterBackup, { finishedStacks }: ClusterBackupRun): void {
    const { queue, worldOf } = this.context;
    const { running } = active;
    if (running.size === 0 || !mayRunTogether(backup, [...running.values()])) return;
    for (const [stack, data] of dataByStack(queue.state, backup)) {
      if (finishedStacks.includes(stack) || running.has(stack)) continue;
      const plan = planStack(worldOf(queue.state), stack, data, this.#mayWait(active, stack));
      if (plan.kind === "proceed" && mayRunTogether(backup, [...running.values(), plan]))
        this.#startStack(active, backup, plan);
    }
  }

  #startStack(active: ActiveRun, backup: ClusterBackup, plan: StackPlan): void {
    const { stack } = plan;
    const work: Job = (control) => {
      active.running.set(stack, plan);
      return this.#backUp(active, backup, plan, control).finally(() => active.running.delete(stack));
    };
    this.#start(active, { stepKind: "stack", step: stack }, work, readerSlotsOf(plan));
  }

  /** This wait has no limit, because both backups may be due at the same time every night. */
  #waitsForOwnBackup(active: ActiveRun, step: RunStep, data: readonly ClusterData[]): boolean {
    const busy = data.find(({ volume, node }) => volume && this.#input.slots.findFull([readerSlotOf(volume, node)]));
    if (busy !== undefined)
      active.activity = { ...step, message: `waiting: ${busy.name} is making a backup of its own` };
    return busy !== undefined;
  }

  #mayWait({ waitingSinceMs }: ActiveRun, step: string): boolean {
    return this.context.clock.bootMs() - (waitingSinceMs.get(step) ?? Infinity) < MAX_WAIT_MS;
  }

  #waitOrFail(active: ActiveRun, current: RunStep, { kind, reason }: Obstacle): Obstacle["kind"] {
    const { step } = current;
    if (kind === "fail" || !this.#mayWait(active, step)) {
      this.jobs.run(active.id, () => this.#giveUp(active, current, reason), { step });
      return "fail";
    }
    active.waitingSinceMs.getOrInsert(step, this.context.clock.bootMs());
    active.activity = { ...current, message: `waiting: ${reason}` };
    return "wait";
  }

  #start(active: ActiveRun, current: RunStep, work: Job, slots: readonly Slot[] = []): void {
    const { step } = current;
    const onFailure = async ({ error, isPermanent, isLast }: FailedAttempt): Promise<void> => {
      const hint = isPermanent && error instanceof DavitError ? error.hint : undefined;
      const reason = hint === undefined ? reasonOf(error) : `${reasonOf(error)}: ${hint}`;
      active.activity = { ...current, message: `trying again: ${reason}` };
      this.context.log.warn("a step of the cluster's backup failed", { step, reason });
      if (isLast) await this.#giveUp(active, current, reason, kindOf(error));
    };
    const job: Job = (control) => {
      active.activity = current;
      return work(control);
    };
    this.jobs.run(jobKeyOf(active, current), job, {
      step,
      slots,
      isWanted: () => this.#isCurrent(active),
      policy: POLICY,
      onFailure,
    });
  }

  /** After a stack has failed, the run goes on, unless the others would need minutes to fail in the same way. */
  async #giveUp(run: RunRef, { stepKind, step }: RunStep, failure: string, cause?: ErrorKind): Promise<undefined> {
    const { queue, clock } = this.context;
    const goesOn = stepKind === "stack" && cause !== "repository_takes_no_writes";
    await queue.commit(goesOn ? recordStack(run, step, { failure }) : finishRun(run, { failure }, clock.nowMs()));
  }

  #targetOf(backup: ClusterBackup, node: Node, label: string, signal: AbortSignal): BackupTarget {
    return { ...clusterTargetOf({ ...this.#input, state: this.context.queue.state }, backup, node, label), signal };
  }

  async #open(active: ActiveRun, backup: ClusterBackup, node: Node, signal: AbortSignal): Promise<undefined> {
    await this.#list(backup, node, signal);
    // A removal of old backups that was killed has left a lock, which only its own node can tell from a living one.
    const target = this.#targetOf(backup, node, INDEX_LABEL, signal);
    await (await this.#input.client.open(target)).run("unlockRepository", {});
    active.isOpen = true;
  }

  /** A missing repository is not made again, because its disk may only be unmounted. */
  async #list(backup: ClusterBackup, node: Node, signal: AbortSignal): Promise<readonly ListedSnapshot[]> {
    const { repository, run } = backup;
    const listing = await listRepository(this.#input.client, this.#targetOf(backup, node, INDEX_LABEL, signal));
    if (listing === undefined)
      throw new DavitError("conflict", `${repository} no longer has the cluster's backups`, {
        hint: `check that its disk is mounted. To begin again there, run \`davit backup --to ${repository}\``,
      });
    if (run?.isForced !== true && hasOtherWriter(listing, clusterOf(this.context.queue.state)))
      throw new DavitError(
        "conflict",
        `another cluster with the same recovery key has made the last backup in ${repository}`,
        {
          hint: "one of the two was rebuilt from the other. If this one has the right data, switch the other one off, and run `davit backup --force`",
        },
      );
    return listing;
  }

  async #backUp(active: ActiveRun, backup: ClusterBackup, plan: StackPlan, control: JobControl): Promise<undefined> {
    const { queue, clock, worldOf } = this.context;
    const { client, commandContext } = this.#input;
    const { stack } = plan;
    const entry = await backUpStack({
      ...control,
      client,
      state: queue.state,
      backup,
      plan,
      targetOf: (node, label) => this.#targetOf(backup, node, label, control.signal),
      newId: commandContext().newId,
      nowMs: () => clock.nowMs(),
    });
    const now = planStack(worldOf(queue.state), stack, dataByStack(queue.state, backup).get(stack) ?? [], false);
    if (!isStillValid(plan, now))
      throw new DavitError("unavailable", now.kind === "proceed" ? "it was changed during its backup" : now.reason);
    await queue.commit(recordStack(active, stack, { entry }));
  }

  async #finish(active: ActiveRun, backup: ClusterBackup, node: Node, signal: AbortSignal): Promise<undefined> {
    const { queue, clock } = this.context;
    const warnings = await writeIndex({
      ...this.#input,
      queue,
      run: active,
      nowMs: () => clock.nowMs(),
      targetOf: (label) => this.#targetOf(backup, node, label, signal),
      list: () => this.#list(backup, node, signal),
      onStep: (step) => void (active.activity = step),
    });
    await queue.commit(finishRun(active, { warnings }, clock.nowMs()));
  }

  #startVerification(backup: ClusterBackup): void {
    const { queue, clock, worldOf } = this.context;
    const index = chooseIndexNode(worldOf(queue.state), backup.repository);
    // An older agent would read all data each time.
    if (index.kind !== "proceed" || !nodeSupports(queue.state, index.node.id, "partialChecks")) return;
    const record = (failure: string | undefined): Promise<unknown> =>
      queue.commit(recordRepositoryVerified(backup.repository, failure, clock.nowMs()));
    const verify = async ({ signal }: JobControl): Promise<undefined> => {
      await queue.commit(beginRepositoryVerification(backup.repository, clock.nowMs()));
      const target = this.#targetOf(backup, index.node, INDEX_LABEL, signal);
      await (
        await this.#input.client.open(target)
      ).run("checkRepository", { part: backup.verification.next?.part ?? 1 });
      signal.throwIfAborted();
      await record(undefined);
    };
    this.jobs.run("verification", verify, {
      isWanted: () => clusterBackupOf(queue.state)?.run === undefined,
      policy: { maxAttempts: 1 },
      onFailure: ({ reason }) => record(reason),
    });
  }
}

function jobKeyOf({ id }: RunRef, { stepKind, step }: RunStep): string {
  return stepKind === "stack" ? `${id} ${step}` : id;
}

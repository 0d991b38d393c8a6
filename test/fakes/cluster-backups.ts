// Stands in for the nodes and the repository of the backups of the whole cluster. The real commands plan each run and
// record its results; the test decides how large the data is, and what fails.

import type { ClusterBackupBackend } from "#api/backend/cluster-backups.ts";
import { labelOf } from "#core/backups/cluster/data.ts";
import {
  clusterBackupOf,
  entriesOf,
  findSaved,
  heldAfter,
  isTooLarge,
  snapshotsOf,
} from "#core/backups/cluster/entries.ts";
import { INDEX_LABEL, indexTags } from "#core/backups/cluster/repository.ts";
import { withStackSnapshots } from "#core/backups/cluster/stack-snapshots.ts";
import { liveDatabaseFields } from "#core/backups/consistency.ts";
import { stackMomentWarnings } from "#core/backups/moments.ts";
import { writtenByOf } from "#core/backups/written-by.ts";
import { DavitError } from "#core/base/errors.ts";
import { dataByStack, imagesToSave, planStack, type StackPlan } from "#core/commands/backups/cluster-run-plan.ts";
import { finishRun, prepareIndex, recordStack } from "#core/commands/backups/cluster-run-results.ts";
import type { NewCode } from "#core/commands/backups/new-code.ts";
import type { BackupAttempt } from "#core/commands/backups/update-backups.ts";
import type { Update } from "#core/commands/base/command.ts";
import { beginStop, failRollback, nextStage } from "#core/commands/stacks/data-rollback-stages.ts";
import { keptNameOf, recordItem, recordSwaps, swapActionOf } from "#core/commands/stacks/data-rollback-swap.ts";
import { replacedDataName } from "#core/commands/volumes/replaced-data.ts";
import { beginCutover, completeTransfer, nextTransferAction } from "#core/commands/volumes/transfer-stages.ts";
import { dataRollbacksOf, isUnfinished } from "#core/facts/cluster/data-rollbacks.ts";
import type {
  ClusterBackup,
  ListedSnapshot,
  RepositorySettings,
  SavedData,
  StackEntry,
} from "#core/model/cluster/cluster-backup.ts";
import type { Snapshot } from "#core/model/volumes/volume-backup.ts";
import { applyChanges, type State, type World } from "#core/model/world.ts";
import { mapCurrent } from "#core/volumes/copy-list.ts";
import { commandContext } from "./command-context.ts";
import { FakeSnapshotFiles } from "./snapshot-files.ts";
import type { WorldModel } from "./world-model.ts";

const DEFAULT_BYTES = 4_096;

export class FakeClusterBackups implements ClusterBackupBackend {
  /** The sizes of volumes and folders, by their source. */
  readonly bytes = new Map<string, number>();
  /** What goes wrong when a stack is saved, by its name. */
  readonly failures = new Map<string, string>();
  readonly warnings = new Map<string, string>();
  /** The volumes and folders that are read without a pause, by their source. */
  readonly live = new Set<string>();
  /** Those of them that have no database. */
  readonly plainFiles = new Set<string>();
  /** While this is set, each access to the repository fails with it. */
  error: string | undefined;
  readonly opened: RepositorySettings[] = [];
  /** The updates for which a backup was begun. */
  readonly updates: NewCode[] = [];
  /** While this is set, the backup before an update does not end, and waits for this. */
  delay: string | undefined;
  readonly #attempts = new Map<string, BackupAttempt>();
  readonly files = new FakeSnapshotFiles();
  readonly #snapshots: (Snapshot & { readonly label: string })[] = [];
  readonly #indexes: ListedSnapshot[] = [];
  readonly #model: WorldModel;

  constructor(model: WorldModel) {
    this.#model = model;
  }

  readonly activity: ClusterBackupBackend["activity"] = () =>
    clusterBackupOf(this.#model.state)?.run && { stepKind: "repository", step: "the repository" };

  readonly arrivedBytes = (): number => 0;

  readonly inspect: ClusterBackupBackend["inspect"] = async (_node, source) => this.#factsOf(source);

  readonly updateBackupOf = (stack: string): BackupAttempt | undefined => this.#attempts.get(stack);

  readonly beginUpdateBackup = (newCode: NewCode): void => {
    this.updates.push(newCode);
    this.#attempts.set(newCode.stack, { versions: [], doneBytes: 0, totalBytes: DEFAULT_BYTES });
  };

  readonly waitForUpdateBackup = async (stack: string): Promise<void> => this.workOnUpdate(stack);

  workOnUpdate(stack: string): void {
    const { state } = this.#model;
    const [attempt, backup] = [this.#attempts.get(stack), clusterBackupOf(state)];
    if (attempt === undefined || attempt.ageMs !== undefined || backup === undefined) return;
    if (this.delay !== undefined) return void this.#attempts.set(stack, { ...attempt, waitsFor: this.delay });
    const plan = planStack(this.#model.world(), stack, dataByStack(state, backup).get(stack) ?? [], false);
    const trouble = this.error ?? (plan.kind === "proceed" ? undefined : plan.reason);
    const entry = plan.kind === "proceed" && trouble === undefined ? this.#save(backup, plan) : undefined;
    this.#attempts.set(stack, { ...attempt, ageMs: 0, trouble, entry });
  }

  /** Takes each rollback of data one step further, and completes the transfers that have nothing to wait for. */
  readonly workOnRollbacks = (): void => {
    const { state, nowMs } = this.#model;
    const worldOf = (next: State): World => ({ ...this.#model.world(), state: next });
    for (const rollback of dataRollbacksOf(state).filter(isUnfinished)) {
      if (rollback.stage === "preparing" && this.error !== undefined)
        this.#apply(failRollback(rollback, this.error, nowMs));
      else if (rollback.stage === "preparing")
        this.#apply(beginStop(rollback, worldOf, commandContext(nowMs, `at ${nowMs}`)));
      else if (rollback.stage === "swapping") {
        for (const item of rollback.items)
          if (swapActionOf(worldOf(state), rollback, item) === "swap")
            this.#apply(recordItem(rollback, item, { state: "swapped", keptAs: keptNameOf(item) }));
        this.#apply(recordSwaps(rollback, worldOf, nowMs));
      }
      this.#apply(nextStage(rollback, worldOf, nowMs));
    }
    for (const transfer of state.volumeTransfer.values()) {
      const { id, volumeIds } = transfer;
      const action = nextTransferAction(worldOf(state), transfer).kind;
      const volumes = volumeIds.flatMap((volumeId) => state.volume.get(volumeId) ?? []);
      if (action === "copy") this.#apply(beginCutover(id, worldOf, nowMs));
      if (action === "activate")
        this.#apply(completeTransfer(id, new Map(volumes.map((one) => [one.id, replacedDataName(one, id)]))));
    }
  };

  readonly endUpdateBackup = (stack: string): void => void this.#attempts.delete(stack);

  readonly prepareRepository = async ({ repository, login }: RepositorySettings): Promise<void> => {
    this.#open();
    this.opened.push({ repository, login });
  };

  readonly newestSnapshots: ClusterBackupBackend["newestSnapshots"] = async () => {
    this.#open();
    return new Map(this.#snapshots.map((snapshot) => [snapshot.label, snapshot]));
  };

  readonly listing: ClusterBackupBackend["listing"] = async () => {
    this.#open();
    return this.listed;
  };

  get listed(): readonly ListedSnapshot[] {
    return [...this.#snapshots.map((snapshot) => ({ ...snapshot, tags: [] })), ...this.#indexes];
  }

  readonly snapshotsOf = async (volume: string): Promise<readonly Snapshot[]> => {
    this.#open();
    const own = this.#snapshots.flatMap(({ label, ...snapshot }) => (label === volume ? snapshot : []));
    const backup = clusterBackupOf(this.#model.state);
    return backup === undefined ? own : withStackSnapshots(this.#model.state, backup, this.listed, volume, own);
  };

  readonly readFiles: ClusterBackupBackend["readFiles"] = (_settings, label, request) =>
    this.files.read(label, request);

  /** Records that the nodes have created the volumes of their tasks. */
  createVolumes(): void {
    const { volumePin } = this.#model.state;
    for (const pin of volumePin.values())
      volumePin.set(
        pin.id,
        mapCurrent(pin, () => ({ presence: "present" })),
      );
  }

  /** Carries out the requested run, if there is one. */
  readonly work = (): void => {
    const backup = clusterBackupOf(this.#model.state);
    if (backup?.run === undefined) return;
    if (this.error === undefined) this.writeIndex();
    const result = this.error === undefined ? {} : { failure: this.error };
    this.#apply(finishRun({ id: backup.run.id, repository: backup.repository }, result, this.#model.nowMs));
  };

  /** Saves all stacks and images, and leaves the state as an index has it. */
  writeIndex(): void {
    const { state } = this.#model;
    const backup = clusterBackupOf(state);
    if (backup?.run === undefined) throw new Error("no run was requested");
    const ref = { id: backup.run.id, repository: backup.repository };
    for (const [stack, data] of dataByStack(state, backup)) {
      const plan = planStack(this.#model.world(), stack, data, false);
      const failure = this.failures.get(stack);
      const result =
        plan.kind === "proceed" && failure === undefined
          ? { entry: this.#save(backup, plan) }
          : { failure: failure ?? (plan.kind === "proceed" ? "" : plan.reason) };
      this.#apply(recordStack(ref, stack, result));
    }
    const images = imagesToSave(state, clusterBackupOf(state) ?? backup).map(({ reference, config }) => ({
      reference,
      snapshot: this.#store(reference, config.sizeBytes),
    }));
    this.#apply(prepareIndex(ref, images, new Set(this.#snapshots.map(({ id }) => id))));
    const snapshots = entriesOf(clusterBackupOf(state) ?? backup).flatMap(snapshotsOf);
    const tags = indexTags(this.#indexes, { writerId: "cluster", runId: ref.id, snapshots });
    this.#indexes.push({ id: `index${this.#indexes.length}`, atMs: this.#model.nowMs, label: INDEX_LABEL, tags });
  }

  #save(backup: ClusterBackup, { stack, versions, data }: StackPlan): StackEntry {
    const { large = [], small = [] } = Object.groupBy(data, (one) =>
      isTooLarge(backup, one, this.#factsOf(one.source)) ? "large" : "small",
    );
    const saved = small.map((one): SavedData => {
      const { kind, name, node, source } = one;
      const bytes = this.#factsOf(source).diskBytes;
      const previous = findSaved(backup, { kind, name, node });
      const held = heldAfter(previous, bytes, backup.run?.isForced === true);
      const isLive = this.live.has(source);
      const soundness = {
        consistency: isLive ? ("live" as const) : ("moment" as const),
        ...liveDatabaseFields(isLive && !this.plainFiles.has(source) ? "PostgreSQL" : undefined, previous),
      };
      return {
        kind,
        name,
        node,
        bytes,
        diskBytes: bytes,
        snapshot: this.#store(labelOf({ kind, name, node }), bytes, {
          ...writtenByOf(this.#model.state, one),
          ...soundness,
        }),
        ...soundness,
        ...(held && { held }),
      };
    });
    const largeFolders = large.map(({ kind, name, node }) => ({
      kind,
      name,
      node,
      diskBytes: this.#factsOf(name).diskBytes,
    }));
    const warnings = [this.warnings.get(stack) ?? [], stackMomentWarnings(saved)].flat();
    return { atMs: this.#model.nowMs, versions, data: saved, largeFolders, ...(warnings.length > 0 && { warnings }) };
  }

  #factsOf(source: string): { readonly kind: "folder"; readonly diskBytes: number; readonly isEmpty: boolean } {
    const diskBytes = this.bytes.get(source) ?? DEFAULT_BYTES;
    return { kind: "folder", diskBytes, isEmpty: diskBytes === 0 };
  }

  #store(label: string, bytes: number, marks: Partial<Snapshot> = {}): string {
    const id = `cc${String(this.#snapshots.length + 1).padStart(6, "0")}`;
    this.#snapshots.push({ id, atMs: this.#model.nowMs, bytes, label, ...marks });
    return id;
  }

  #open(): void {
    if (this.error !== undefined) throw new DavitError("unavailable", this.error);
  }

  #apply(update: Update): void {
    applyChanges(this.#model.state, update(this.#model.state).changes);
  }
}

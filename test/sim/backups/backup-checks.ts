// Checks the backups of the whole cluster against the writes that the containers have made (B1 to B4).

import { INDEX_LABEL, newestIndex } from "#core/backups/cluster/repository.ts";
import type { ClusterBackup, DataName, StackEntry } from "#core/model/cluster/cluster-backup.ts";
import { findCluster, type State, versionKey } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { StoreFile } from "../fakes/sim-store.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import { BaseObserver } from "../world/simulation.ts";
import type { SimRepository, StoredSnapshot } from "./repository.ts";
import type { Write, WriteLog } from "./stack-data.ts";

/** What lasts from one cluster to the one that is rebuilt from it. */
export type BackupHistory = {
  readonly findings: ViolationRecorder;
  readonly repository: SimRepository;
  readonly log: WriteLog;
  /** The number of the last write before the request of each run. */
  readonly requests: Map<string, number>;
};

export type Index = { readonly id: string; readonly file: StoreFile; readonly backup: ClusterBackup };

export function readNewestIndex(repository: SimRepository): Index | undefined {
  const listing = [...repository.snapshots.values()].sort((a, b) => a.atMs - b.atMs);
  return readIndex(repository, repository.snapshots.get(newestIndex(listing)?.id ?? ""));
}

function readIndex({ states }: SimRepository, snapshot: StoredSnapshot | undefined): Index | undefined {
  const file = snapshot?.label === INDEX_LABEL ? states.get(snapshot.content.join("")) : undefined;
  const backup = file && findCluster(file.state)?.backup;
  return snapshot && file && backup && { id: snapshot.id, file, backup };
}

/** Returns the writes that the entry has, by the name of their volume or folder. */
export function savedWritesOf(
  { snapshots }: SimRepository,
  entry: StackEntry | undefined,
): ReadonlyMap<DataName["name"], ReadonlySet<number>> {
  const numbersIn = (snapshot = ""): ReadonlySet<number> => new Set(snapshots.get(snapshot)?.content.map(Number));
  return new Map(entry?.data.map(({ name, snapshot }) => [name, numbersIn(snapshot)]));
}

/** Returns the release of each service that the entry names, unless its version is no longer kept. */
export function releasesOf(state: State, entry: StackEntry | undefined): ReadonlyMap<string, number> {
  const specs = (entry?.versions ?? []).flatMap(
    ({ id, version }) => state.serviceVersion.get(versionKey(id, version))?.spec ?? [],
  );
  return new Map(specs.map(({ name, template }) => [name, Number(template.container.env["RELEASE"])]));
}

export class BackupChecks extends BaseObserver {
  readonly #history: BackupHistory;
  #last: ClusterBackup | undefined;

  constructor(history: BackupHistory, state: State) {
    super();
    this.#history = history;
    this.#last = findCluster(state)?.backup;
    history.repository.onChange = () => this.#checkIndexes();
  }

  override commitSubmitted(_coordinator: RunningCoordinator, { changes }: Commit): void {
    const { requests, log } = this.#history;
    for (const change of changes) {
      const run = change.op === "put" && change.kind === "cluster" ? change.record.backup?.run : undefined;
      if (run !== undefined && !requests.has(run.id)) requests.set(run.id, log.count);
    }
  }

  override commitPersisted(_coordinator: RunningCoordinator, _commit: Commit, _revision: number, state: State): void {
    const [before, backup] = [this.#last, findCluster(state)?.backup];
    this.#last = backup;
    if (backup === undefined || backup === before) return;
    for (const { stack, entry, failure } of backup.stacks) {
      const earlier = before?.stacks.find((one) => one.stack === stack);
      const isSame = snapshotsIn(entry) === snapshotsIn(earlier?.entry);
      if (failure !== undefined && earlier?.entry !== undefined)
        this.#history.findings.check("B3 failed stack", isSame, () => `${stack} has lost its entry: ${failure}`);
      if (entry !== undefined && !isSame) this.#checkEntry(state, stack, entry);
    }
    const { lastRun } = backup;
    if (lastRun !== undefined && lastRun.id !== before?.lastRun?.id && lastRun.failure === undefined)
      this.#checkRun(lastRun.id, backup);
  }

  #checkIndexes(): void {
    const { findings, repository } = this.#history;
    const { snapshots, expired } = repository;
    const newest = readNewestIndex(repository);
    for (const snapshot of snapshots.values()) {
      const index = readIndex(repository, snapshot);
      if (index === undefined || (expired.has(index.id) && index.id !== newest?.id)) continue;
      const { stacks, images } = index.backup;
      const named = [...stacks.flatMap(({ entry }) => entry?.data ?? []), ...images].flatMap(
        (one) => one.snapshot ?? [],
      );
      const gone = named.find((id) => !snapshots.has(id));
      const name = expired.size > 0 ? "B1 index after a removal" : "B1 index";
      findings.check(name, gone === undefined, () => `the index ${index.id} names ${gone}, which is gone`);
    }
  }

  /** A stack with a failure is exempt, because `davit backup` then fails and names it. */
  #checkRun(runId: string, { stacks }: ClusterBackup): void {
    const { findings, repository, log, requests } = this.#history;
    const index = readNewestIndex(repository);
    const isOwn = index?.backup.run?.id === runId;
    findings.check("B2 newest index", isOwn, () => `a run has succeeded, but the index ${index?.id} is not its own`);
    const earlier = log.writes.filter(({ number }) => number <= (requests.get(runId) ?? Infinity));
    for (const [stack, writes] of Map.groupBy(earlier, (write) => write.stack)) {
      if (stacks.some((one) => one.stack === stack && one.failure !== undefined)) continue;
      const saved = savedWritesOf(repository, index?.backup.stacks.find((one) => one.stack === stack)?.entry);
      const lost = writes.find(({ source, number }) => saved.get(source)?.has(number) !== true);
      findings.check("B2 writes", lost === undefined, () => `a run has succeeded without ${describe(lost)}`);
    }
  }

  #checkEntry(state: State, stack: string, entry: StackEntry): void {
    const { findings, repository, log } = this.#history;
    const data = entry.data.filter(({ snapshot }) => snapshot !== undefined);
    const saved = savedWritesOf(repository, { ...entry, data });
    const writes = log.writes.filter(({ source }) => saved.has(source));
    const isSaved = ({ source, number }: Write): boolean => saved.get(source)?.has(number) === true;
    const releases = releasesOf(state, entry);
    const newer = writes.find((write) => write.release > (releases.get(write.service) ?? Infinity) && isSaved(write));
    findings.check("B4 versions", newer === undefined, () => `${describe(newer)} is from a version after its entry's`);
    if (findings.exempts("B4 entry with a warning", entry.warnings !== undefined)) return;
    const [last, missing] = [writes.findLast(isSaved), writes.find((write) => !isSaved(write))];
    findings.check(
      new Set(data.map(({ node }) => node)).size > 1 ? "B4 moment across nodes" : "B4 moment on one node",
      (last?.number ?? 0) < (missing?.number ?? Infinity),
      () => `the entry of ${stack} has ${describe(last)}, but lacks the earlier ${describe(missing)}`,
    );
  }
}

function snapshotsIn(entry: StackEntry | undefined): string | undefined {
  return entry?.data.map(({ snapshot }) => snapshot).join();
}

function describe(write: Write | undefined): string {
  return `write ${write?.number} to ${write?.source}`;
}

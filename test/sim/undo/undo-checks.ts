// Checks the rollback of a stack with its data against the containers and the disks of the hosts (U1 to U5). It takes
// neither the backup nor the list of data from davit's record of the rollback.

import { dataRollbackOf } from "#core/facts/cluster/data-rollbacks.ts";
import { deploymentsOf } from "#core/facts/cluster/deployments.ts";
import { updateBackupsOf } from "#core/facts/cluster/update-backups.ts";
import { isStoredAsLost } from "#core/facts/nodes/nodes.ts";
import type { StackEntry } from "#core/model/cluster/cluster-backup.ts";
import type { DataRollback } from "#core/model/cluster/data-rollback.ts";
import { isImageVolumeName } from "#core/model/services/mounts.ts";
import { type State, volumeByName } from "#core/model/world.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import type { Commit } from "#ports/store.ts";
import type { BackedUpCluster } from "../backups/backed-up-cluster.ts";
import type { BackupHistory } from "../backups/backup-checks.ts";
import { sourcesOf, writerOf } from "../backups/stack-data.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import { type Release, STACK } from "./releases.ts";

/** `files` is the folder that had the data when the update was requested, and `before` is what it had then. */
type Place = {
  readonly host: Host;
  readonly source: string;
  readonly files: readonly string[];
  readonly before: readonly string[];
};

/** A bad update, from its first request until it is undone. */
type Update = {
  readonly good: Release;
  readonly places: readonly Place[];
  deployments: number;
  /** What davit has recorded with the first deployment. Without `isMade`, the entry is a nightly one. */
  backup?: { readonly isMade: boolean; readonly entry: StackEntry | undefined; readonly expiredCount: number };
  /** The number of the last write before the new code first ran. */
  lastOldWrite?: number;
  /** The highest number of a deployment that the user's own commands explain while a rollback prepares. */
  usersDeployment: number;
  /** The tasks that existed when the rollback began to stop them. */
  stoppedTaskIds?: ReadonlySet<string>;
  readonly lostHosts: Set<Host>;
};

export class UndoChecks extends BaseObserver {
  readonly #world: BackedUpCluster;
  readonly #history: Omit<BackupHistory, "requests">;
  /** The names under which davit says that it has kept newer data. */
  readonly #keptNames = new Set<string>();
  #update: Update | undefined;
  #rollback: DataRollback | undefined;

  constructor(world: BackedUpCluster, history: Omit<BackupHistory, "requests">) {
    super();
    this.#world = world;
    this.#history = history;
  }

  /** The release must be running. */
  beginUpdate(good: Release): void {
    const { cluster, data } = this.#world;
    const places = cluster.nodes.flatMap((host) =>
      host.engine.running.flatMap(sourcesOf).map((source) => {
        const files = data.findOrCreate(host, source);
        return { host, source, files, before: [...files] };
      }),
    );
    this.#update = { good, places, deployments: 0, usersDeployment: 0, lostHosts: new Set() };
  }

  /** Whether faults have left the update without a backup to which its data may return. */
  get lacksBackup(): boolean {
    return !isUsable(this.#update?.backup?.entry);
  }

  allowDeployment(): void {
    if (this.#update !== undefined) this.#update.usersDeployment += 1;
  }

  endUpdate(): void {
    const { cluster, data } = this.#world;
    const { findings, log } = this.#history;
    this.#update = undefined;
    const listed = [...this.#keptNames].filter((name) => isHostPath(name) || volumeByName(cluster.state, name));
    const writesIn = (names: readonly string[]): ReadonlySet<string> =>
      new Set(cluster.nodes.flatMap((host) => names.flatMap((name) => data.find(host, name) ?? [])));
    const found = writesIn([...new Set(log.writes.map(({ source }) => source)), ...listed]);
    const lost = log.writes.find(({ number }) => !found.has(`${number}`));
    findings.check(
      "U4 writes",
      lost === undefined,
      () => `write ${lost?.number} to ${lost?.source} is neither in the current nor in the kept data`,
    );
  }

  override commitPersisted(_coordinator: RunningCoordinator, commit: Commit, _revision: number, state: State): void {
    const [before, rollback, update] = [this.#rollback, dataRollbackOf(state, STACK), this.#update];
    this.#rollback = rollback;
    if (update === undefined) return;
    this.#noteBackup(update, commit, state);
    if (update.stoppedTaskIds !== undefined)
      for (const host of this.#world.cluster.nodes) if (isStoredAsLost(state, host.id)) update.lostHosts.add(host);
    if (rollback === undefined || (rollback.id === before?.id && rollback.stage === before.stage)) return;
    this.#world.cluster.simulation.journal.write("rollback", `${rollback.stage} ${rollback.failure ?? ""}`);
    for (const name of rollback.items.flatMap(({ keptAs }) => keptAs ?? [])) this.#keptNames.add(name);
    if (rollback.stage === "preparing") update.usersDeployment = newestDeploymentOf(state);
    if (rollback.stage === "stopping") update.stoppedTaskIds = new Set(state.task.keys());
    if (rollback.stage === "starting") this.#checkReturnedData(update);
    if (rollback.stage === "failed") this.#checkFailure(update, rollback, state);
  }

  override containerStarted(_host: Host, container: SimContainer): void {
    const { findings, log } = this.#history;
    const update = this.#update;
    if (update === undefined) return;
    if (update.stoppedTaskIds !== undefined) findings.count("U1 start");
    if (update.lastOldWrite !== undefined || isOf(update.good, container)) return;
    update.lastOldWrite = log.count;
    findings.check("U2 backup first", update.backup !== undefined, () => `${container.name} runs before any backup`);
  }

  /** Must be called after every event. A task from before the stop needs all newer data, and a later one none. */
  poll(): void {
    const { findings } = this.#history;
    const update = this.#update;
    if (update?.stoppedTaskIds === undefined) return;
    const exchanged = update.places.filter((place) => this.#isExchanged(place));
    for (const host of this.#world.cluster.nodes)
      for (const container of host.engine.running) {
        const report = (what: string): void => findings.report("U1", `${container.name} runs on ${host.name} ${what}`);
        if (!update.stoppedTaskIds.has(container.request?.task.taskId ?? "")) {
          const newer = update.places.find((place) => !exchanged.includes(place));
          if (newer !== undefined) report(`before ${newer.source} is back`);
          if (!isOf(update.good, container)) report("with the newer code");
        } else if (exchanged.length > 0) {
          const own = exchanged.find((place) => place.host === host);
          if (!findings.exempts("U1 task on a lost node", update.lostHosts.has(host) && own === undefined))
            report(`since before the stop, and ${(own ?? exchanged[0])?.source} has been exchanged`);
        }
      }
  }

  #noteBackup(update: Update, { events }: Commit, state: State): void {
    if (!events.some(({ type }) => type === "stack.backed_up" || type === "stack.not_backed_up")) return;
    const entry = updateBackupsOf(deploymentsOf(state, STACK)).at(-1)?.entry;
    // The coordinator has not learnt of this commit yet, so it still has the attempt.
    const isMade = isUsable(this.#world.backend?.updateBackupOf(STACK)?.entry);
    update.deployments += 1;
    update.backup ??= { isMade, entry, expiredCount: this.#history.repository.expired.size };
  }

  #isExchanged({ host, source, files }: Place): boolean {
    return this.#world.data.find(host, source) !== files;
  }

  #checkReturnedData({ places, backup, deployments, lastOldWrite = Infinity }: Update): void {
    const { findings, repository } = this.#history;
    const returned = new Set(places.flatMap(({ host, source }) => this.#world.data.find(host, source) ?? []));
    const last = Math.max(0, ...[...returned].map(Number));
    if (repository.expired.size > (backup?.expiredCount ?? 0)) findings.count("U2 after a removal");
    findings.check(
      deployments >= 3 ? "U2 three deployments" : "U2 one deployment",
      last <= lastOldWrite,
      () => `the data is back with write ${last}, but the new code first ran after write ${lastOldWrite}`,
    );
    if (!findings.exempts("U3 update without a backup", backup?.isMade !== true))
      for (const { source, before } of places) {
        const lost = before.find((write) => !returned.has(write));
        findings.check(`U3 ${kindOf(source)}`, lost === undefined, () => `${source} is back without write ${lost}`);
      }
    if (findings.exempts("U1 backup with a warning", backup?.entry?.warnings !== undefined)) return;
    const missing = places.flatMap(({ files }) => files).find((write) => Number(write) < last && !returned.has(write));
    const volumeHosts = new Set(places.flatMap(({ host, source }) => (kindOf(source) === "named volume" ? host : [])));
    if (volumeHosts.size > 1) findings.count("U1 moment across nodes");
    if (missing !== undefined) findings.report("U1", `the data is back with write ${last}, but without ${missing}`);
  }

  #checkFailure(
    { places, stoppedTaskIds, usersDeployment }: Update,
    { id, failure }: DataRollback,
    state: State,
  ): void {
    const hasReturnedCode = newestDeploymentOf(state) > usersDeployment;
    this.#history.findings.check(
      "U5 failed",
      stoppedTaskIds === undefined && !hasReturnedCode && !places.some((place) => this.#isExchanged(place)),
      () => `the rollback ${id} has changed the stack, and then failed: ${failure}`,
    );
  }
}

export function isOf(release: Release, container: SimContainer): boolean {
  const writer = writerOf(container);
  return release.get(writer.service) === writer.release;
}

function newestDeploymentOf(state: State): number {
  return deploymentsOf(state, STACK).at(-1)?.number ?? 0;
}

/** On a full disk, data is read live. */
function isUsable(entry: StackEntry | undefined): boolean {
  return entry?.data.every(({ consistency }) => consistency !== "live") === true;
}

function kindOf(source: string): "named volume" | "image's volume" | "host folder" {
  if (isHostPath(source)) return "host folder";
  return isImageVolumeName(source) ? "image's volume" : "named volume";
}

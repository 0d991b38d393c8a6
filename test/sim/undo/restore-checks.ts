// Checks the restore of a stack, and the copy of its data to another one, against the containers and the disks of the
// hosts (U7 to U9). The data that it expects is that of the snapshots in the repository.

import { deepEqual } from "#core/base/canonical.ts";
import { dataRollbackOf } from "#core/facts/cluster/data-rollbacks.ts";
import { isStoredAsLost } from "#core/facts/nodes/nodes.ts";
import type { DataRollback } from "#core/model/cluster/data-rollback.ts";
import type { State } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import type { BackedUpCluster } from "../backups/backed-up-cluster.ts";
import type { BackupHistory } from "../backups/backup-checks.ts";
import { sourcesOf, writerOf } from "../backups/stack-data.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import { STACK } from "./releases.ts";

/** Each service has at most one. `files` is the folder that had its data at the request. */
type Place = {
  readonly stack: string;
  readonly service: string;
  readonly host: Host;
  readonly source: string;
  readonly files: readonly string[];
};

type Restore = {
  readonly stack: string;
  readonly snapshots: readonly string[];
  readonly own: readonly Place[];
  readonly others: readonly Place[];
  readonly versions: unknown;
  readonly lostHosts: Set<Host>;
  /** The tasks that existed when the restore began to stop them. */
  stoppedTaskIds?: ReadonlySet<string>;
};

export class RestoreChecks extends BaseObserver {
  readonly #world: BackedUpCluster;
  readonly #history: Omit<BackupHistory, "requests">;
  #restore: Restore | undefined;
  #stage: string | undefined;

  constructor(world: BackedUpCluster, history: Omit<BackupHistory, "requests">) {
    super();
    this.#world = world;
    this.#history = history;
  }

  /** All stacks must be running. `snapshots` are those of one backup of the shop. */
  begin(stack: string, snapshots: readonly string[]): void {
    const { cluster, data } = this.#world;
    const places = cluster.nodes.flatMap((host) =>
      host.engine.running.flatMap((container) =>
        sourcesOf(container).map((source) => ({
          ...writerOf(container),
          host,
          source,
          files: data.findOrCreate(host, source),
        })),
      ),
    );
    const { own = [], others = [] } = Object.groupBy(places, (place) => (place.stack === stack ? "own" : "others"));
    this.#restore = { stack, snapshots, own, others, versions: versionsIn(cluster.state), lostHosts: new Set() };
    this.#stage = undefined;
  }

  end(): void {
    const { others = [], versions } = this.#restore ?? {};
    this.#restore = undefined;
    const changed = others.find((place) => this.#isExchanged(place));
    const isSame = changed === undefined && deepEqual(versions, versionsIn(this.#world.cluster.state));
    this.#history.findings.check(
      "U9 other stack",
      isSame,
      () => `the restore has changed ${changed?.source ?? "the code"}`,
    );
  }

  override commitPersisted(_coordinator: RunningCoordinator, _commit: Commit, _revision: number, state: State): void {
    const restore = this.#restore;
    const rollback = dataRollbackOf(state, restore?.stack);
    if (restore === undefined || rollback?.restore === undefined) return;
    if (restore.stoppedTaskIds !== undefined)
      for (const host of this.#world.cluster.nodes) if (isStoredAsLost(state, host.id)) restore.lostHosts.add(host);
    if (rollback.stage === this.#stage) return;
    this.#stage = rollback.stage;
    this.#world.cluster.simulation.journal.write("restore", `${rollback.stage} ${rollback.failure ?? ""}`);
    if (rollback.stage === "stopping") restore.stoppedTaskIds = new Set(state.task.keys());
    if (rollback.stage === "starting") this.#checkData(restore, rollback);
    const isChanged = restore.stoppedTaskIds !== undefined || restore.own.some((place) => this.#isExchanged(place));
    if (rollback.stage === "failed" && isChanged)
      this.#history.findings.report("U5", "a restore has changed the stack, and then failed");
  }

  override containerStarted(_host: Host, container: SimContainer): void {
    if (this.#restore?.stoppedTaskIds !== undefined && writerOf(container).stack === STACK)
      this.#history.findings.count("U7 start");
  }

  /** Must be called after every event. */
  poll(): void {
    const { findings } = this.#history;
    const restore = this.#restore;
    if (restore?.stoppedTaskIds === undefined) return;
    const { stack, own, stoppedTaskIds, lostHosts } = restore;
    const exchanged = own.filter((place) => this.#isExchanged(place));
    for (const host of this.#world.cluster.nodes)
      for (const container of host.engine.running.filter((one) => writerOf(one).stack === stack)) {
        const report = (what: string): void => findings.report("U7", `${container.name} runs on ${host.name} ${what}`);
        const isHere = exchanged.some((place) => place.host === host);
        if (stoppedTaskIds.has(container.request?.task.taskId ?? "")) {
          if (exchanged.length > 0 && !findings.exempts("U1 task on a lost node", lostHosts.has(host) && !isHere))
            report(`since before the stop, and ${exchanged[0]?.source} has been exchanged`);
        } else if (stack !== STACK) report("although a copy stays stopped");
        else if (exchanged.length < own.length) report("before all data is back");
      }
  }

  #isExchanged({ host, source, files }: Place): boolean {
    return this.#world.data.find(host, source) !== files;
  }

  #checkData({ stack, snapshots, own, others }: Restore, { items }: DataRollback): void {
    const { findings, repository } = this.#history;
    const { data } = this.#world;
    for (const { service, host, source, files } of own) {
      const origin = [...own, ...others].find((place) => place.stack === STACK && place.service === service);
      const labels = [origin?.source, `${origin?.host.name}:${origin?.source}`, `${STACK}_${service}:/data`];
      const saved = snapshots.map((id) => repository.snapshots.get(id)).find((one) => labels.includes(one?.label));
      const isRight = saved !== undefined && deepEqual(data.find(host, source), saved.content);
      findings.check(
        stack === STACK ? "U8 restore" : "U8 copy",
        isRight,
        () => `${source} does not have ${saved?.id} of ${origin?.source}`,
      );
      const isKept = items.some(({ keptAs = "" }) => deepEqual(data.find(host, keptAs) ?? [], files));
      findings.check("U8 kept", isKept, () => `the newer data of ${source} is not kept`);
    }
  }
}

function versionsIn(state: State): unknown {
  return [...state.service.values()].map(({ id, version, forceUpdateCount }) => [id, version, forceUpdateCount]).sort();
}

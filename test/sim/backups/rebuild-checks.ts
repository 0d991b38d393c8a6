// Checks a cluster that is rebuilt from an index, by what is on the disks of its hosts (B5 to B7).

import { entriesOf } from "#core/backups/cluster/entries.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { currentRolloutOf, isPausedByFailure } from "#core/facts/services/rollouts.ts";
import type { Service } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import type { BackedUpCluster } from "./backed-up-cluster.ts";
import { type BackupHistory, type Index, releasesOf, savedWritesOf } from "./backup-checks.ts";
import { sourcesIn, sourcesOf, writerOf } from "./stack-data.ts";

export class RebuildChecks extends BaseObserver {
  /** True until the user says that the old hosts are off. */
  isRehearsal = true;
  /** The folders at whose place a new host had other files. The rest of their stacks may start. */
  readonly occupied = new Set<string>();
  readonly #world: BackedUpCluster;
  readonly #history: BackupHistory;
  readonly #saved: ReadonlyMap<string, ReadonlySet<number>>;
  readonly #releases: ReadonlyMap<string, number>;
  /** The data that had writes when the index's run was requested, and has no backup. */
  readonly #unsaved: ReadonlySet<string>;
  /** The services that the entry names with a failed version. As in the old cluster, they may get an earlier one. */
  readonly #failedServices: ReadonlySet<string>;
  readonly #placedTaskIds = new Set<string>();

  /** The writes that the index lacks leave the log, because they are gone with the old hosts. */
  constructor(world: BackedUpCluster, history: BackupHistory, { backup, file }: Index) {
    super();
    const { repository, log, requests } = history;
    this.#world = world;
    this.#history = history;
    this.#saved = new Map(backup.stacks.flatMap(({ entry }) => [...savedWritesOf(repository, entry)]));
    this.#releases = new Map(backup.stacks.flatMap(({ entry }) => [...releasesOf(file.state, entry)]));
    const versions = entriesOf(backup).flatMap((entry) => entry.versions);
    const failed = file.state.service.values().filter((service) => {
      const rollout = currentRolloutOf(file.state, service);
      const isNamed = versions.some(({ id, version }) => id === service.id && version === service.version);
      return isNamed && rollout !== undefined && isPausedByFailure(rollout);
    });
    this.#failedServices = new Set(failed.map(({ name }) => name));
    const earlier = log.writes.filter(({ number }) => number <= (requests.get(backup.run?.id ?? "") ?? 0));
    this.#unsaved = new Set(earlier.map(({ source }) => source)).difference(this.#saved);
    log.writes = log.writes.filter(({ source, number }) => this.#saved.get(source)?.has(number));
    repository.onWrite = () => this.#checkIsConfirmed("writes to the repository");
  }

  hasWrites(source: string): boolean {
    return (this.#saved.get(source)?.size ?? 0) > 0;
  }

  /** Describes a service that does not run. One with data that no entry names may wait for it. */
  unmetCondition(): string | undefined {
    const { state, nodes } = this.#world.cluster;
    const running = nodes.flatMap(({ engine }) => engine.running).map((container) => writerOf(container).service);
    const lacksBackup = (service: Service): boolean =>
      sourcesIn(specOf(state, service).template.container).some((source) => !this.#saved.has(source));
    const stopped = state.service.values().find((service) => !running.includes(service.name) && !lacksBackup(service));
    if (stopped === undefined) return undefined;
    const tasks = [...state.task.values()].filter(({ serviceId }) => serviceId === stopped.id);
    return `${stopped.name} does not run: ${tasks.flatMap(({ waitReason }) => waitReason ?? []).join("; ")}`;
  }

  poll(): void {
    if (!this.isRehearsal) return;
    this.#history.findings.count("B7 rehearsal");
    if (this.#world.data.snapshots.size > 0) this.#checkIsConfirmed("makes a volume's own backup");
  }

  override commitPersisted(
    _coordinator: RunningCoordinator,
    { changes }: Commit,
    _revision: number,
    state: State,
  ): void {
    for (const change of changes) {
      if (change.op !== "put" || change.kind !== "task") continue;
      const { id, nodeId, serviceId } = change.record;
      if (!state.node.has(nodeId ?? "") || this.#placedTaskIds.has(id)) continue;
      this.#placedTaskIds.add(id);
      const { name, stack } = state.service.get(serviceId) ?? {};
      const [absent] = [...state.service.values()].flatMap((one) =>
        one.stack === stack ? this.#absentOf(state, one) : [],
      );
      this.#history.findings.check(
        "B5 placed",
        absent === undefined,
        () => `${name} is placed before ${absent} is back`,
      );
    }
  }

  override containerStarted(host: Host, container: SimContainer): void {
    const { findings } = this.#history;
    const { service, release } = writerOf(container);
    this.#checkIsConfirmed(`starts ${container.name}`);
    for (const source of sourcesOf(container))
      findings.check(
        "B5 started",
        !this.#unsaved.has(source) && this.#isBack(host, source),
        () => `${container.name} starts on ${host.name} without the data of ${source}`,
      );
    const wanted = this.#releases.get(service);
    if (wanted === undefined || findings.exempts("B6 failed update", this.#failedServices.has(service))) return;
    findings.check("B6 version", release === wanted, () => `${service} runs release ${release}, and not ${wanted}`);
  }

  #checkIsConfirmed(what: string): void {
    if (this.isRehearsal) this.#history.findings.report("B7", `a rehearsal ${what}`);
  }

  /** Names the service's data and stored image, as far as they are not back. */
  #absentOf(state: State, service: Service): readonly string[] {
    const { cluster, blobs } = this.#world;
    const { container } = specOf(state, service).template;
    const image = state.image.values().find(({ reference }) => reference === container.image);
    const sources = sourcesIn(container).filter(
      (source) => !this.occupied.has(source) && !cluster.nodes.some((host) => this.#isBack(host, source)),
    );
    return image === undefined || blobs.hasLayersOf(image) ? sources : [...sources, image.name];
  }

  #isBack(host: Host, source: string): boolean {
    const present = new Set(this.#world.data.find(host, source)?.map(Number));
    return this.#saved.get(source)?.isSubsetOf(present) ?? true;
  }
}

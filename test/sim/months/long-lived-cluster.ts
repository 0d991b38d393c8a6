// Builds the cluster that runs for months: three nodes, and all controllers that need no real host. It counts what
// happens in it, and measures everything that can grow.

import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { type Command, withAudit } from "#core/commands/base/command.ts";
import { guarded } from "#core/confinement/guard.ts";
import type { Commit } from "#ports/store.ts";
import { reportLoggedBugs } from "../checks/logged-bugs.ts";
import { ViolationRecorder } from "../checks/violation.ts";
import { addVolumeControllers } from "../volumes/run-seed.ts";
import { VolumeModel } from "../volumes/volume-model.ts";
import { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import { createControllers } from "./controllers.ts";
import { measureHeap } from "./heap.ts";
import { RealDatabase } from "./real-database.ts";
import { SimBlobStore, StoredImages } from "./stored-images.ts";

const COMMAND_TIMEOUT_MS = 30_000;

type Size = readonly [name: string, value: number];

export class LongLivedCluster extends BaseObserver {
  readonly cluster = new Cluster({ seed: "months", nodes: 3, hasOldAgents: false });
  readonly volumes = new VolumeModel(this.cluster);
  readonly blobs: SimBlobStore;
  /** How often each activity has happened. Each type of event is one. */
  readonly activities = new Map<string, number>();
  readonly #folder: string;
  readonly #database: RealDatabase;
  readonly #findings = new ViolationRecorder(() => this.cluster.simulation.nowMs);

  /** `folder` becomes the coordinator's data folder. */
  constructor(folder: string) {
    super();
    const { cluster } = this;
    const { simulation, machine } = cluster;
    this.#folder = folder;
    this.#database = new RealDatabase(folder, cluster.state);
    this.blobs = new SimBlobStore(join(folder, "images"));
    simulation.peerIntervalMs = 30_000;
    simulation.observers.push(this, this.volumes, this.#database);
    reportLoggedBugs(simulation.journal, this.#findings);
    const images = new StoredImages(cluster, this.blobs);
    addVolumeControllers(cluster, this.volumes, {
      userChose: () => {},
      snapshotForgotten: () => this.count("old volume backup removed"),
      delete: (host, name) => this.volumes.diskOf(host).entries.delete(name),
    });
    const volumeControllers = machine.moreControllers;
    machine.moreControllers = (context, lifetime, coordinator) => [
      ...volumeControllers(context, lifetime, coordinator),
      ...images.controllers(context),
      ...createControllers(cluster, context, lifetime, (activity) => this.count(activity)),
    ];
    cluster.start();
  }

  count(activity: string): void {
    this.activities.set(activity, (this.activities.get(activity) ?? 0) + 1);
  }

  override commitPersisted(_coordinator: RunningCoordinator, { events, changes }: Commit): void {
    for (const { type } of events) this.count(type);
    if (changes.some(({ kind, op }) => kind === "volumeReplica" && op === "put")) this.count("second copy updated");
    if (changes.some(({ kind, op }) => kind === "issuerKey" && op === "put")) this.count("signing key rotated");
  }

  /** Throws if davit logs a bug. */
  async run(forMs: number, isDone: () => boolean = () => false): Promise<void> {
    const { cluster, blobs } = this;
    const untilMs = cluster.simulation.nowMs + forMs;
    const mustStop = (): boolean => blobs.cleanup !== undefined || isDone();
    while (!cluster.run(untilMs - cluster.simulation.nowMs, mustStop) && !isDone()) await blobs.cleanup;
    await blobs.cleanup;
    if (this.#findings.first !== undefined) throw new Error(this.#findings.first.sentence);
  }

  /** Suspends all machines at once. Their clocks go on, and timers that become due fire when they resume. */
  async suspendUntil(atMs: number): Promise<void> {
    const { simulation, machine, nodes } = this.cluster;
    const forMs = atMs - simulation.nowMs;
    machine.pause(forMs);
    for (const host of nodes) host.suspend(forMs);
    await this.run(forMs);
  }

  /** Runs a user's command as the API does. Throws if it is refused. */
  async command(action: string, command: Command<unknown>): Promise<void> {
    let outcome: { readonly error?: unknown } | undefined;
    this.cluster.machine.command(guarded(withAudit("ci", action, command))).then(
      () => (outcome = {}),
      (error: unknown) => (outcome = { error }),
    );
    await this.run(COMMAND_TIMEOUT_MS, () => outcome !== undefined);
    if (outcome === undefined || "error" in outcome) throw new Error(`${action} failed`, { cause: outcome?.error });
  }

  measureStorage(): ReadonlyMap<string, number> {
    const { simulation, machine, nodes } = this.cluster;
    const files = readdirSync(this.#folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => join(parentPath, name))
      .map((path): Size => [path.slice(this.#folder.length + 1), statSync(path).size]);
    return addUp([
      ...this.#database.measure(machine.file.settings).flatMap(({ table, rows, bytes }): readonly Size[] => [
        [`rows in table ${table}`, rows],
        [`bytes in table ${table}`, bytes],
      ]),
      ...sizesOfFiles("the coordinator's", files),
      ...nodes.flatMap((host) => this.#measureHost(host)),
      ["timers", simulation.scheduler.pendingCount],
      ["volume backups", [...this.volumes.snapshots.values()].flat().length],
    ]);
  }

  measureMemory(): ReadonlyMap<string, number> {
    this.cluster.machine.forgetEndedConnections();
    return addUp(
      [...measureHeap(this)].flatMap(([owner, { objects, bytes }]): readonly Size[] => [
        [`objects held by ${owner}`, objects],
        [`bytes held by ${owner}`, bytes],
      ]),
    );
  }

  /** Tasks and volumes move between the nodes, so the sizes of all nodes have the same names, and are added up. */
  #measureHost(host: Host): readonly Size[] {
    const { containers, images, networks } = host.engine;
    const volumes = [...this.volumes.diskOf(host).entries.values()];
    const files = [...host.files.durable, ...host.files.volatileFiles];
    const histories = volumes.flatMap((volume) => [...volume.files.values()]);
    return [
      ["containers", containers.size],
      ["images", images.size],
      ["networks", networks.size],
      ["volumes", volumes.length],
      ...sizesOfFiles("the agents'", [
        ...files.map(([name, contents]): Size => [name, contents.length]),
        ...histories.map((text): Size => ["volume histories", text.length]),
      ]),
    ];
  }

  close(): void {
    this.#database.close();
  }
}

function addUp(sizes: readonly Size[]): ReadonlyMap<string, number> {
  const totals = new Map<string, number>();
  for (const [name, size] of sizes) totals.set(name, (totals.get(name) ?? 0) + size);
  return totals;
}

/** A file in a folder counts for that folder. */
function sizesOfFiles(owner: string, files: readonly Size[]): readonly Size[] {
  return files.flatMap(([path, bytes]): readonly Size[] => [
    [`files in ${owner} ${path.split("/")[0]}`, 1],
    [`bytes in ${owner} ${path.split("/")[0]}`, bytes],
  ]);
}

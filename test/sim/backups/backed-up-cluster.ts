// Gives a simulated cluster the controllers for volumes, for the backups of the whole cluster and for a rebuild, with the
// models that they work on and the faults of those models.

import type { ClusterBackupBackend } from "#api/backend/cluster-backups.ts";
import { createClusterBackups } from "#coordinator/cluster-backups/cluster-backups.ts";
import { DavitError } from "#core/base/errors.ts";
import { reportLoggedBugs } from "../checks/logged-bugs.ts";
import { addVolumeControllers } from "../volumes/run-seed.ts";
import type { DataWitness } from "../volumes/volume-clients.ts";
import { type Fault, fault } from "../workload/faults.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import type { BackupHistory } from "./backup-checks.ts";
import { SimBackupClient } from "./backup-client.ts";
import { MemoryBlobs } from "./memory-blobs.ts";
import { NodeBackups } from "./node-backups.ts";
import type { SimRepository } from "./repository.ts";
import { StackData } from "./stack-data.ts";

const PACK_STATE_MS = 100;

export const BACKUP_FAULT_NAMES = [
  "repository full",
  "repository absent",
  "repository unreachable",
  "answers lost",
  "node's disk full",
  "node's disk unreadable",
] as const;

export class BackedUpCluster {
  readonly cluster: Cluster;
  readonly data: StackData;
  readonly blobs = new MemoryBlobs();
  /** That of the coordinator that started last. */
  backend: ClusterBackupBackend | undefined;
  readonly #repository: SimRepository;
  #lostAnswerShare = 0;

  constructor(cluster: Cluster, history: Omit<BackupHistory, "requests">) {
    const { simulation } = cluster;
    this.cluster = cluster;
    this.data = new StackData(cluster, history.log);
    this.#repository = history.repository;
    simulation.peerIntervalMs = 30_000;
    simulation.observers.push(this.data);
    reportLoggedBugs(simulation.journal, history.findings);
    for (const host of cluster.nodes) host.fetchImage = async (reference) => this.#fetchImage(host, reference);
    this.#addControllers();
  }

  #addControllers(): void {
    const { cluster, data, blobs } = this;
    const [{ machine }, repository] = [cluster, this.#repository];
    const nodes = new NodeBackups(data, repository);
    const losesAnswer = (): boolean => machine.chance.happens(this.#lostAnswerShare);
    const witness: DataWitness = {
      userChose: () => {},
      snapshotForgotten: () => {},
      delete: (host, name) => data.diskOf(host).entries.delete(name),
    };
    addVolumeControllers(cluster, data, witness, (context, lifetime, shared) => {
      const encryptedState = async (): Promise<Uint8Array> => {
        await context.clock.sleep(machine.chance.exponential(PACK_STATE_MS));
        const text = `state ${repository.states.size}`;
        repository.states.set(text, machine.file.copy());
        await context.clock.sleep(machine.chance.exponential(PACK_STATE_MS));
        return Buffer.from(text);
      };
      const client = new SimBackupClient({ cluster, nodes, repository, losesAnswer }, lifetime);
      const { backend, controllers } = createClusterBackups(context, { ...shared, client, blobs, encryptedState });
      this.backend = backend;
      return controllers;
    });
  }

  #fetchImage(host: Host, reference: string): void {
    const image = this.cluster.state.image.values().find((one) => one.reference === reference);
    if (image === undefined || !this.blobs.hasLayersOf(image))
      throw new DavitError("not_found", `the coordinator lacks ${reference}`);
    host.engine.images.add(reference);
  }

  get faults(): readonly Fault[] {
    const repositoryIs = (trouble: SimRepository["trouble"]) => () => {
      this.#repository.trouble = trouble;
      return () => (this.#repository.trouble = undefined);
    };
    const hostIsIn = (hosts: Set<Host>) => (_: unknown, host: Host) => (hosts.add(host), () => hosts.delete(host));
    const beginnings: Record<(typeof BACKUP_FAULT_NAMES)[number], Fault["begin"]> = {
      "repository full": repositoryIs("full"),
      "repository absent": repositoryIs("absent"),
      "repository unreachable": repositoryIs("unreachable"),
      "answers lost": (_cluster, _host, chance) => {
        this.#lostAnswerShare = chance.oneOf(0.1, 0.3);
        return () => (this.#lostAnswerShare = 0);
      },
      "node's disk full": hostIsIn(this.data.fullHosts),
      "node's disk unreadable": hostIsIn(this.data.failingHosts),
    };
    return BACKUP_FAULT_NAMES.map((name) => fault(name, 40_000, 12_000, beginnings[name]));
  }

  endFaults(): void {
    this.#repository.trouble = undefined;
    this.#lostAnswerShare = 0;
    this.data.fullHosts.clear();
    this.data.failingHosts.clear();
  }
}

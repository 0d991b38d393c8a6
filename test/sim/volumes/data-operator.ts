// Acts as a user who works with data: moves, drains, promotes, forgets, imports, restores, prunes, stops services and
// restores the coordinator, at random and whatever state the cluster is in. davit may refuse any of it.

import { DavitError } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { backUpVolume, cancelRestore, restoreVolume } from "#core/commands/backups/volume-backups.ts";
import { type Command, unchanged } from "#core/commands/base/command.ts";
import { confirmDead, confirmUnknownHostDead, removeNode, updateNode } from "#core/commands/nodes/nodes.ts";
import { wakeServices } from "#core/commands/services/idle-scaling.ts";
import { removeService } from "#core/commands/services/services.ts";
import { startService, stopService } from "#core/commands/services/stop-start.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import { useVolumeData } from "#core/commands/volumes/use-volume-data.ts";
import { importVolume, moveVolume, resolveImportTarget } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { isDataMissing, nodesWith } from "#core/facts/volumes/copies.ts";
import { volumeReplicaOf } from "#core/facts/volumes/volume-replicas.ts";
import type { Volume } from "#core/model/records.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import type { State } from "#core/model/world.ts";
import { volumesToSwitch } from "#core/volumes/volume-groups.ts";
import { allLists, listsOf } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { StoreFile } from "../fakes/sim-store.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { CommandRunner } from "../workload/command-runner.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import type { DataChecks } from "./data-checks.ts";
import { prune } from "./prune.ts";
import { restoreCoordinator } from "./restore-coordinator.ts";
import type { SimVolumeClients } from "./volume-clients.ts";
import type { VolumeModel } from "./volume-model.ts";

export type DataOperatorInput = {
  readonly cluster: Cluster;
  readonly model: VolumeModel;
  readonly checks: DataChecks;
  readonly findings: ViolationRecorder;
  readonly stacks: readonly StackSpec[];
  /** Whether the user often moves volumes, and something gets in the way or is pruned afterwards. */
  readonly isAboutMoves: boolean;
  readonly clients: () => SimVolumeClients | undefined;
  /** If absent, a random part of all actions is used. */
  readonly actions: readonly ActionName[] | undefined;
};

export const ACTION_NAMES = [
  "move",
  "stop",
  "lose node",
  "drain",
  "promote",
  "forget",
  "use",
  "import",
  "restore",
  "cancel restore",
  "backup",
  "prune",
  "delete outside davit",
  "remove stack",
  "restore coordinator",
  "fill disk",
  "fail reads",
  "remove node",
  "empty volume",
  "move onto other data",
  "mount from another stack",
  "fill coordinator's disk",
  "restore coordinator after a promotion",
] as const;
export type ActionName = (typeof ACTION_NAMES)[number];
const FREQUENT_ACTIONS: readonly ActionName[] = ["move", "move", "stop", "lose node", "restore coordinator"];

/** davit keeps a limited number of second copies of a volume that is emptied again and again. */
const MAX_EMPTIED_VOLUMES = 3;

type Action = (volume: Volume, host: Host) => unknown;

export class DataOperator extends CommandRunner {
  readonly #input: DataOperatorInput;
  readonly #chance: SeededRandom;
  readonly #backups: StoreFile[] = [];
  readonly #actions: readonly Action[];
  #nodeReturnsMs = 0;
  #emptiedCount = 0;

  constructor(input: DataOperatorInput) {
    super(input.cluster, input.findings);
    this.#input = input;
    this.#chance = input.cluster.simulation.chance.fork("data operator");
    const byName: Readonly<Record<ActionName, Action>> = {
      move: this.#move,
      stop: this.#toggleService,
      "lose node": this.#loseNode,
      drain: this.#drain,
      promote: this.promote,
      forget: this.#forget,
      use: this.use,
      import: this.#import,
      restore: this.#restore,
      "cancel restore": this.#cancelRestore,
      backup: this.#backUp,
      prune: this.#prune,
      "delete outside davit": this.#deleteOutsideDavit,
      "remove stack": this.#removeStack,
      "restore coordinator": this.#restoreCoordinator,
      "fill disk": this.#fillDisk,
      "fail reads": this.#failReads,
      "remove node": this.#removeNode,
      "empty volume": this.#emptyVolume,
      "move onto other data": this.#moveOntoOtherData,
      "mount from another stack": this.#mountFromAnotherStack,
      "fill coordinator's disk": this.#fillCoordinatorDisk,
      "restore coordinator after a promotion": this.#restoreAfterPromotion,
    };
    // Each run leaves some actions out, so that the others happen more often.
    const names = input.actions ?? [...FREQUENT_ACTIONS, ...ACTION_NAMES.filter(() => this.#chance.happens(0.6))];
    this.#actions = [
      ...names.map((name) => byName[name]),
      ...(input.isAboutMoves ? names.map(() => this.#eventfulMove) : []),
    ];
  }

  act(): void {
    const { state, nodes, machine } = this.#input.cluster;
    if (machine.isHalted) return;
    const serviceIds = [...state.service.values()].map(({ id }) => id);
    if (this.#chance.happens(0.3)) void this.run("wake services", (now) => wakeServices(now, serviceIds, "n1"));
    if (this.#backups.length === 0 || this.#chance.happens(0.3)) this.#backups.push(machine.file.copy());
    const [volume, host] = [this.#chance.pick([...state.volume.values()]), this.#chance.pick(nodes)];
    if (volume === undefined || host === undefined || this.#chance.happens(0.15)) this.deployMissing();
    else void this.#chance.pick(this.#actions)?.(volume, host);
  }

  deployMissing(): void {
    const services = [...this.#input.cluster.state.service.values()];
    for (const stack of this.#input.stacks)
      if (!services.some((service) => service.stack === stack.name))
        void this.run(`deploy ${stack.name}`, deployStack(stack));
  }

  /** Does what `davit restore` advises for services that its backup lacks: deploys their stacks, or removes them. */
  redeploy(): void {
    const services = [...this.#input.cluster.state.service.values()];
    const declared = this.#input.stacks.flatMap((stack) => stack.services.map(({ name }) => name));
    for (const { id, name } of services)
      if (!declared.includes(name)) void this.run(`service-rm ${name}`, removeService({ ref: id }));
    for (const stack of this.#input.stacks)
      if (services.some((service) => service.stack === stack.name))
        void this.run(`deploy ${stack.name}`, deployStack(stack));
  }

  readonly #isConnected = (id: NodeId): boolean => this.#input.cluster.running?.coordinator.isReady(id) === true;

  #hostOf(id: NodeId | undefined): Host | undefined {
    return this.#input.cluster.nodes.find((host) => host.id === id);
  }

  readonly #move: Action = (volume, host) => this.move(volume, this.#chance.happens(0.7) ? host : undefined);

  readonly move = ({ id, name }: Volume, host: Host | undefined): Promise<boolean> => {
    const node = host?.name;
    return this.run(`move ${name} to ${node ?? "any node"}`, moveVolume({ ref: id, node, worldOf: this.worldOf }));
  };

  /** A move takes seconds, so independent faults seldom hit one. */
  readonly #eventfulMove: Action = (volume) => {
    const { state, nodes, simulation } = this.#input.cluster;
    const { scheduler, network, journal } = simulation;
    const source = this.#hostOf(nodesWith(state.volumePin.get(volume.id), "current")[0]);
    const target = this.#chance.pick(nodes.filter((host) => host !== source));
    if (source === undefined || target === undefined) return undefined;
    const event = this.#chance.oneOf("other data", "read errors", "lost target", "prune");
    if (event === "other data") return this.#moveOntoOtherData(volume, target);
    if (event === "read errors") this.#failReads(volume, source);
    if (event === "prune")
      scheduler.after(10_000, undefined, () => prune(this, this.#input, { names: [], force: false }));
    if (event === "lost target") {
      journal.write("fault", `${target.name} is cut off for 20 s`);
      network.isolate(target.address);
      scheduler.after(20_000, undefined, () => network.heal(target.address));
    }
    return this.move(volume, target);
  };

  readonly #drain: Action = async (_, host) => {
    const { state } = this.#input.cluster;
    const availability = state.node.get(host.id)?.availability === "active" ? "drain" : "active";
    for (const { id, nodeIds } of availability === "drain" ? allLists(state.volumePin) : [])
      if (nodeIds.includes(host.id))
        void this.run(`move ${id} off ${host.name}`, moveVolume({ ref: id, worldOf: this.worldOf }));
    await this.run(`${availability} ${host.name}`, updateNode({ ref: host.id, patch: { availability } }));
  };

  readonly #toggleService: Action = () => {
    const service = this.#chance.pick([...this.#input.cluster.state.service.values()]);
    if (service === undefined) return undefined;
    const [verb, command] = service.stopped === undefined ? ["stop", stopService] : ["start", startService];
    return this.run(`${verb} ${service.name}`, command({ ref: service.id }));
  };

  /** Takes away a node with data, if possible one with a copy. The user then promotes it, confirms the node dead, or waits. */
  readonly #loseNode: Action = (anyVolume) => {
    const { state, simulation } = this.#input.cluster;
    const replica = this.#chance.pick(
      [...state.volumeReplica.values()].filter(({ snapshotAtMs }) => snapshotAtMs !== undefined),
    );
    const volume = state.volume.get(replica?.id ?? "") ?? anyVolume;
    const { scheduler, network, journal } = simulation;
    const host = this.#hostOf(nodesWith(state.volumePin.get(volume.id), "current")[0]);
    if (host === undefined || scheduler.nowMs < this.#nodeReturnsMs) return;
    const awayMs = this.#chance.oneOf(25_000, 40_000, 40_000, 60_000, 60_000, 330_000);
    this.#nodeReturnsMs = scheduler.nowMs + awayMs;
    journal.write("fault", `${host.name} is away for ${awayMs / 1_000} s`);
    // A node that is cut off goes on writing.
    if (this.#chance.happens(0.5)) network.isolate(host.address);
    else host.powerOff();
    scheduler.after(awayMs, undefined, () => (network.heal(host.address), host.powerOn()));
    if (awayMs > 300_000 && volume.copy?.promoteMs !== undefined) return;
    scheduler.after(this.#chance.between(10_000, 25_000), undefined, () => {
      const isAutomatic = volume.copy?.promoteMs !== undefined || this.#chance.happens(0.2);
      void (isAutomatic ? this.confirmDead(host) : this.promote(volume));
    });
  };

  confirmDead(host: Host): Promise<boolean> {
    const command: Command<unknown> = this.#input.cluster.state.node.has(host.id)
      ? confirmDead({ ref: host.id, isConnected: this.#isConnected(host.id) })
      : confirmUnknownHostDead(host.name);
    return this.run(`confirm-dead ${host.name}`, command, (state) => this.#giveUp(state, host));
  }

  #giveUp(state: State, host: Host): void {
    const { checks } = this.#input;
    checks.hostGivenUp(host);
    if (state.restoreWait.size > 0) checks.coordinatorRestored();
  }

  /** The host keeps its data and never returns. At least two nodes stay. */
  readonly #removeNode: Action = (_, host) => {
    const { nodes } = this.#input.cluster;
    if (nodes.filter(({ isSupervised }) => isSupervised).length < 3 || this.#chance.happens(0.5)) return undefined;
    const isHostCleaned = this.#isConnected(host.id);
    return this.run(
      `node-rm ${host.name}`,
      removeNode(host.id, { isHostCleaned, deletedVolumeNames: new Set() }),
      (state) => {
        this.#giveUp(state, host);
        host.leave();
        for (const container of host.engine.containers.values()) host.engine.remove(container);
      },
    );
  };

  /** As the API does, it first asks the nodes whether they still have the data. */
  readonly promote = async ({ id, name }: Volume): Promise<boolean> => {
    const { cluster, model } = this.#input;
    const has = (nodeId: NodeId | undefined): boolean | undefined => {
      const host = this.#hostOf(nodeId);
      return host !== undefined && this.#isConnected(host.id) ? model.diskOf(host).entries.has(name) : undefined;
    };
    const replica = [...cluster.state.volumeReplica.values()].find(({ volumeIds }) => volumeIds.includes(id));
    if (has(replica?.nodeId) === false) return false;
    const isPrimaryGone = has(nodesWith(cluster.state.volumePin.get(id), "current")[0]) === false;
    return await this.run(`promote ${name}`, promoteVolumeReplica(id, this.worldOf, isPrimaryGone));
  };

  readonly #forget: Action = (volume, host) => this.forget(volume, this.#chance.happens(0.3) ? host : undefined);

  forget(volume: Volume, host: Host | undefined): Promise<boolean> {
    const relatedVolumes = host === undefined ? [] : volumesToSwitch(this.#input.cluster.state, volume, host.id);
    const input = { ref: volume.id, node: host?.name, relatedVolumes, isConnected: this.#isConnected };
    return this.run(`forget ${volume.name} on ${host?.name ?? "any node"}`, abandonVolumeData(input), () => {
      for (const { name } of relatedVolumes) this.#input.checks.userChose(name);
    });
  }

  readonly use = ({ id, name, originalName }: Volume, host: Host): Promise<boolean> => {
    const { model, checks, cluster } = this.#input;
    const at =
      (originalName === undefined
        ? undefined
        : this.#hostOf(nodesWith(cluster.state.volumePin.get(id), "current")[0])) ?? host;
    const volumeNamesOnNode = new Set(model.diskOf(at).entries.keys());
    const command = useVolumeData({ ref: id, node: at.name, worldOf: this.worldOf, volumeNamesOnNode });
    return this.run(`use ${name} on ${at.name}`, (state, context) => {
      const outcome = command(state, context);
      for (const { type, subject } of outcome.events) if (type === "volume.located") checks.userChose(subject.name);
      return outcome;
    });
  };

  readonly #import: Action = async ({ id, name }) => {
    const { cluster, model, clients } = this.#input;
    const input = { ref: id, worldOf: this.worldOf };
    try {
      const { node } = resolveImportTarget(cluster.state, input);
      const client = clients();
      await client?.upload(node, stagingName("incoming", id), [model.nextId("imported")], () =>
        this.run(`import ${name}`, importVolume({ ...input, node: node.id })),
      );
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
    }
  };

  readonly #restore: Action = (volume, host) => this.restore(volume, this.#chance.happens(0.3) ? host : undefined);

  readonly restore = ({ id, name }: Volume, host: Host | undefined): Promise<boolean> => {
    const node = host?.name;
    const input = { ref: id, snapshot: "latest", node, worldOf: this.worldOf, isConnected: this.#isConnected };
    return this.run(`restore ${name} on ${node ?? "its node"}`, restoreVolume(input));
  };

  /** A restore seldom lasts until the next action, so this starts one and cancels it at a random step. */
  readonly #cancelRestore: Action = async (volume, host) => {
    await this.#restore(volume, host);
    this.#input.cluster.simulation.scheduler.after(this.#chance.between(0, 3_000), undefined, () => {
      if (!this.#input.cluster.machine.isHalted)
        void this.run(`cancel restore ${volume.name}`, cancelRestore(volume.id));
    });
  };

  readonly #backUp: Action = ({ id, name }) =>
    this.run(`backup ${name}`, backUpVolume({ ref: id, worldOf: this.worldOf }));

  readonly #prune: Action = ({ name }) => {
    const form = this.#chance.oneOf("forced", "named", "plain", "plain");
    prune(this, this.#input, { names: form === "plain" ? [] : [name], force: form === "forced" });
  };

  readonly #removeStack: Action = ({ stack }) => {
    if (stack === undefined || this.#chance.happens(0.5)) return undefined;
    const { cluster, checks } = this.#input;
    const volumes = this.#chance.happens(0.5);
    return this.run(
      `remove ${stack}${volumes ? " with volumes" : ""}`,
      removeStack({ name: stack, volumes }),
      (state) => {
        for (const volume of volumes ? state.volume.values() : [])
          if (volume.stack === stack) for (const host of cluster.nodes) checks.userNamed(host, volume.name);
      },
    );
  };

  /** `docker system prune --volumes` deletes a volume that no running container uses. Some users remove the container too. */
  readonly #deleteOutsideDavit: Action = ({ id, name }, anyHost) => {
    const { model, checks, cluster } = this.#input;
    const host =
      (this.#chance.happens(0.5) && this.#hostOf(nodesWith(cluster.state.volumePin.get(id), "current")[0])) || anyHost;
    // The last copy is rarely deleted too, so that most runs have something to recover from.
    if (isDataMissing(cluster.state.volumePin.get(id)) && this.#chance.happens(0.95)) return;
    const users = model.usersOf(host, name);
    const isProtected = users.some(({ state }) => state !== "exited") && this.#chance.happens(0.3);
    if (!host.isUp || !model.diskOf(host).entries.has(name) || isProtected) return;
    cluster.simulation.journal.write("fault", `somebody deletes ${name} on ${host.name}`);
    for (const container of users) host.engine.remove(container);
    checks.destroy(host, name);
  };

  /** The container goes on writing afterwards. */
  readonly #emptyVolume: Action = ({ id, name }) => {
    const { model, checks, cluster } = this.#input;
    const host = this.#hostOf(nodesWith(cluster.state.volumePin.get(id), "current")[0]);
    if (host === undefined || !model.diskOf(host).inUse.has(name) || this.#chance.happens(0.7)) return;
    if (this.#emptiedCount++ >= MAX_EMPTIED_VOLUMES) return;
    cluster.simulation.journal.write("fault", `somebody empties ${name} on ${host.name}`);
    checks.empty(host, name);
  };

  /** The other data is removed later, unless davit has been told to use it. */
  readonly #moveOntoOtherData: Action = (volume, host) => {
    const { model, checks, cluster } = this.#input;
    const { nodeIds = [], staleNodeIds = [] } = listsOf(cluster.state.volumePin.get(volume.id)) ?? {};
    const [disk, { name }] = [model.diskOf(host), volume];
    if (nodeIds.length === 0 || [...nodeIds, ...staleNodeIds].includes(host.id) || disk.entries.has(name))
      return undefined;
    const entry = disk.put(name, [model.nextId("foreign")]);
    model.foreignFolders.add(disk.writesOf(name) ?? []);
    cluster.simulation.journal.write("fault", `somebody creates ${name} on ${host.name}`);
    cluster.simulation.scheduler.after(30_000, undefined, () => {
      const isUntouched = disk.entries.get(name) === entry && entry.files.size === 0;
      if (isUntouched && model.usersOf(host, name).length === 0) checks.destroy(host, name);
    });
    return this.move(volume, host);
  };

  /** The other stack has no tasks, and is removed again at once. */
  readonly #mountFromAnotherStack: Action = async ({ id, name }) => {
    const stack = stackOf("ci", [serviceOf("ci", "reader", { replicas: 0, volume: name })]);
    const deploy = deployStack({ ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, external: true })) });
    const isDeployed = await this.run(`deploy ci with ${name}`, (state, context) => {
      const { stack: owner, originalName } = state.volume.get(id) ?? {};
      return owner === undefined || originalName !== undefined ? unchanged(undefined) : deploy(state, context);
    });
    if (isDeployed) await this.run("remove ci", removeStack({ name: "ci", volumes: false }));
  };

  readonly #fillCoordinatorDisk: Action = () => {
    const { machine, simulation } = this.#input.cluster;
    simulation.journal.write("fault", "the coordinator's disk is full");
    machine.file.health = { ...machine.file.health, isFull: true };
    simulation.scheduler.after(this.#chance.between(1_000, 8_000), undefined, () => {
      machine.file.health = { ...machine.file.health, isFull: false };
    });
  };

  readonly #fillDisk: Action = (_, host) => {
    const { model, cluster } = this.#input;
    cluster.simulation.journal.write("fault", `${host.name} has no space for new data`);
    model.fullHosts.add(host);
    cluster.simulation.scheduler.after(this.#chance.exponential(60_000), undefined, () => model.fullHosts.delete(host));
  };

  readonly #failReads: Action = (_, host) => {
    const { model, cluster } = this.#input;
    cluster.simulation.journal.write("fault", `the disk of ${host.name} has read errors`);
    model.failingHosts.add(host);
    cluster.simulation.scheduler.after(this.#chance.exponential(60_000), undefined, () =>
      model.failingHosts.delete(host),
    );
  };

  readonly #restoreCoordinator: Action = () => this.#restoreFrom(this.#chance.pick(this.#backups));

  async #restoreFrom(backup: StoreFile | undefined): Promise<void> {
    if (backup === undefined) return;
    this.accepted.set("coordinator-restore", (this.accepted.get("coordinator-restore") ?? 0) + 1);
    await restoreCoordinator(this.#input.cluster, backup);
    this.#input.checks.coordinatorRestored();
  }

  /** The node with the promoted copy fails too, and only the node with the superseded data returns after the restore. */
  readonly #restoreAfterPromotion: Action = (volume) => {
    const { state, simulation, machine } = this.#input.cluster;
    const { scheduler, journal } = simulation;
    const replica = volumeReplicaOf(state, volume.id);
    const [first, second] = [nodesWith(state.volumePin.get(volume.id), "current")[0], replica?.nodeId].map((id) =>
      this.#hostOf(id),
    );
    if (first === undefined || second === undefined || replica?.snapshotAtMs === undefined) return;
    if (scheduler.nowMs < this.#nodeReturnsMs) return;
    this.#nodeReturnsMs = scheduler.nowMs + 90_000;
    const backup = machine.file.copy();
    journal.write("fault", `${first.name} and then ${second.name} lose power`);
    first.powerOff();
    scheduler.after(20_000, undefined, () => void this.promote(volume));
    scheduler.after(40_000, undefined, () => {
      second.powerOff();
      if (!machine.isHalted) void this.#restoreFrom(backup);
    });
    scheduler.after(60_000, undefined, () => first.powerOn());
    scheduler.after(90_000, undefined, () => second.powerOn());
  };
}

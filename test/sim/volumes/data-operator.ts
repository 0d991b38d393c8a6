// Acts as a user who works with data: moves, drains, promotes, forgets, imports, restores, prunes, stops services and
// restores the coordinator, at random and whatever state the cluster is in. davit may refuse any of it.

import type { Command } from "../../../src/core/commands/command.ts";
import { confirmDead, updateNode } from "../../../src/core/commands/nodes.ts";
import { deployStack, removeStack } from "../../../src/core/commands/stacks/deploy-stack.ts";
import { startService, stopService } from "../../../src/core/commands/stop-start.ts";
import { promoteVolumeReplica } from "../../../src/core/commands/volumes/promote-volume-replica.ts";
import { useVolumeData } from "../../../src/core/commands/volumes/use-volume-data.ts";
import { backUpVolume, restoreVolume } from "../../../src/core/commands/volumes/volume-backups.ts";
import { importVolume, moveVolume, resolveImportTarget } from "../../../src/core/commands/volumes/volume-transfers.ts";
import { forgetData, removeStaleData, removeVolume } from "../../../src/core/commands/volumes/volumes.ts";
import { DavitError } from "../../../src/core/model/errors.ts";
import type { NodeId } from "../../../src/core/model/ids.ts";
import type { Volume } from "../../../src/core/model/records.ts";
import type { StackSpec } from "../../../src/core/model/service-spec.ts";
import { stagingName } from "../../../src/core/model/staging-volume.ts";
import type { State, World } from "../../../src/core/model/world.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { StoreFile } from "../fakes/sim-store.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import type { DataChecks } from "./data-checks.ts";
import { restoreCoordinator } from "./restore-coordinator.ts";
import type { SimVolumeClients } from "./volume-clients.ts";
import type { VolumeModel } from "./volume-model.ts";

export type DataOperatorInput = {
  readonly cluster: Cluster;
  readonly model: VolumeModel;
  readonly checks: DataChecks;
  readonly findings: ViolationRecorder;
  readonly stacks: readonly StackSpec[];
  readonly clients: () => SimVolumeClients | undefined;
};

type Action = (volume: Volume, host: Host) => unknown;

export class DataOperator {
  /** How often davit accepted each kind of command. */
  readonly accepted = new Map<string, number>();
  readonly #input: DataOperatorInput;
  readonly #chance: SeededRandom;
  readonly #backups: StoreFile[] = [];
  readonly #actions: readonly Action[];

  constructor(input: DataOperatorInput) {
    this.#input = input;
    this.#chance = input.cluster.simulation.chance.fork("data operator");
    const always: readonly Action[] = [this.#move, this.#move, this.#toggleService, this.#recoverLostNode];
    const others: readonly Action[] = [
      this.#drain,
      this.promote,
      this.#forget,
      this.use,
      this.#import,
      this.#restore,
      this.#backUp,
      this.#prune,
      this.#deleteOutsideDavit,
      this.#removeStack,
      this.#restoreCoordinator,
      this.#restoreCoordinator,
      this.#fillDisk,
    ];
    // Each run leaves some actions out, so that the others happen more often.
    this.#actions = [...always, ...others.filter(() => this.#chance.happens(0.6))];
  }

  act(): void {
    const { state, nodes, machine } = this.#input.cluster;
    if (machine.isHalted) return;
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

  /** `onAccepted` runs just before the change is submitted. Resolves with false if davit refuses the command. */
  async run(what: string, command: Command<unknown>, onAccepted?: (state: State) => void): Promise<boolean> {
    const { machine, simulation } = this.#input.cluster;
    try {
      await machine.command((state, context) => {
        const outcome = command(state, context);
        if (outcome.changes.length === 0) return outcome;
        simulation.journal.write("user", what);
        const [kind = ""] = what.split(" ");
        this.accepted.set(kind, (this.accepted.get(kind) ?? 0) + 1);
        onAccepted?.(state);
        return outcome;
      });
      return true;
    } catch (error) {
      if (error instanceof DavitError) simulation.journal.write("user", `${what}: refused: ${error.message}`);
      else this.#input.findings.report("broken", `${what}: ${error instanceof Error ? error.stack : String(error)}`);
      return false;
    }
  }

  readonly worldOf = (state: State): World => {
    const { running } = this.#input.cluster;
    if (running === undefined) throw new DavitError("unavailable", "no coordinator answers");
    return running.coordinator.context.worldOf(state);
  };

  readonly #isConnected = (id: NodeId): boolean => this.#input.cluster.running?.coordinator.isReady(id) === true;

  #hostOf(id: NodeId | undefined): Host | undefined {
    return this.#input.cluster.nodes.find((host) => host.id === id);
  }

  readonly #move: Action = ({ id, name }, host) => {
    const node = this.#chance.happens(0.7) ? host.name : undefined;
    return this.run(`move ${name} to ${node ?? "any node"}`, moveVolume({ ref: id, node, worldOf: this.worldOf }));
  };

  readonly #drain: Action = async (_, host) => {
    const { state } = this.#input.cluster;
    const availability = state.node.get(host.id)?.availability === "active" ? "drain" : "active";
    for (const { id, nodeIds } of availability === "drain" ? state.volumePin.values() : [])
      if (nodeIds.includes(host.id))
        void this.run(`move ${id} off ${host.name}`, moveVolume({ ref: id, worldOf: this.worldOf }));
    await this.run(`${availability} ${host.name}`, updateNode({ ref: host.id, patch: { availability } }));
  };

  /** A stopped service has no task, like one that sleeps. */
  readonly #toggleService: Action = () => {
    const service = this.#chance.pick([...this.#input.cluster.state.service.values()]);
    if (service === undefined) return undefined;
    const [verb, command] = service.stopped === undefined ? ["stop", stopService] : ["start", startService];
    return this.run(`${verb} ${service.name}`, command({ ref: service.id }));
  };

  /** Does what a user does for a node that stays away: confirms it dead, or promotes the copies of its volumes. */
  readonly #recoverLostNode: Action = (volume) => {
    const { cluster, checks } = this.#input;
    const host = this.#chance.pick(cluster.nodes.filter(({ id }) => !this.#isConnected(id)));
    if (host === undefined || this.#chance.happens(0.6)) return this.promote(volume);
    const command = confirmDead({ ref: host.id, isConnected: false });
    return this.run(`confirm-dead ${host.name}`, command, (state) => {
      checks.hostGivenUp(host);
      if ([...state.cluster.values()].some(({ awaitedNodes }) => awaitedNodes !== undefined))
        checks.coordinatorRestored();
    });
  };

  /** As the API does, it first asks the nodes whether they still have the data. */
  readonly promote = async ({ id, name }: Volume): Promise<boolean> => {
    const { cluster, model } = this.#input;
    const has = (nodeId: NodeId | undefined): boolean | undefined => {
      const host = this.#hostOf(nodeId);
      return host !== undefined && this.#isConnected(host.id) ? model.diskOf(host).entries.has(name) : undefined;
    };
    const replica = [...cluster.state.volumeCopy.values()].find(({ volumeIds }) => volumeIds.includes(id));
    if (has(replica?.nodeId) === false) return false;
    const isPrimaryGone = has(cluster.state.volumePin.get(id)?.nodeIds[0]) === false;
    return await this.run(`promote ${name}`, promoteVolumeReplica(id, this.worldOf, isPrimaryGone));
  };

  readonly #forget: Action = (volume) => this.forget(volume);

  forget({ id, name }: Volume): Promise<boolean> {
    return this.run(`forget ${name}`, forgetData({ ref: id, isConnected: this.#isConnected }));
  }

  readonly use = ({ id, name, replacedIn }: Volume, host: Host): Promise<boolean> => {
    const { model, checks, cluster } = this.#input;
    const at =
      (replacedIn === undefined ? undefined : this.#hostOf(cluster.state.volumePin.get(id)?.nodeIds[0])) ?? host;
    const namesOnNode = new Set(model.diskOf(at).entries.keys());
    const command = useVolumeData({ ref: id, node: at.name, worldOf: this.worldOf, namesOnNode });
    return this.run(`use ${name} on ${at.name}`, (state, context) => {
      const outcome = command(state, context);
      for (const { type, subject } of outcome.events) {
        checks.userAllowedBackupsOf(subject.name);
        if (type === "volume.located") checks.userChose(subject.name);
      }
      return outcome;
    });
  };

  readonly #import: Action = async ({ id, name }) => {
    const { cluster, model, checks, clients } = this.#input;
    const input = { ref: id, worldOf: this.worldOf };
    try {
      const { node } = resolveImportTarget(cluster.state, input);
      const client = clients();
      await client?.upload(node, stagingName("incoming", id), [model.nextId("imported")], () =>
        this.run(`import ${name}`, importVolume(input), () => checks.userAllowedBackupsOf(name)),
      );
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
    }
  };

  readonly #restore: Action = ({ id, name }, host) => {
    const node = this.#chance.happens(0.3) ? host.name : undefined;
    const input = { ref: id, snapshot: "latest", node, worldOf: this.worldOf, isConnected: this.#isConnected };
    return this.run(`restore ${name} on ${node ?? "its node"}`, restoreVolume(input), () =>
      this.#input.checks.userAllowedBackupsOf(name),
    );
  };

  readonly #backUp: Action = ({ id, name }) =>
    this.run(`backup ${name}`, backUpVolume({ ref: id, worldOf: this.worldOf }));

  /** `volume prune` names what `volume ls` lists as old copies and as replaced data. */
  readonly #prune: Action = ({ id, name, replacedIn }) =>
    this.run(`prune ${name}`, replacedIn === undefined ? removeStaleData(id) : removeVolume(id, true), (state) => {
      const { nodeIds = [], old = [] } = state.volumePin.get(id) ?? {};
      for (const host of this.#input.cluster.nodes)
        if ((replacedIn === undefined ? old : nodeIds).includes(host.id)) this.#input.checks.userNamed(host, name);
    });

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

  /** `docker system prune --volumes` deletes a volume that no running container uses. */
  readonly #deleteOutsideDavit: Action = ({ name }, host) => {
    const { model, checks, cluster } = this.#input;
    const users = model.usersOf(host, name);
    if (!host.isUp || !model.diskOf(host).entries.has(name) || users.some(({ state }) => state !== "exited")) return;
    cluster.simulation.journal.write("fault", `somebody deletes ${name} on ${host.name}`);
    for (const container of users) host.engine.remove(container);
    checks.destroy(host, name);
  };

  readonly #fillDisk: Action = (_, host) => {
    const { model, cluster } = this.#input;
    cluster.simulation.journal.write("fault", `${host.name} has no space for new data`);
    model.fullHosts.add(host);
    cluster.simulation.scheduler.after(this.#chance.exponential(60_000), undefined, () => model.fullHosts.delete(host));
  };

  readonly #restoreCoordinator: Action = async () => {
    const backup = this.#chance.pick(this.#backups);
    if (backup === undefined) return;
    this.accepted.set("coordinator-restore", (this.accepted.get("coordinator-restore") ?? 0) + 1);
    await restoreCoordinator(this.#input.cluster, backup);
    this.#input.checks.coordinatorRestored();
  };
}

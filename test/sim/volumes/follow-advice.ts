// Acts as a user who reads davit's hints and runs the commands that they name, best first. If a service stays down, the
// hints do not lead out of its state.

import { taskUnavailableVolumeHint } from "#api/views/diagnosis/data-hint.ts";
import { volumeView } from "#api/views/volumes/volume-views.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { startService } from "#core/commands/services/stop-start.ts";
import { volumeReplicaOf } from "#core/facts/volumes/volume-replicas.ts";
import { transferOf } from "#core/facts/volumes/volume-transfers.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import type { DataOperator } from "./data-operator.ts";

const COMMAND =
  /davit (?:volume (promote|restore|use|forget|adopt|move) ([\w.-]*\w(?:(?: (?!n\d|and then )\w[\w.-]*)+(?= --node| \())?)(?:(?: --node)? (n\d|NODE))?|node confirm-dead (\w+))/g;
/** A command that davit has accepted this often has not helped, so the user goes on to the next one. */
const MAX_REPEATS = 2;

/** Returns the verbs of the `davit volume` commands that the user finds in a hint, in their order. */
export function verbsOf(hint: string): readonly string[] {
  return [...hint.matchAll(COMMAND)].flatMap(([, verb]) => verb ?? []);
}

export class AdviceFollower {
  readonly #cluster: Cluster;
  readonly #operator: DataOperator;
  readonly #acceptedCounts = new Map<string, number>();

  constructor(cluster: Cluster, operator: DataOperator) {
    this.#cluster = cluster;
    this.#operator = operator;
  }

  /** Deploys the stacks again, activates the nodes, starts the services, and runs one command for each hint. */
  async act(): Promise<void> {
    const { state, nodes, running } = this.#cluster;
    if (running === undefined) return;
    this.#operator.redeploy();
    for (const { id, name } of nodes.filter((host) => host.isSupervised))
      void this.#operator.run(`active ${name}`, updateNode({ ref: id, patch: { availability: "active" } }));
    for (const { id, name } of state.service.values())
      void this.#operator.run(`start ${name}`, startService({ ref: id }));
    for (const id of state.service.keys()) {
      const task = [...state.task.values()].findLast((one) => one.serviceId === id && one.desired === "running");
      await this.#follow(taskUnavailableVolumeHint(this.#operator.worldOf(state), 0, task) ?? "");
    }
    for (const volume of state.volume.values()) {
      const view = volumeView(state, volume);
      const problems = volumeProblems(view, () => 0);
      await this.#follow(problems.find(({ kind }) => kind === "volume_on_hold")?.remedy ?? "");
      // Without a service, no task has a hint for the volume.
      if (view.services?.length === 0)
        await this.#follow(
          problems.find(({ kind }) => kind === "volume_node_removed" || kind === "volume_data_missing")?.remedy ?? "",
        );
      // A move must finish by itself, unless one of its hosts is gone for good.
      const { from, to } = transferOf(state, volume.id) ?? {};
      if (nodes.some(({ id, isSupervised }) => !isSupervised && (id === from || id === to)))
        await this.#follow(problems.find(({ kind }) => kind === "volume_move_failed")?.remedy ?? "");
    }
  }

  async #follow(hint: string): Promise<void> {
    const { nodes } = this.#cluster;
    for (const [, verb, name, node, deadNode] of hint.matchAll(COMMAND)) {
      // The second copy is the best way out, so the user takes no other while davit names it, unless its host is gone.
      if (verb === "promote" && this.#isReplicaHostGone(name)) continue;
      if (verb === "promote") {
        await this.#run(verb, name, undefined);
        return;
      }
      const named = node ?? deadNode;
      for (const host of named === "NODE" ? nodes : [nodes.find((one) => one.name === named)]) {
        // A restore of the coordinator undoes commands, so they count anew after it.
        const key = `${verb} ${name} ${host?.name} ${this.#operator.accepted.get("coordinator-restore")}`;
        const count = this.#acceptedCounts.get(key) ?? 0;
        if (count >= MAX_REPEATS || !(await this.#runForEach(verb, name, host))) continue;
        this.#acceptedCounts.set(key, count + 1);
        return;
      }
    }
  }

  /** A host that has left is still a node if the coordinator could not save its removal, or was restored since. */
  #isReplicaHostGone(name: string | undefined): boolean {
    const { state, nodes } = this.#cluster;
    const volume = [...state.volume.values()].find((one) => one.name === name);
    const nodeId = volume && volumeReplicaOf(state, volume.id)?.nodeId;
    return nodes.some(({ id, isSupervised }) => id === nodeId && !isSupervised) && state.node.has(nodeId ?? "");
  }

  /** A volume that a restore leaves behind for lack of a backup gets its own hint afterwards. */
  async #runForEach(verb: string | undefined, names = "", host?: Host): Promise<boolean> {
    const results: boolean[] = [];
    for (const name of names.split(" ")) results.push(await this.#run(verb, name, host));
    return results.includes(true);
  }

  async #run(verb: string | undefined, name: string | undefined, host: Host | undefined): Promise<boolean> {
    const operator = this.#operator;
    const volume = [...this.#cluster.state.volume.values()].find((one) => one.name === name);
    if (volume === undefined) return host?.isSupervised === false && (await operator.confirmDead(host));
    if (verb === "promote") return await operator.promote(volume);
    if (verb === "move") return await operator.move(volume, host);
    if (verb === "restore") return await operator.restore(volume, host);
    if (verb === "forget" || verb === "adopt") return await operator.forget(volume, host);
    return host !== undefined && (await operator.use(volume, host));
  }
}

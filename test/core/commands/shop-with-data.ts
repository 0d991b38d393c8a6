// Defines a test fixture: a stack named shop whose database has written to its volume. Tests use it to check what
// happens to the data.

import { expect } from "vitest";
import { asId, type NodeId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { removeNode } from "#core/commands/nodes/nodes.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { applyChanges } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { recordUsedCopies } from "#core/volumes/used-copies.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { allLists, pinFrom, type PinLists } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const REMOVED = { isHostCleaned: false, deletedVolumeNames: new Set<string>() };

/** Two nodes and a database that has written to its volume. */
export class Shop {
  readonly world = new WorldModel();
  readonly dataNode: NodeId;
  readonly other: NodeId;

  readonly #mode: { readonly kind: "global" } | undefined;

  constructor(mode?: { readonly kind: "global" }) {
    this.#mode = mode;
    for (const name of ["n1", "n2"]) this.join(name);
    this.deploy();
    const [task] = this.world.state.task.values();
    if (task?.nodeId === undefined) expect.fail("the database has no node");
    this.dataNode = task.nodeId;
    this.other = [...this.world.state.node.values()].find(({ id }) => id !== this.dataNode)?.id ?? this.dataNode;
  }

  deploy(): void {
    const mode = this.#mode === undefined ? {} : { mode: this.#mode };
    const db = serviceOf("shop", "db", { replicas: 1, volume: "data", ...mode });
    this.run(deployStack(stackOf("shop", [db])));
    this.settle();
  }

  join(name: string, hostKey = `key of ${name}`): NodeId {
    const id = this.world.node(name);
    const node = this.world.state.node.get(id);
    if (node !== undefined) this.world.state.node.set(id, { ...node, hostKey });
    const status = this.world.state.nodeStatus.get(id);
    if (status !== undefined) this.world.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
    return id;
  }

  run<Result>(command: Command<Result>): Result {
    const outcome = command(this.world.state, commandContext(this.world.nowMs));
    applyChanges(this.world.state, outcome.changes);
    return outcome.result;
  }

  settle(): void {
    this.world.run(4_000);
    applyChanges(this.world.state, recordUsedCopies(this.world.state));
    this.world.run(1_000);
  }

  /** Adds unused volumes with data on the database's node, and returns their names. */
  addVolumes(count: number, stack = "shop"): readonly string[] {
    const { volume, volumePin } = this.world.state;
    const [data = expect.fail("no volume")] = volume.values();
    return Array.from({ length: count }, (_, index) => {
      const id = asId<"volume">(`${stack}_${index}`);
      volume.set(id, { ...data, id, name: id, stack });
      volumePin.set(id, pinFrom({ id, nodeIds: [this.dataNode], createdOnNodeIds: [this.dataNode] }));
      return id;
    });
  }

  remove(id: NodeId, deleted: readonly string[] = []): readonly string[] {
    this.world.presence.delete(id);
    const { remainingVolumes: staying } = this.run(
      removeNode(id, { ...REMOVED, deletedVolumeNames: new Set(deleted) }),
    );
    this.settle();
    return staying.map(({ name }) => name);
  }

  forget(node?: string): void {
    const isInContact = (id: NodeId): boolean => this.world.presence.get(id) === "ready";
    this.run(abandonVolumeData({ ref: "data", node, isConnected: isInContact }));
    this.settle();
  }

  get pin(): PinLists | undefined {
    return allLists(this.world.state.volumePin)[0];
  }

  /** The node of the database's newest task, or the reason why that task waits. */
  get place(): string | undefined {
    const task = [...this.world.state.task.values()].findLast(
      ({ desired, deregistration }) => desired === "running" && deregistration === undefined,
    );
    return task?.nodeId ?? task?.waitReason;
  }
}

// Connects the guards of the host's disk and memory, and its swap, to the agent's tasks.

import { asId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { NodeStatus } from "#core/model/records.ts";
import { DiskGuard } from "../monitors/disk-guard.ts";
import type { GuardContext } from "../monitors/guard-context.ts";
import { MemoryGuard } from "../monitors/memory-guard.ts";
import type { DiskShortage } from "../plan/base/types.ts";
import type { AssignmentStore } from "../state/assignment-store.ts";
import { NodeSwap } from "../swap/node-swap.ts";
import type { EngineView } from "../tasks/engine-view.ts";
import type { AgentPorts } from "./agent-ports.ts";

type Agent = Omit<GuardContext, "containers"> & { readonly assignments: AssignmentStore; readonly view: EngineView };

export class HostGuards {
  readonly #disk: DiskGuard;
  readonly #memory: MemoryGuard;
  readonly swap: NodeSwap | undefined;

  constructor({ assignments, view, ...agent }: Agent, { disk, memory, swap }: NonNullable<AgentPorts["usage"]>) {
    const containers: GuardContext["containers"] = () =>
      view.containers.flatMap((container) => {
        const task = assignments.tasks.get(asId<"task">(container.labels["davit.task"] ?? ""));
        return task === undefined ? [] : { task, container };
      });
    this.#disk = new DiskGuard({ ...agent, containers }, disk);
    this.#memory = new MemoryGuard({ ...agent, containers }, memory);
    const tasks = { tasks: () => assignments.tasks, containers: () => view.containers };
    this.swap = swap && new NodeSwap({ ...agent, ...tasks }, swap, memory);
  }

  get diskShortage(): DiskShortage | undefined {
    return this.#disk.shortage;
  }

  get facts(): Pick<NodeStatus, "growth" | "swapProblem"> {
    const growth = { ...optionalField("disk", this.#disk.growth), ...optionalField("memory", this.#memory.growth) };
    return {
      ...(Object.keys(growth).length === 0 ? {} : { growth }),
      ...optionalField("swapProblem", this.swap?.readProblem()),
    };
  }

  readSwappableBytes(): number {
    return this.#memory.readSwappableBytes();
  }

  /** Call this whenever Docker has listed the containers, before any of them is started. */
  start(): void {
    this.#disk.start();
    this.#memory.start();
    this.swap?.start();
  }

  /** Call this whenever tasks or containers may have changed. */
  update(): void {
    this.swap?.update();
  }

  stop(): void {
    this.#disk.stop();
    this.#memory.stop();
    this.swap?.stop();
  }
}

// Connects the guards of the host's disk and memory to the agent's tasks.

import { asId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { NodeStatus } from "#core/model/records.ts";
import { DiskGuard } from "../monitors/disk-guard.ts";
import type { GuardContext } from "../monitors/guard-context.ts";
import { MemoryGuard } from "../monitors/memory-guard.ts";
import type { DiskShortage } from "../plan/base/types.ts";
import type { AssignmentStore } from "../state/assignment-store.ts";
import type { EngineView } from "../tasks/engine-view.ts";
import type { AgentPorts } from "./agent-ports.ts";

type Agent = Omit<GuardContext, "containers"> & { readonly assignments: AssignmentStore; readonly view: EngineView };

export class HostGuards {
  readonly #disk: DiskGuard;
  readonly #memory: MemoryGuard;

  constructor({ assignments, view, ...agent }: Agent, { disk, memory }: NonNullable<AgentPorts["usage"]>) {
    const containers: GuardContext["containers"] = () =>
      view.containers.flatMap((container) => {
        const task = assignments.tasks.get(asId<"task">(container.labels["davit.task"] ?? ""));
        return task === undefined ? [] : { task, container };
      });
    this.#disk = new DiskGuard({ ...agent, containers }, disk);
    this.#memory = new MemoryGuard({ ...agent, containers }, memory);
  }

  get diskShortage(): DiskShortage | undefined {
    return this.#disk.shortage;
  }

  get facts(): Pick<NodeStatus, "growth"> {
    const growth = { ...optionalField("disk", this.#disk.growth), ...optionalField("memory", this.#memory.growth) };
    return Object.keys(growth).length === 0 ? {} : { growth };
  }

  /** Call this whenever Docker has listed the containers, before any of them is started. */
  start(): void {
    this.#disk.start();
    this.#memory.start();
  }

  stop(): void {
    this.#disk.stop();
    this.#memory.stop();
  }
}

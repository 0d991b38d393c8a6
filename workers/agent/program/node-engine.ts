// The engine that the agent uses. It passes the calls of the TaskDriver interface to systemd for programs, and
// everything else to Docker.

import { isProgram } from "#core/model/services/program.ts";
import type { EngineContainer, ExecSession, TaskDriver } from "#ports/container-engine.ts";
import { FunctionEngine } from "../engine/function-engine.ts";
import { isHolder } from "../host/program-names.ts";
import { SystemdDriver, type SystemdDriverContext } from "./systemd-driver.ts";

type Call<Name extends keyof TaskDriver> = Parameters<TaskDriver[Name]>;

export type NodeEngineContext = SystemdDriverContext & {
  readonly agentBinaryPath: string;
  readonly addressPool: () => string | undefined;
};

export class NodeEngine extends FunctionEngine {
  readonly #programs: SystemdDriver;
  /** The containers that hold programs. The agent learns each ID from a creation, a list or an inspection. */
  readonly #holderIds = new Set<string>();

  constructor(context: NodeEngineContext) {
    super(context.engineSocket, context.agentBinaryPath, context.run, context.addressPool);
    this.#programs = new SystemdDriver(context);
  }

  /** `label` must select all containers of the cluster. */
  override async listContainers(label: string): Promise<readonly EngineContainer[]> {
    const containers = await this.#programs.listAndPrune(() => super.listContainers(label));
    for (const { id } of containers.filter(isHolder)) this.#holderIds.add(id);
    return containers;
  }

  override async createContainer(...[request, hostPaths]: Call<"createContainer">): Promise<string> {
    if (!isProgram(request.task.container)) return await super.createContainer(request, hostPaths);
    const id = await this.#programs.createContainer(request, hostPaths);
    this.#holderIds.add(id);
    return id;
  }

  override async inspectContainer(id: string): Promise<EngineContainer | undefined> {
    if (!this.#holderIds.has(id)) {
      const container = await super.inspectContainer(id);
      if (container === undefined || !isHolder(container)) return container;
      this.#holderIds.add(id);
    }
    return await this.#programs.inspectContainer(id);
  }

  override startContainer(id: string): Promise<void> {
    return this.#holderIds.has(id) ? this.#programs.startContainer(id) : super.startContainer(id);
  }

  override updateContainer(...[id, resources, swapBytes]: Call<"updateContainer">): Promise<void> {
    return this.#holderIds.has(id)
      ? this.#programs.updateContainer(id, resources)
      : super.updateContainer(id, resources, swapBytes);
  }

  override async removeContainer(id: string): Promise<void> {
    await (this.#holderIds.has(id) ? this.#programs.removeContainer(id) : super.removeContainer(id));
    this.#holderIds.delete(id);
  }

  override exec(...call: Call<"exec">): Promise<ExecSession> {
    return this.#holderIds.has(call[0]) ? this.#programs.exec(...call) : super.exec(...call);
  }
}

// What the coordinator is told of this node: boot, engine, platform, resources, ports in use. The engine's part is asked
// when the agent starts and from time to time, so that no session waits for an engine that hangs; the rest is read each time.

import type { Welcome } from "../../../src/core/protocol/frames.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { ContainerEngine, EngineInfo } from "../../../src/ports/container-engine.ts";
import { EngineError } from "../../../src/ports/container-engine.ts";
import { ListenerReader, listeningPorts, readListeners } from "./listening.ts";

/** The opening of a session waits for the facts. It must end well within a lease, or a hanging engine would make the node lost. */
const PING_WAIT_MS = 1_000;

export class NodeFactsReader {
  readonly #engine: ContainerEngine;
  readonly #clock: Clock;
  readonly #fixed: Pick<Welcome["node"], "bootId" | "agentVersion" | "protocol" | "meshKey" | "functionRuntime">;
  readonly #ownPorts: () => ReadonlySet<string>;
  readonly #listeners = new ListenerReader();
  #info: EngineInfo | undefined;

  /** `fixed`: what holds for as long as this agent runs; `ownPorts`: host ports ("8080/tcp") of davit's own running containers. */
  constructor(
    engine: ContainerEngine,
    clock: Clock,
    fixed: Pick<Welcome["node"], "bootId" | "agentVersion" | "protocol" | "meshKey" | "functionRuntime">,
    ownPorts: () => ReadonlySet<string>,
  ) {
    this.#engine = engine;
    this.#clock = clock;
    this.#fixed = fixed;
    this.#ownPorts = ownPorts;
  }

  /** Where the engine keeps its data, if it ever said. */
  get engineRoot(): string | undefined {
    return this.#info?.rootDir;
  }

  /** Asks the engine about itself anew: it may have been upgraded, or given other labels. While it does not answer, what it said last stands. */
  async refresh(): Promise<void> {
    this.#info = (await this.#ask()) ?? this.#info;
  }

  /** Until the engine has answered once, its part is empty: such a node can be given nothing. */
  async read(): Promise<Welcome["node"]> {
    if (this.#info === undefined && (await this.#answersSoon())) await this.refresh();
    const info = this.#info;
    const own = this.#ownPorts();
    const sockets = readListeners();
    return {
      ...this.#fixed,
      engineVersion: info?.version ?? "",
      engineLabels: info?.labels ?? {},
      platform: { os: info?.os ?? process.platform, arch: platformArch(info?.arch ?? process.arch) },
      kernel: info?.kernel ?? "",
      resources: { cpus: info?.cpus ?? 0, memoryBytes: info?.memoryBytes ?? 0, generic: {} },
      listening: listeningPorts(own, sockets),
      listeners: this.#listeners.read(own, sockets),
    };
  }

  #answersSoon(): Promise<boolean> {
    const answers = this.#engine.ping().then(
      () => true,
      () => false,
    );
    return Promise.race([answers, this.#clock.sleep(PING_WAIT_MS).then(() => false)]);
  }

  async #ask(): Promise<EngineInfo | undefined> {
    try {
      return await this.#engine.info();
    } catch (error) {
      if (error instanceof EngineError) return undefined;
      throw error;
    }
  }
}

/** The names that images use: amd64, arm64. */
export function platformArch(arch: string): string {
  const names: Readonly<Record<string, string>> = { x86_64: "amd64", x64: "amd64", aarch64: "arm64" };
  return names[arch] ?? arch;
}

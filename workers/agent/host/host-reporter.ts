// Reports to the connected coordinator the node's metrics (every 5 s) and any change of its facts (every 30 s).

import type { Welcome } from "../../../src/core/protocol/frames.ts";
import type { AgentCore } from "../agent-core.ts";
import type { NodeFactsReader } from "./node-facts.ts";
import { cpuFraction, type CpuTimes, cpuTimes, diskBytes, memoryUsedBytes } from "./proc.ts";

const MEASURE_EVERY_MS = 5_000;
/** The facts are read at every sixth measurement. */
const FACTS_EVERY = 6;

export class HostReporter {
  readonly #core: AgentCore;
  readonly #facts: NodeFactsReader;
  readonly #fallbackDir: string;
  #timer: ReturnType<typeof setInterval> | undefined;
  #cpu: CpuTimes = cpuTimes();
  #rounds = 0;
  #told = "";

  /** The file system of `fallbackDir` is measured until the engine has reported its data directory. */
  constructor(core: AgentCore, facts: NodeFactsReader, fallbackDir: string) {
    this.#core = core;
    this.#facts = facts;
    this.#fallbackDir = fallbackDir;
  }

  start(): void {
    this.#timer = setInterval(() => void this.#round(), MEASURE_EVERY_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  async #round(): Promise<void> {
    if (!this.#core.isConnected) return;
    const cpu = cpuTimes();
    const disk = diskBytes(this.#facts.engineRoot ?? this.#fallbackDir);
    this.#core.tell({
      type: "measured",
      measured: {
        cpuFraction: cpuFraction(this.#cpu, cpu),
        memoryUsedBytes: memoryUsedBytes(),
        diskFreeBytes: disk.free,
        diskTotalBytes: disk.total,
      },
    });
    this.#cpu = cpu;
    if (this.#rounds++ % FACTS_EVERY === 0) await this.#tellFacts();
  }

  async #tellFacts(): Promise<void> {
    await this.#facts.refresh();
    const node: Welcome["node"] = await this.#core.nodeFacts();
    const text = JSON.stringify(node);
    if (text !== this.#told) this.#core.tell({ type: "node", node });
    this.#told = text;
  }
}

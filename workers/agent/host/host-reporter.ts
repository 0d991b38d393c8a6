// Reports the node's metrics to the connected coordinator every 5 s, in "metrics" frames. Every 30 s it also checks
// the node's facts (Docker version, resources, ports in use) and reports them if they have changed.

import type { Welcome } from "../../../src/core/protocol/frames.ts";
import type { AgentCore } from "../agent-core.ts";
import type { NodeFactsReader } from "./node-facts.ts";
import { cpuFraction, type CpuTimes, cpuTimes, diskBytes, memoryUsedBytes } from "./proc.ts";

const METRICS_INTERVAL_MS = 5_000;
/** The facts are read at every sixth measurement. */
const REPORTS_PER_FACTS_CHECK = 6;

export class HostReporter {
  readonly #core: AgentCore;
  readonly #facts: NodeFactsReader;
  readonly #fallbackDir: string;
  #timer: ReturnType<typeof setInterval> | undefined;
  #lastCpuTimes: CpuTimes = cpuTimes();
  #reportCount = 0;
  #lastReportedFacts = "";

  /** The file system of `fallbackDir` is measured until the engine has reported its data directory. */
  constructor(core: AgentCore, facts: NodeFactsReader, fallbackDir: string) {
    this.#core = core;
    this.#facts = facts;
    this.#fallbackDir = fallbackDir;
  }

  start(): void {
    this.#timer = setInterval(() => void this.#report(), METRICS_INTERVAL_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  async #report(): Promise<void> {
    if (!this.#core.isConnected) return;
    const cpu = cpuTimes();
    const disk = diskBytes(this.#facts.engineRoot ?? this.#fallbackDir);
    this.#core.sendFrame({
      type: "metrics",
      metrics: {
        cpuFraction: cpuFraction(this.#lastCpuTimes, cpu),
        memoryUsedBytes: memoryUsedBytes(),
        diskFreeBytes: disk.free,
        diskTotalBytes: disk.total,
      },
    });
    this.#lastCpuTimes = cpu;
    if (this.#reportCount++ % REPORTS_PER_FACTS_CHECK === 0) await this.#reportFacts();
  }

  async #reportFacts(): Promise<void> {
    await this.#facts.refresh();
    const node: Welcome["node"] = await this.#core.nodeFacts();
    const text = JSON.stringify(node);
    if (text !== this.#lastReportedFacts) this.#core.sendFrame({ type: "node", node });
    this.#lastReportedFacts = text;
  }
}

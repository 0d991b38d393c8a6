// Reports the node's metrics to the connected coordinator every 5 s, in "metrics" frames. Every 30 s, the reporter
// also reads the node info (Docker version, resources, ports in use), and sends the info if it has changed.

import type { Welcome } from "../../../src/core/protocol/frames.ts";
import type { AgentCore } from "../agent-core.ts";
import type { NodeInfoReader } from "./node-info.ts";
import { cpuBusyFraction, type CpuTimes, cpuTimes, diskBytes, memoryUsedBytes } from "./proc.ts";

const METRICS_INTERVAL_MS = 5_000;
const REPORTS_PER_NODE_INFO_CHECK = 6;

export class HostReporter {
  readonly #core: AgentCore;
  readonly #nodeInfo: NodeInfoReader;
  readonly #fallbackDir: string;
  #timer: ReturnType<typeof setInterval> | undefined;
  #lastCpuTimes: CpuTimes = cpuTimes();
  #reportCount = 0;
  #lastNodeInfoJson = "";

  /** The file system of `fallbackDir` is measured until Docker has reported its data directory. */
  constructor(core: AgentCore, nodeInfo: NodeInfoReader, fallbackDir: string) {
    this.#core = core;
    this.#nodeInfo = nodeInfo;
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
    const disk = diskBytes(this.#nodeInfo.engineDataDir ?? this.#fallbackDir);
    this.#core.sendFrame({
      type: "metrics",
      metrics: {
        cpuFraction: cpuBusyFraction(this.#lastCpuTimes, cpu),
        memoryUsedBytes: memoryUsedBytes(),
        diskFreeBytes: disk.free,
        diskTotalBytes: disk.total,
      },
    });
    this.#lastCpuTimes = cpu;
    if (this.#reportCount++ % REPORTS_PER_NODE_INFO_CHECK === 0) await this.#reportNodeInfo();
  }

  async #reportNodeInfo(): Promise<void> {
    await this.#nodeInfo.refresh();
    const node: Welcome["node"] = await this.#core.readNodeInfo();
    const text = JSON.stringify(node);
    if (text !== this.#lastNodeInfoJson) this.#core.sendFrame({ type: "node", node });
    this.#lastNodeInfoJson = text;
  }
}

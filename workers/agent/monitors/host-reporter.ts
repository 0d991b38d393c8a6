// Reports the node's metrics to the coordinator with every third heartbeat, in "metrics" frames. Every 30 s, the reporter
// also reads the node info (Docker version, resources, ports in use), and sends the info if it has changed.

import type { NodeInfoReader } from "../host/node-info.ts";
import { cpuBusyFraction, type CpuTimes, cpuTimes, diskBytes, memoryUsedBytes } from "../host/proc.ts";
import type { OpenSession, SharedSessionState } from "../session/shared.ts";

const HEARTBEATS_PER_METRICS = 3;
const NODE_INFO_INTERVAL_MS = 30_000;

type CoordinatorLink = Pick<OpenSession, "sendFrame"> & {
  onHeartbeat: SharedSessionState["onHeartbeat"];
  readonly isConnected: boolean;
  readonly sendNodeReport: () => void;
};

export class HostReporter {
  readonly #link: CoordinatorLink;
  readonly #nodeInfo: NodeInfoReader;
  readonly #fallbackDir: string;
  #timer: ReturnType<typeof setInterval> | undefined;
  #lastCpuTimes: CpuTimes = cpuTimes();

  /** The file system of `fallbackDir` is measured until Docker has reported its data directory. */
  constructor(link: CoordinatorLink, nodeInfo: NodeInfoReader, fallbackDir: string) {
    this.#link = link;
    this.#nodeInfo = nodeInfo;
    this.#fallbackDir = fallbackDir;
  }

  start(): void {
    this.#link.onHeartbeat = (index) => {
      if (index % HEARTBEATS_PER_METRICS === 1) this.#reportMetrics();
      // The facts often change soon after a start, when the ingress opens its ports.
      if (index === 2) void this.#reportNodeInfo();
    };
    this.#timer = setInterval(() => void this.#reportNodeInfo(), NODE_INFO_INTERVAL_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #reportMetrics(): void {
    const cpu = cpuTimes();
    const disk = diskBytes(this.#nodeInfo.engineDataDir ?? this.#fallbackDir);
    this.#link.sendFrame({
      type: "metrics",
      metrics: {
        cpuFraction: cpuBusyFraction(this.#lastCpuTimes, cpu),
        memoryUsedBytes: memoryUsedBytes(),
        diskFreeBytes: disk.free,
        diskTotalBytes: disk.total,
      },
    });
    this.#lastCpuTimes = cpu;
  }

  async #reportNodeInfo(): Promise<void> {
    if (!this.#link.isConnected) return;
    await this.#nodeInfo.refresh();
    this.#link.sendNodeReport();
  }
}

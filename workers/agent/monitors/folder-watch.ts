// Measures some folders of tasks whenever their disk's free space has changed by a step, and keeps the samples. A disk
// that does not change costs nothing.

import { lowDiskReason } from "#core/model/nodes/low-disk.ts";
import type { Clock } from "#ports/clock.ts";
import type { Capacity } from "../host/resource-pressure.ts";
import { type DiskSample, type GrownFolder, isSampleDue, mostGrownFolder, withSample } from "./disk-growth.ts";

/** Measuring walks all files. The pause after it is this many times as long, so that it cannot keep a host busy. */
const PAUSE_FACTOR = 4;

export function isLowDisk({ free, total }: Capacity): boolean {
  return lowDiskReason({ freeBytes: free, totalBytes: total }) !== undefined;
}

export class FolderWatch {
  readonly #clock: Clock;
  readonly #measure: () => Promise<ReadonlyMap<string, number>>;
  #samples: readonly DiskSample[] = [];
  #nextBootMs = 0;

  constructor(clock: Clock, measure: () => Promise<ReadonlyMap<string, number>>) {
    this.#clock = clock;
    this.#measure = measure;
  }

  get sizes(): ReadonlyMap<string, number> {
    return this.#samples.at(-1)?.sizes ?? new Map();
  }

  mostGrown({ total }: Capacity): GrownFolder | undefined {
    return mostGrownFolder(this.#samples, total);
  }

  /** Takes a sample if one is due, and none is being taken. */
  async update(disk: Capacity): Promise<void> {
    const startMs = this.#clock.bootMs();
    if (startMs < this.#nextBootMs || !isSampleDue(this.#samples, disk, isLowDisk(disk))) return;
    this.#nextBootMs = Infinity;
    try {
      const sizes = await this.#measure();
      this.#samples = withSample(this.#samples, { freeBytes: disk.free, sizes });
    } finally {
      const endMs = this.#clock.bootMs();
      this.#nextBootMs = endMs + (endMs - startMs) * PAUSE_FACTOR;
    }
  }

  forget(): void {
    this.#samples = [];
  }
}

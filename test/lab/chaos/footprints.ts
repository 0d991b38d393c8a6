// Samples the memory, open files and disk use of the coordinators and agents during a chaos run.

import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { INSTALLED_DATA_DIR, STATE_DIR } from "#ssh/base/paths.ts";
import type { PairCluster } from "../harness/pair-cluster.ts";
import { type Attempts, nowMs } from "./attempts.ts";
import { type Footprint, FOOTPRINT_HEADER, footprintLine, parseFootprints } from "./report.ts";

const INTERVAL_MS = 60_000;
/** The systemd of a paused host does not answer. Such a host, like one that is off, has no sample for that minute. */
const TIMEOUT_MS = 15_000;
const SCRIPT = [
  readFileSync(join(import.meta.dirname, "footprint.sh"), "utf8"),
  `footprint davit ${INSTALLED_DATA_DIR}`,
  `footprint davit-agent ${STATE_DIR}`,
].join("\n");

export class Footprints {
  readonly samples: Footprint[] = [];
  readonly #cluster: PairCluster;
  readonly #file: string;

  /** `file` gets each sample at once, so that a run that ends with an error leaves them too. */
  constructor(cluster: PairCluster, file: string) {
    this.#cluster = cluster;
    this.#file = file;
  }

  start(attempts: Attempts): void {
    writeFileSync(this.#file, `${FOOTPRINT_HEADER}\n`);
    attempts.repeat(INTERVAL_MS, () => this.sample());
  }

  async sample(): Promise<void> {
    const { lab, nodes } = this.#cluster;
    const sampleHost = async (host: string): Promise<readonly Footprint[]> =>
      parseFootprints((await lab.shell(host, SCRIPT, TIMEOUT_MS)).stdout, host, nowMs());
    const samples = (await Promise.all(nodes.map(sampleHost))).flat();
    this.samples.push(...samples);
    appendFileSync(this.#file, samples.map((sample) => `${footprintLine(sample)}\n`).join(""));
  }
}

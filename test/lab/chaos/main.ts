// Checks davit's promises on lab hosts under a seeded series of faults, and prints a report. Exits with 1 if it finds a
// broken promise, and with 2 on invalid arguments. See docs/testing.md.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { cleanLab } from "../harness/cluster.ts";
import { buildBinary } from "../harness/global-setup.ts";
import { DEMO_PLACE, Lab, placeFrom } from "../harness/lab.ts";
import { startPairCluster } from "../harness/pair-cluster.ts";
import { findingsOf, renderReport } from "./report.ts";
import { ChaosRun, log } from "./run.ts";

const USAGE = "usage: npm run chaos -- --minutes N [--seed SEED] [--hosts 3…10] [--keep]";
const DISK_SIZE = "3G";

type Options = { readonly minutes: number; readonly seed: string; readonly hosts: number; readonly keep: boolean };

function parseOptions(): Options {
  const { values } = parseArgs({
    options: {
      minutes: { type: "string" },
      seed: { type: "string", default: String(Math.floor(Math.random() * 1_000_000)) },
      hosts: { type: "string", default: "5" },
      keep: { type: "boolean", default: false },
    },
  });
  const [minutes, hosts] = [Number(values.minutes), Number(values.hosts)];
  if (!(minutes > 0 && Number.isFinite(minutes))) throw new Error("--minutes must be a number above 0");
  if (!Number.isInteger(hosts) || hosts < 3 || hosts > 10) throw new Error("--hosts must be a number from 3 to 10");
  return { minutes, hosts, seed: values.seed, keep: values.keep };
}

async function runChaos({ minutes, seed, hosts, keep }: Options): Promise<number> {
  const lab = new Lab(placeFrom(process.env, DEMO_PLACE));
  const folder = join(lab.directory, "chaos", new Date().toISOString().slice(0, 19));
  // A frozen disk or host would block the next use of the lab, so a signal first ends the faults.
  const interrupt = new AbortController();
  if (process.env["DAVIT_BINARY"] === undefined) await buildBinary("linux-x64");
  let chaos: ChaosRun | undefined;
  try {
    log(`seed ${seed}: starting ${hosts} hosts`);
    const cluster = await startPairCluster({ lab, nodes: hosts, disk: DISK_SIZE });
    mkdirSync(folder, { recursive: true });
    chaos = new ChaosRun(cluster, seed, folder, interrupt.signal);
    log("building the images and deploying the services");
    await chaos.deploy();
    for (const name of ["SIGINT", "SIGTERM"]) process.on(name, () => interrupt.abort());
    const record = await chaos.run(minutes * 60_000);
    const report = renderReport(record);
    writeFileSync(join(folder, "report.txt"), `${report}\n`);
    console.log(
      `\n${report}\n\nThe report, each lost request and the samples of memory, files and disk use are in ${folder}`,
    );
    if (findingsOf(record).length > 0) return 1;
    return interrupt.signal.aborted ? 130 : 0;
  } catch (error) {
    await chaos?.keepJournals("error");
    throw error;
  } finally {
    if (!keep) await cleanLab(lab);
  }
}

let options: Options;
try {
  options = parseOptions();
} catch (error) {
  console.error(`chaos: ${error instanceof Error ? error.message : String(error)}\n${USAGE}`);
  process.exit(2);
}
process.exit(await runChaos(options));

// Measures the memory of coordinator, agent and proxy on one idle host that serves one site. It adds up their
// proportional set sizes (PSS), so the pages that they share count once.

import { cleanLab } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { allowOnlySudoUser, openLaptop } from "#test/lab/harness/laptop.ts";
import type { Row } from "../harness/statistics.ts";

const HOST = "n1";
const UNITS = { coordinator: "davit", agent: "davit-agent", proxy: "davit-ingress" } as const;
const SETTLE_MS = 60_000;
const SAMPLE_INTERVAL_MS = 30_000;
const KIB_PER_MIB = 1024;
const MAX_MIB = 160;

type Sample = readonly { readonly name: string; readonly mib: number; readonly fileMib: number }[];

/** Takes one sample for each run, and reports the largest. */
export async function measureMemory(lab: Lab, runs: number): Promise<readonly Row[]> {
  await cleanLab(lab);
  await lab.up(1, "ready");
  await lab.registryUp();
  const laptop = await openLaptop(lab);
  try {
    await laptop.must(["init", await allowOnlySudoUser(lab, HOST), "--yes", "--accept-host-key"]);
    const web = { image: `${lab.registry}/web:v1`, "x-davit": { ingress: [{ host: "bench.test", port: 8080 }] } };
    await laptop.must(["deploy", "-f", "-", "--name", "site"], { stdin: JSON.stringify({ services: { web } }) });
    await Bun.sleep(SETTLE_MS);
    let largest: Sample = [];
    for (let run = 0; run < runs; run++) {
      await Bun.sleep(SAMPLE_INTERVAL_MS);
      const sample = await takeSample(lab);
      if (total(sample, "mib") > total(largest, "mib")) largest = sample;
    }
    return [rowOf(largest)];
  } finally {
    laptop.close();
    await lab.down();
  }
}

/** Counts each unit's main process and its children. */
function takeSample(lab: Lab): Promise<Sample> {
  return Promise.all(
    Object.entries(UNITS).map(async ([name, unit]) => {
      const pid = await lab.on(HOST, `systemctl show -p MainPID --value ${unit}`);
      const script = `for pid in ${pid} $(pgrep -P ${pid}); do cat /proc/$pid/smaps_rollup; done`;
      // A child may end meanwhile, so the exit code is ignored.
      const { stdout } = await lab.shell(HOST, script);
      if (pid === "0" || stdout === "") throw new Error(`the ${name} does not run`);
      return { name, mib: sumOfField(stdout, "Pss"), fileMib: sumOfField(stdout, "Pss_File") };
    }),
  );
}

function sumOfField(text: string, field: string): number {
  const matches = [...text.matchAll(new RegExp(`^${field}:\\s+(\\d+)`, "gm"))];
  return matches.reduce((sum, [, kib]) => sum + Number(kib), 0) / KIB_PER_MIB;
}

function total(sample: Sample, field: "mib" | "fileMib"): number {
  return sample.reduce((sum, part) => sum + part[field], 0);
}

function rowOf(sample: Sample): Row {
  const parts = sample.map(({ name, mib }) => `${name} ${mib.toFixed(0)}`).join(", ");
  return {
    what: "memory on one idle host (PSS)",
    davit: `${total(sample, "mib").toFixed(0)} MiB: ${parts}`,
    floor: `${total(sample, "fileMib").toFixed(0)} MiB of it are pages of files`,
    target: `≤ ${MAX_MIB} MiB`,
    holds: total(sample, "mib") <= MAX_MIB,
  };
}

// Measures how long a function's bundle and a site's files take to reach a node that is far away. The baseline is the
// same deployment with a small bundle, over the same link.

import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Cluster } from "#test/lab/harness/cluster.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

/** In each direction. */
const DELAY_MS = 150;
const LARGE_BYTES = 2_000_000;
const MAX_MS = 10_000;
const PORT = 8_081;
const POLL_INTERVAL_MS = 50;
const TIMEOUT_MS = 180_000;

/** Writes a version that answers with `version` and has `bytes` of random data. Returns the path to deploy. */
type WriteVersion = (folder: string, version: string, bytes: number) => string;

const writeBundle: WriteVersion = (folder, version, bytes) => {
  writeFileSync(join(folder, "large.bin"), randomBytes(bytes));
  const source = `const large = require("./large.bin");\nexport default { fetch: () => new Response(large && "${version}") };`;
  writeFileSync(join(folder, "web.ts"), source);
  return "web.ts";
};

const writeSite: WriteVersion = (folder, version, bytes) => {
  mkdirSync(join(folder, "site"), { recursive: true });
  writeFileSync(join(folder, "site", "large.bin"), randomBytes(bytes));
  writeFileSync(join(folder, "site", "index.html"), version);
  return "site";
};

export async function measureBlobs(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const folder = mkdtempSync(join(tmpdir(), "davit-bench-"));
  try {
    await timeDeployment(cluster, folder, writeBundle, 1);
    await cluster.lab.shape("n1", DELAY_MS);
    const times: number[][] = [[], [], []];
    const steps = [
      [writeBundle, 1],
      [writeBundle, LARGE_BYTES],
      [writeSite, LARGE_BYTES],
    ] as const;
    for (let run = 0; run < runs; run++)
      for (const [at, [write, bytes]] of steps.entries())
        times[at]?.push(await timeDeployment(cluster, folder, write, bytes));
    const [small = Number.NaN, ...large] = times.map(median);
    return large.map((ms, at) => ({
      what: `a ${at === 0 ? "bundle" : "site"} of 2 MB answers on a node that is ${DELAY_MS} ms away`,
      davit: seconds(ms),
      floor: `${seconds(small)} for a small bundle`,
      target: `≤ ${seconds(MAX_MS)}`,
      holds: ms <= MAX_MS,
    }));
  } finally {
    await cluster.lab.unshape("n1");
    rmSync(folder, { recursive: true });
  }
}

/** Returns the time from the start of the command until the first answer of the new version. */
async function timeDeployment(
  { lab, coordinator }: Cluster,
  cwd: string,
  write: WriteVersion,
  bytes: number,
): Promise<number> {
  const version = randomBytes(8).toString("hex");
  const argv = [
    "function",
    "deploy",
    write(cwd, version, bytes),
    "--name",
    "web",
    "--publish",
    String(PORT),
    "--files",
    "auto",
  ];
  const startMs = performance.now();
  const untilAnswered = async (): Promise<number> => {
    while (performance.now() - startMs < TIMEOUT_MS) {
      const answer = fetch(`http://${lab.ip("n1")}:${PORT}/`, {
        keepalive: false,
        signal: AbortSignal.timeout(MAX_MS),
      });
      if ((await answer.then((response) => response.text()).catch(String)) === version) break;
      await Bun.sleep(POLL_INTERVAL_MS);
    }
    return performance.now() - startMs;
  };
  const [ms] = await Promise.all([untilAnswered(), coordinator.must(argv, { cwd, timeoutMs: TIMEOUT_MS })]);
  return ms;
}

// Measures what visitors feel who are 50 ms away and use HTTP/2, as browsers do: transfers, a page, and new connections.
// Traefik and Caddy run on the same host. Each Debian release of the lab has its turn, with its HAProxy.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Browser } from "playwright-core";
import { startChromium } from "#test/browser/chromium.ts";
import { type Cluster, startCluster } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { formatSamples, median, type Row } from "../harness/statistics.ts";
import { type Contender, deploySite, type Proxy, startPeers, takeTurns } from "./peers.ts";
import { download, loadPage, openConnection, resumeConnection, upload } from "./visitor-actions.ts";
import { PAGE_FILES, SLOW_READ_BYTES_PER_SECOND, TRANSFER_BYTES } from "./visitor-site.ts";

const NODE = "n1";
const ROUND_TRIP_MS = 50;
/** davit's speed divided by that of the faster peer. */
const MIN_RATIO = 0.95;

type Action = {
  readonly what: string;
  readonly roundsPerRun: number;
  readonly run: (proxy: Proxy) => Promise<number>;
};

export async function measureVisitors(lab: Lab, runs: number): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const newer of [0, 1]) {
    const cluster = await startCluster({ lab, nodes: 1, newer });
    try {
      rows.push(...(await measureHost(cluster, runs)));
    } finally {
      await cluster.down();
    }
  }
  return rows;
}

async function measureHost({ lab, coordinator }: Cluster, runs: number): Promise<readonly Row[]> {
  const site = readFileSync(join(import.meta.dirname, "visitor-site.ts"), "utf8");
  await deploySite(coordinator, `${site}\nexport default { fetch: answer };\n`);
  const proxies = await startPeers(lab, NODE);
  const version = /\d+\.\d+/.exec(await lab.on(NODE, "haproxy -v"))?.[0];
  const file = join(coordinator.dataDir, "upload");
  writeFileSync(file, new Uint8Array(TRANSFER_BYTES));
  await lab.shape(NODE, ROUND_TRIP_MS / 2);
  await using browser = await startChromium(lab.ip(NODE), { hasHttp2: true });
  await loadPage(browser, proxies.davit); // Warms up the browser and the function.
  const rows: Row[] = [];
  for (const { what, roundsPerRun, run } of listActions(browser, file))
    rows.push(rowOf(`HAProxy ${version}: ${what}`, await takeTurns(proxies, runs * roundsPerRun, run)));
  return rows;
}

function listActions(browser: Browser, file: string): readonly Action[] {
  const size = `${TRANSFER_BYTES / 1e6} MB`;
  return [
    { what: `upload of ${size}`, roundsPerRun: 1, run: (proxy) => upload(proxy, file) },
    { what: `download of ${size}`, roundsPerRun: 1, run: download },
    { what: `page with ${PAGE_FILES} files`, roundsPerRun: 2, run: (proxy) => loadPage(browser, proxy) },
    { what: "that page during an upload", roundsPerRun: 1, run: (proxy) => loadPage(browser, proxy, "/upload") },
    {
      what: `the same, if the application reads ${SLOW_READ_BYTES_PER_SECOND / 1e6} MB/s`,
      roundsPerRun: 1,
      run: (proxy) => loadPage(browser, proxy, "/slow-upload"),
    },
    { what: "first answer on a new connection", roundsPerRun: 3, run: openConnection },
    { what: "the same with a resumed TLS session", roundsPerRun: 3, run: resumeConnection },
  ];
}

function rowOf(what: string, times: Readonly<Record<Contender, readonly number[]>>): Row {
  const ratio = Math.min(median(times.Traefik), median(times.Caddy)) / median(times.davit);
  const format = (samples: readonly number[]): string => formatSamples(samples, " ms");
  return {
    what,
    davit: `${format(times.davit)}, ${ratio.toFixed(2)} ×`,
    floor: `Traefik ${format(times.Traefik)}, Caddy ${format(times.Caddy)}`,
    target: `≥ ${MIN_RATIO} ×`,
    holds: ratio >= MIN_RATIO,
  };
}

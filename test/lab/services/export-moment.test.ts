// Exports a site under writes, whose database, uploads and receipts are on two nodes, and checks that all of them show
// one moment. A client that stalls or vanishes must not disturb the site.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { quoteArgv } from "#ssh/base/quote.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { imageOf } from "../undo/applications.ts";
import { orders } from "../undo/sites.ts";
import { FIRST_IDS, missingFrom, WrittenSite } from "../undo/written-site.ts";

const TIMEOUT_MS = 600_000;
const EXPORT = "export --compose --name shop --data -o";
const PRINT_ROWS = `docker-entrypoint.sh postgres >&2 &
  for _ in $(seq 300); do pg_isready -q -U postgres && break; sleep 0.2; done
  psql -U postgres -Atc 'TABLE orders' app`;

let cluster: Cluster;
let site: WrittenSite;

beforeAll(async () => {
  cluster = await startCluster({ lab: testLab(), nodes: 2 });
  site = await new WrittenSite(cluster, "shop", orders()).begin();
}, TIMEOUT_MS);
afterAll(() => cluster.down());

const numbersIn = (text: string): readonly number[] => (text.match(/\d+/g) ?? []).map(Number);

async function filesIn(folder: string, name: string): Promise<readonly number[]> {
  return numbersIn(await site.must(`tar -tf ${folder}/davit-export/data/*-${name}.tar`));
}

async function rowsIn(folder: string): Promise<readonly number[]> {
  const { lab } = cluster;
  const copy = `/var/lib/docker/${folder}`;
  await site.must(`cp ${folder}/davit-export/data/*-shop_data.tar ${lab.pathOf("n1", `${copy}.tar`)}`);
  await lab.on("n1", `mkdir ${copy} && tar -xf ${copy}.tar -C ${copy}`);
  const options = ["--rm", "--network=none", "--entrypoint=sh", `--volume=${copy}:/var/lib/postgresql/data`];
  return numbersIn(
    await lab.on("n1", quoteArgv(["docker", "run", ...options, imageOf(site, "postgres15-1"), "-c", PRINT_ROWS])),
  );
}

async function countCopies(): Promise<number> {
  const count = "find /var/lib/davit* -path '*/temporary-copies/*' | wc -l";
  return Number(await cluster.lab.on("n1", count)) + Number(await cluster.lab.on("n2", count));
}

test.each([1, 2, 3, 4, 5])(
  "export %i under writes gives each row its upload and its receipt",
  { timeout: TIMEOUT_MS },
  async (round) => {
    const folder = `export-${round}`;
    const before = [...FIRST_IDS];
    const writer = await site.writeDuring(async ({ acknowledged }) => {
      before.push(...acknowledged);
      expect(await site.succeed(`davit ${EXPORT} ${folder}`)).not.toMatch(/warning: .*(shop_(data|uploads)|\/srv)/);
    });
    const rows = await rowsIn(folder);
    const [uploads, receipts] = [await filesIn(folder, "shop_uploads"), await filesIn(folder, "srv-shop")];
    const gapMs = Math.round(writer.longestGapMs);
    console.log(`${rows.length} rows, ${uploads.length} uploads, ${receipts.length} receipts; longest gap ${gapMs} ms`);
    expect(writer.failures).toEqual([]);
    for (const files of [uploads, receipts]) expect(missingFrom({ rows, files }, [...before, ...rows])).toEqual([]);
    // The application writes a receipt right after its upload.
    expect(uploads.length - receipts.length).toBeOneOf([0, 1]);
    await waitUntil("the copies are gone", 30_000, async () => (await countCopies()) === 0);
  },
);

/** Starts an export, and stops its process while the nodes prepare the moment. */
async function stalledExport(folder: string): Promise<ChildProcess> {
  const env = { ...process.env, ...cluster.coordinator.environment };
  const client = spawn(BINARY, `${EXPORT} ${folder}`.split(" "), { cwd: site.path, env });
  onTestFinished(() => void client.kill("SIGKILL"));
  let said = "";
  client.stderr.on("data", (text) => (said += text));
  while (!said.includes("reading shop_data")) await once(client.stderr, "data");
  client.kill("SIGSTOP");
  await waitUntil("the nodes make copies", 30_000, async () => (await countCopies()) > 0);
  return client;
}

test(
  "a client that vanishes or stalls holds no pause, and its copies are dropped",
  { timeout: TIMEOUT_MS },
  async () => {
    // More than all buffers between the node and the client hold.
    await cluster.lab.on("n2", "head -c 200M /dev/urandom > /srv/shop/film");
    const writer = await site.writeDuring(async () => {
      (await stalledExport("killed")).kill("SIGKILL");
      const killedMs = await waitUntil("the copies are gone", 30_000, async () => (await countCopies()) === 0);
      const client = await stalledExport("stalled");
      const stalledMs = await waitUntil("the copies are gone", 200_000, async () => (await countCopies()) === 0);
      console.log(`copies dropped ${Math.round(killedMs)} ms after a kill, ${Math.round(stalledMs)} ms after a stall`);
      client.kill("SIGCONT");
      expect((await once(client, "exit"))[0]).toBeGreaterThan(0);
      expect(existsSync(join(site.path, "stalled"))).toBe(false);
    });
    console.log(`longest gap ${Math.round(writer.longestGapMs)} ms`);
    expect(writer.failures).toEqual([]);
    expect(writer.longestGapMs).toBeLessThan(15_000);
  },
);

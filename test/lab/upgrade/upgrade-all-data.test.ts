// Upgrades a cluster that the last release's `davit init` has made, and takes it back. It has a standby and every kind
// of data, and clients read and write all the time. Each test builds on the previous one.

import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import manifest from "../../../package.json" with { type: "json" };
import { Ledger } from "../chaos/ledger.ts";
import { ANSWER_TIMEOUT_MS, describeEntry, LoadClient } from "../harness/clients/load-client.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { pushPostgres } from "../harness/images/postgres-image.ts";
import { pushTalker } from "../harness/images/talker-image.ts";
import { testLab } from "../harness/lab.ts";
import { type Laptop, openLaptop } from "../harness/laptop.ts";
import { buildOldVersion, LAST_RELEASE } from "../harness/old-version.ts";

const NODES = ["n1", "n2", "n3"];
const STEP_MS = 1_200_000;
const FILES = {
  "web.conf": "1",
  "proxy.conf": "1",
  settings: "",
  password: "secret",
  "uploads/note": "",
  "site/index.html": "site",
  "visits.ts": `import { Database } from "bun:sqlite";
    const db = new Database("data/visits.db");
    db.run("CREATE TABLE IF NOT EXISTS visits (id INTEGER PRIMARY KEY)");
    export default { fetch: () => new Response(String(db.run("INSERT INTO visits DEFAULT VALUES").lastInsertRowid)) };`,
};
/** The arguments of `davit exec` that select a container, and a file on each kind of its data. */
const NOTES = [
  ["files", "/named/note /unnamed/note /uploads/note /file/note /host/note /image/note"],
  ["--index 1 shard", "/shard/note"],
  ["--index 2 shard", "/shard/note"],
] as const;

const lab = testLab();
let ledger: Ledger;
/** The numbers that the function with data has given out. */
const visits: string[] = [];
let laptop: Laptop;
let oldLaptop: Laptop;
let [cwd, ca, written] = ["", "", ""];

function run(user: Laptop, command: string, stdin = ""): Promise<string> {
  return user.must(command.split(" "), { cwd, stdin, env: { HOME: oldLaptop.home } });
}

async function addNote(user: Laptop, word: string): Promise<void> {
  for (const [target, paths] of NOTES) await run(user, `exec ${target} busybox tee -a ${paths}`, word);
  written += word;
}

async function expectData(user: Laptop): Promise<void> {
  for (const [target, paths] of NOTES)
    expect(await run(user, `exec ${target} cat ${paths}`), paths).toBe(written.repeat(paths.split(" ").length));
  expect(await run(user, "exec files cat /run/secrets/password")).toBe("secret");
  await ledger.verify();
  expect([...ledger.lost]).toEqual([]);
  expect(new Set(visits).size).toBe(visits.length);
}

/** Includes the ended containers, so that a repeated migration shows. */
async function shopContainers(): Promise<readonly string[]> {
  const list = "docker ps -aqf label=davit.stack=shop | xargs -r docker inspect -f '{{.Name}} {{.State.StartedAt}}'";
  return (await Promise.all(NODES.map((node) => lab.on(node, list)))).join("\n").split("\n").toSorted();
}

async function expectSettledAt(user: Laptop, version: string): Promise<void> {
  await waitUntil("all rollouts have completed", 300_000, async () =>
    (JSON.parse(await run(user, "rollout ls --json")) as { state: string }[]).every(
      ({ state }) => state === "completed",
    ),
  );
  const nodes = JSON.parse(await run(user, "node ls --json")) as readonly NodeView[];
  expect(nodes.map(({ agentVersion }) => agentVersion)).toEqual(NODES.map(() => version));
  expect(JSON.parse(await run(user, "version --json"))).toMatchObject({ coordinator: { version } });
  expect(await run(user, "deploy")).toContain("nothing to change");
}

async function underLoad(what: string, act: () => Promise<void>): Promise<void> {
  const [before, client, startMs] = [await shopContainers(), new LoadClient(), performance.now()];
  for (const address of NODES.map((node) => lab.ip(node))) {
    client.startRequests({ address, port: 8_100, host: address }, "new", 1, 100);
    for (const host of ["shop.test", "site.test", "visits.test"])
      for (const kind of ["kept", "new"] as const) client.startRequests({ address, port: 443, host, ca }, kind, 1, 250);
  }
  let isDone = false;
  const insertRows = () => ledger.insert(ledger.count, ANSWER_TIMEOUT_MS).then(() => isDone);
  try {
    await Promise.all([act().finally(() => (isDone = true)), waitUntil(`the ${what} ends`, STEP_MS, insertRows, 100)]);
  } finally {
    await client.stop();
  }
  visits.push(...client.entries.flatMap(({ body = "" }) => (/^\d+$/.test(body) ? body : [])));
  const counts = `${client.failures.length} of ${client.entries.length} requests failed, longest wait ${(client.entries.reduce((ms, { tookMs }) => Math.max(ms, tookMs), 0) / 1_000).toFixed(1)} s`;
  process.stdout.write(`${what}: ${counts}; ${ledger.count} rows and ${visits.length} visits so far\n`);
  expect.soft(client.failures.slice(0, 10).map((entry) => describeEntry(entry, startMs))).toEqual([]);
  expect.soft(await shopContainers()).toEqual(before);
}

async function writeProject(): Promise<void> {
  cwd = join(oldLaptop.home, "shop");
  const images = `DB_IMAGE=${await pushPostgres(lab)}\nWEB_IMAGE=${await pushTalker(lab, ["v1"])}:v1\n`;
  for (const [path, text] of Object.entries({ ...FILES, ".env": images })) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  }
  copyFileSync(join(import.meta.dirname, "every-kind.yaml"), join(cwd, "compose.yaml"));
  await lab.on("n1", `docker commit --change 'VOLUME /image' $(docker create ${lab.registry}/web:v1) stored:1`);
  const saved = await fetch("http://engine/images/stored:1/get", { unix: lab.engineSocket("n1") });
  writeFileSync(join(cwd, "stored.tar"), await saved.bytes());
}

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(NODES.length, "ready");
  await lab.registryUp();
  ledger = new Ledger(() => lab.ip("n3"));
  [laptop, oldLaptop] = [await openLaptop(lab, BINARY), await openLaptop(lab, await buildOldVersion(LAST_RELEASE))];
  await writeProject();
  for (const command of [
    `init --yes --accept-host-key ${NODES.map((node) => `root@${lab.ip(node)}`).join(" ")}`,
    "image push stored.tar",
    "deploy",
    "function deploy visits.ts --host visits.test --data",
    "function deploy site --name site --host site.test",
    "job run shop_report",
  ])
    await run(oldLaptop, command);
  ca = await run(oldLaptop, "certificate authority");
  await ledger.createTable();
  await addNote(oldLaptop, "old");
  await run(oldLaptop, "volume backup shop_named");
}, STEP_MS);
afterAll(async () => {
  ledger.close();
  await lab.down();
  for (const user of [laptop, oldLaptop]) user.close();
});

test("the upgrade loses no request and no data, and replaces only functions", { timeout: STEP_MS }, async () => {
  await underLoad("upgrade", async () => {
    await run(laptop, "upgrade --yes");
    await expectSettledAt(laptop, manifest.version);
  });
  await expectData(laptop);
  await addNote(laptop, "new");
  await run(laptop, "volume backup shop_named");
});

test("the way back loses no request and no data, and replaces only functions", { timeout: STEP_MS }, async () => {
  await underLoad("way back", async () => {
    await run(laptop, "standby rm n2");
    const back = await laptop.davit(["upgrade", "--back", "--yes"], { env: { HOME: oldLaptop.home } });
    expect(back).toMatchObject({ exitCode: 0, stderr: expect.not.stringContaining("keeps the newer runtime") });
    await run(oldLaptop, "standby add n2");
    await expectSettledAt(oldLaptop, LAST_RELEASE);
  });
  await expectData(oldLaptop);
});

test("afterwards the last release finds all data in new containers, and restores the newer backup", async () => {
  await run(oldLaptop, "exec files busybox rm /named/note");
  await run(oldLaptop, "volume restore shop_named --yes");
  await run(oldLaptop, "restart db shard proxy");
  await run(oldLaptop, "service restart fn-visits_visits");
  ledger.close();
  await expectData(oldLaptop);
  expect(await run(oldLaptop, "job logs shop_report")).toContain("reported");
});

// Causes each event of docs/bad-days.md, and then runs its commands as they are printed. The cluster has a web service,
// a PostgreSQL database, and backups on an SFTP server outside of it. Each test builds on the previous one.

import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { StandbyView } from "#contract/cluster/standby.ts";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { pushOfficialPostgres } from "../harness/images/postgres-image.ts";
import { type HostKind, testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";
import { SECTIONS_BY_EVENT } from "./bad-days-sections.ts";
import { runBlock } from "./reader-shell.ts";
import { startSftpServer } from "./sftp-server.ts";
import { readSteps } from "./steps.ts";

const ROOT = join(import.meta.dirname, "../../..");
const [settings, ...steps] = readSteps(readFileSync(join(ROOT, "docs/bad-days.md"), "utf8"));
const WAIT_MS = 240_000;
const FIRST_HOSTS = ["n1", "n2", "n3"];

const lab = testLab();
let laptop: Laptop;
let postgresImage = "";
let recoveryKey = "";
/** The lab's host of each node. They differ after a replacement. */
const hostsByNode = new Map(FIRST_HOSTS.map((name) => [name, name]));
const hostOf = (node: string): string => hostsByNode.get(node) ?? expect.fail(`${node} is no node`);
const loginOf = (node: string): string => `admin@${lab.ip(hostOf(node))}`;
const repository = (): string => `sftp:ann@${lab.ip("nas")}:/home/ann`;
const folder = (): string => join(laptop.home, "shop");

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  postgresImage = await pushOfficialPostgres(lab);
  for (const host of FIRST_HOSTS) await rentHost(host, "ready");
  laptop = await newLaptop();
  mkdirSync(folder());
  writeFileSync(join(folder(), "db_password.txt"), "for-the-database");
  writeFileSync(join(laptop.home, "backup_key"), `${await startSftpServer(lab)}\n`);

  await davit("init", ...FIRST_HOSTS.map(loginOf), "--yes", "--accept-host-key");
  recoveryKey = await davit("recovery-key");
  writeComposeFile({ constraints: ["node.hostname == n3"] });
  await davit("deploy");
  writeComposeFile({ copies: 2 });
  await davit("deploy");
  await sql("CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id");
  await davit("backup", "--to", repository(), "--key-file", "../backup_key", "--yes");
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

async function rentHost(host: string, kind: HostKind): Promise<void> {
  await lab.add(host, kind);
  await allowOnlySudoUser(lab, host);
}

async function newLaptop(): Promise<Laptop> {
  const opened = await openLaptop(lab);
  mkdirSync(join(opened.home, "bin"));
  symlinkSync(BINARY, join(opened.home, "bin/davit"));
  return opened;
}

function writeComposeFile({ version = "v1", copies = 1, constraints = [] as readonly string[] } = {}): void {
  const web = {
    image: `${lab.registry}/web:${version}`,
    depends_on: { db: { condition: "service_healthy" } },
    deploy: { replicas: 3 },
    "x-davit": { ingress: [{ host: "shop.test", port: 8080 }] },
  };
  const db = {
    image: postgresImage,
    environment: { POSTGRES_DB: "app" },
    volumes: ["data:/var/lib/postgresql/data"],
    deploy: { placement: { constraints } },
    healthcheck: { test: "psql -h 127.0.0.1 -U postgres -l", interval: "2s", start_period: "1m" },
    "x-davit": { secret_env: { POSTGRES_PASSWORD: "db_password" } },
  };
  const volumes = { data: copies > 1 ? { "x-davit": { copies, copy_every: "1m" } } : {} };
  const secrets = { db_password: { file: "./db_password.txt" } };
  writeFileSync(join(folder(), "compose.yaml"), JSON.stringify({ services: { web, db }, volumes, secrets }));
}

function davit(...argv: readonly string[]): Promise<string> {
  return laptop.must(argv, { cwd: folder() });
}

async function read<View>(...argv: readonly string[]): Promise<View> {
  return JSON.parse(await davit(...argv, "--json")) as View;
}

function sql(query: string): Promise<string> {
  return davit("exec", "db", "psql", "-U", "postgres", "-Atc", query, "app");
}

async function type(commands: string): Promise<string> {
  const { home, agentSocket } = laptop;
  const env = { SSH_AUTH_SOCK: agentSocket, PATH: `${home}/bin:/usr/sbin:/usr/bin:/sbin:/bin` };
  const answers = { "Recovery key: ": recoveryKey };
  const { exitCode, output } = await runBlock({ home, cwd: folder(), env, answers }, commands);
  expect(exitCode, `${commands}\n${output}`).toBe(0);
  return output;
}

/** Sets the reader's own values, runs the blocks for the event, and returns their output. */
async function follow(event: keyof typeof SECTIONS_BY_EVENT, dead = "n1"): Promise<string> {
  const ownValues = {
    DEAD: dead,
    ALIVE: dead === "n3" ? "n1" : "n3",
    NEW: loginOf(dead),
    ...Object.fromEntries([...hostsByNode.keys()].map((node, at) => [`HOST${at + 1}`, loginOf(node)])),
  };
  const pairs = Object.entries({ ...ownValues, REPOSITORY: repository(), KEY_FILE: "~/backup_key" });
  await type(`export ${pairs.map((pair) => pair.join("=")).join(" ")}`);
  let outputs = "";
  for (const section of SECTIONS_BY_EVENT[event])
    for (const { commands } of steps.filter((step) => step.section === section)) {
      const output = await type(commands);
      console.log(`--- ${section}\n${commands}---\n${output}`);
      outputs += output;
    }
  return outputs;
}

async function problems(): Promise<readonly ClusterProblem[]> {
  return (await read<StatusView>("status")).problems;
}

/** Cuts the node's power, and waits until davit reports it. */
async function lose(node: string): Promise<void> {
  await lab.crash(hostOf(node));
  const isLost = (problem: ClusterProblem): boolean =>
    problem.kind === "node_down" && problem.presence === "lost" && problem.subject.name === node;
  await waitUntil(`${node} is lost`, WAIT_MS, async () => (await problems().catch(() => [])).some(isLost));
}

async function replace(node: string, host: string): Promise<void> {
  await lab.destroy(hostOf(node));
  await rentHost(host, "ready");
  hostsByNode.set(node, host);
  await follow("hostIsGone", node);
}

async function untilNoProblems(): Promise<void> {
  let left: readonly ClusterProblem[] = [];
  await waitUntil("there are no problems", WAIT_MS, async () => (left = await problems()).length === 0).catch(() => {});
  expect(left).toEqual([]);
}

async function untilProtected(): Promise<void> {
  const isProtected = async (): Promise<boolean> => (await read<StandbyView>("standby", "ls")).state === "protected";
  await waitUntil("the standby could take over", WAIT_MS, isProtected);
}

async function expectShop(rows: number, version = "v1"): Promise<void> {
  const node = [...hostsByNode.keys()].find((name) => lab.isOn(hostOf(name))) ?? "";
  const curl = `curl -sS -m 5 --cacert <(davit certificate authority) --resolve shop.test:443:${lab.ip(hostOf(node))}`;
  await waitUntil(`the site answers with ${version}`, WAIT_MS, async () =>
    (await type(`${curl} https://shop.test || true`)).includes(`version=${version}`),
  );
  expect(await sql("SELECT count(*) FROM orders")).toBe(String(rows));
}

const addRows = (): Promise<string> => sql("INSERT INTO orders SELECT generate_series(1, 100)");
const dataVolume = (): Promise<VolumeView> => read<VolumeView>("volume", "inspect", "shop_data");

test("the first block of the page has the values that its commands use", () => {
  const used = new Set(steps.flatMap(({ commands }) => commands.match(/(?<=\$)\w+/g) ?? []));
  expect(new Set(settings?.commands.match(/\w+(?==)/g))).toEqual(used);
});

test("after a power cut of the coordinator's host the site answers, and the host returns without a problem", async () => {
  await lose("n1");
  expect(await follow("hostDied")).toMatch(/n1 .*lost/);
  await expectShop(1000);
  await lab.start("n1");
  await untilNoProblems();
  await follow("hostIsBack");
  await waitUntil("n1 runs a task", WAIT_MS, async () => (await lab.containers("n1", "davit.stack=shop")).length > 0);
});

test("a fresh host replaces the coordinator's, and the reader's machine learns the new standby's address", async () => {
  await untilProtected();
  await lose("n2");
  await replace("n2", "n4");
  await untilNoProblems();
  expect(await read<StandbyView>("standby", "ls")).toMatchObject({ state: "protected", standby: "n2" });
  expect(await davit("context", "ls")).toContain(loginOf("n2"));
  await expectShop(1000);
});

test("the second copy brings back rows that are newer than the backup", async () => {
  await addRows();
  const writtenAt = new Date().toISOString();
  await waitUntil("the copy is renewed", WAIT_MS, async () => ((await dataVolume()).copy?.at ?? "") > writtenAt);
  await lose("n3");
  expect(await type("davit status")).toContain("davit volume promote shop_data");
  await follow("dataHasCopy", "n3");
  await expectShop(1100);
  await replace("n3", "n5");
  await untilNoProblems();
});

test("without a second copy, the backup brings back the rows that it has", async () => {
  writeComposeFile();
  await davit("deploy");
  await waitUntil("the second copy is old data", WAIT_MS, async () => (await dataVolume()).copy === undefined);
  await davit("volume", "prune", "shop_data", "--force", "--yes");
  await addRows();
  const [node = ""] = (await dataVolume()).nodes;
  await untilProtected();
  await lose(node);
  const status = await type("davit status");
  console.log(status);
  expect(status).toContain("davit volume restore shop_data");
  expect(status).not.toMatch(/davit volume (promote|use)/);
  await follow("dataHasBackup", node);
  await expectShop(1100);
});

test("bare hosts and a new laptop get the shop back from the recovery key and the repository", async () => {
  await addRows();
  await davit("backup");
  await lab.destroy(...hostsByNode.values());
  const lost = laptop;
  laptop = await newLaptop();
  for (const kept of ["shop", "backup_key"])
    cpSync(join(lost.home, kept), join(laptop.home, kept), { recursive: true });
  lost.close();
  for (const host of FIRST_HOSTS) {
    await rentHost(host, "bare");
    hostsByNode.set(host, host);
  }
  await follow("allHostsAreGone");
  await expectShop(1200);
  await untilNoProblems();
});

test("a rollback ends an update whose image crashes", async () => {
  writeComposeFile({ version: "bad" });
  expect((await laptop.davit(["deploy"], { cwd: folder() })).stderr).toContain("rolled back");
  expect(await follow("badVersion")).toContain("bad: exits at once");
  await expectShop(1200);
});

test("a rollback undoes a healthy version, and the backup brings back the rows that it has deleted", async () => {
  writeComposeFile({ version: "v2" });
  await davit("deploy");
  await sql("DELETE FROM orders WHERE id > 10");
  await follow("badVersion");
  await follow("damagedData");
  await expectShop(1200);
});

// Kills each step of a backup and of a rebuild, fills the repository, gives wrong keys, and rehearses beside the living
// cluster. Each test builds on the previous one.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { StatusView } from "#contract/monitoring/status.ts";
import { waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { expectData, type Writes } from "./applications.ts";
import { Owner } from "./owner.ts";

const lab = testLab();
const owner = new Owner(lab);
const WAIT_MS = 180_000;
const REPOSITORY = "/home/ann/backups/_cluster";
const IN_REHEARSAL = ["--context", "rebuilt"];
let writes: Writes;

beforeAll(async () => {
  await owner.begin();
  writes = await owner.backUpUnderWrites("sftp");
  await lab.copy(lab.pathOf("n1", "/usr/bin/restic"), "nas", "/usr/local/bin/restic");
}, 900_000);
afterAll(() => owner.end());

/** Runs restic with the password that the manual derives from the recovery key. */
function restic(words: string): Promise<string> {
  const password = `$(printf 'davit backup _cluster %s' '${owner.recoveryKey}' | sha256sum | cut -c1-64)`;
  return lab.on("nas", `RESTIC_PASSWORD=${password} restic --no-cache --no-lock -r ${REPOSITORY} ${words}`);
}

async function snapshots(label?: string): Promise<readonly string[]> {
  const listing = JSON.parse(await restic("snapshots --json")) as { id: string; hostname: string }[];
  return listing.filter(({ hostname }) => label === undefined || hostname === label).map(({ id }) => id);
}

/** Returns the host on which a restic with these arguments runs. */
function hostWithRestic(pattern: RegExp): string | undefined {
  const commandOf = (host: string, pid: string): string => {
    try {
      return readFileSync(lab.pathOf(host, `/proc/${pid}/cmdline`), "utf8").replaceAll("\0", " ");
    } catch {
      return "";
    }
  };
  return owner.hosts.find((host) =>
    readdirSync(lab.pathOf(host, "/proc"))
      .filter((name) => /^\d+$/.test(name))
      .map((pid) => commandOf(host, pid))
      .some((command) => /^\S*restic /.test(command) && pattern.test(command)),
  );
}

const KILL = {
  restic: "pkill -KILL -x restic",
  agent: "systemctl kill --signal=KILL davit-agent",
  coordinator: "systemctl kill --signal=KILL davit",
};

/** Runs the command, and kills the victims while that restic runs. */
async function runAndKill(argv: readonly string[], pattern: RegExp, victims: readonly (keyof typeof KILL)[]) {
  const state = { hasEnded: false };
  const running = owner.davit(argv).finally(() => (state.hasEnded = true));
  let host: string | undefined;
  while (!state.hasEnded && (host = hostWithRestic(pattern)) === undefined) await Bun.sleep(100);
  expect(host, `no restic matched ${pattern}: ${state.hasEnded && JSON.stringify(await running)}`).toBeDefined();
  for (const victim of victims) await lab.shell((victim === "coordinator" ? owner.hosts[0] : host) ?? "", KILL[victim]);
  const result = await running;
  console.log(
    `${victims.join(" and ")} killed at ${pattern}: exit code ${result.exitCode}\n${result.stdout}${result.stderr}`,
  );
  return result;
}

async function problemKinds(): Promise<readonly string[]> {
  return (await owner.read<StatusView>("status")).problems.map(({ kind }) => kind);
}

async function runningTasks(host: string): Promise<readonly string[]> {
  return (await lab.containers(host, "davit.service")).map(({ Id }) => Id);
}

test("the commands for volumes list and restore the backups of the cluster", async () => {
  const [id = ""] = await snapshots("shop_uploads");
  expect(await owner.must("volume", "snapshots", "shop_uploads")).toMatch(
    new RegExp(`${id.slice(0, 8)}.*whole cluster`),
  );
  await lab.on("n3", "rm /var/lib/docker/volumes/shop_uploads/_data/*");
  console.log(await owner.must("volume", "restore", "shop_uploads", "shop_data", "--yes"));
  await expectData(owner.address, writes);
  console.log(await owner.must("volume", "ls"));
});

test("a deployment names the backup of a removed volume, and a restore brings it back", async () => {
  const web = { image: `${lab.registry}/web:v1`, volumes: ["data:/data"] };
  const file = { name: "blog", services: { web }, volumes: { data: {} } };
  writeFileSync(join(owner.laptop.home, "compose.yaml"), JSON.stringify(file));
  expect(await owner.must("deploy")).not.toContain("has a backup of it");
  await owner.must("exec", "web", "sh", "-c", "echo first >/data/post");
  await owner.must("backup");
  await owner.must("down", "--volumes", "--yes");
  await owner.must("backup");
  expect(await owner.must("deploy")).toContain("has a backup of it");
  await owner.must("volume", "restore", "blog_data", "--yes");
  expect(await owner.must("exec", "web", "sh", "-c", "cat /data/post")).toContain("first");
  await owner.must("down", "--volumes", "--yes");
});

test("restic and the recovery key alone read the files", async () => {
  await restic("restore latest --host shop_uploads --target /tmp/uploads");
  expect((await lab.on("nas", "ls /tmp/uploads/_data")).split("\n")).toContain(String(writes.shop[0]));
});

test("after a rehearsal beside the living cluster, that and the repository are as before", async () => {
  const fingerprint = async () => ({
    files: await lab.on("nas", `find ${REPOSITORY} -printf '%p %s %T@\n' | sort`),
    tasks: await Promise.all(owner.hosts.map(runningTasks)),
    logins: await Promise.all(owner.hosts.map((host) => lab.on(host, "journalctl -u ssh | grep -c ' from ' || true"))),
  });
  await lab.add("n4", "ready");
  const before = await fingerprint();
  const output = await owner.must(...owner.rebuildCommand("sftp", ["n4"]));
  console.log(output);
  expect(output).toContain("This is a rehearsal");
  expect(await runningTasks("n4")).toEqual([]);
  expect((await owner.davit([...IN_REHEARSAL, "backup"])).stderr).toContain("rehearsal");
  const services = await owner.read<{ name: string }[]>(...IN_REHEARSAL, "service", "ls");
  console.log(await owner.must(...IN_REHEARSAL, "start", ...services.map(({ name }) => name)));
  await expectData(lab.ip("n4"), writes);
  expect(await fingerprint()).toEqual(before);
  expect(await problemKinds()).toEqual([]);
  await lab.destroy("n4");
});

test("a rebuild on a host of the living cluster is refused", async () => {
  const { exitCode, stderr } = await owner.davit([...owner.rebuildCommand("sftp"), "--old-hosts-off"]);
  expect(stderr).toContain("a rebuild needs fresh hosts");
  expect(exitCode).not.toBe(0);
  await expectData(owner.address, writes);
});

test.each<[keyof typeof KILL, string]>([
  ["restic", "snapshots"],
  ["restic", "backup.*shop_data"],
  ["agent", "backup.*shop_uploads"],
  ["restic", "backup.*_index"],
  ["agent", "backup.*_index"],
  ["coordinator", "backup.*wiki"],
  ["coordinator", "backup.*_index"],
])("if %s is killed at '%s', success means a new backup, and the earlier ones stay", async (victim, pattern) => {
  const earlier = await snapshots("_index");
  const { exitCode } = await runAndKill(["backup"], new RegExp(pattern), [victim]);
  const later = await snapshots("_index");
  expect(later).toEqual(expect.arrayContaining([...earlier]));
  if (exitCode === 0) expect(later.length).toBeGreaterThan(earlier.length);
  else await waitUntil("a repeat succeeds", WAIT_MS, async () => (await owner.davit(["backup"])).exitCode === 0);
  await expectData(owner.address, writes);
});

test("a full repository fails the backup, is a problem, and loses no earlier backup", async () => {
  const earlier = await snapshots();
  await lab.on("nas", "fallocate -l $(df --output=avail -B1 /home | tail -1) /home/full || true");
  await lab.shell("nas", "cat /dev/zero >/home/rest");
  const { exitCode, stderr } = await owner.davit(["backup"]);
  console.log(stderr, await owner.davit(["status"]));
  expect(exitCode).not.toBe(0);
  expect(stderr).toContain("disk may be full");
  expect(await problemKinds()).toContain("backup_failed");
  await lab.on("nas", "rm /home/full /home/rest");
  expect(await snapshots()).toEqual(expect.arrayContaining([...earlier]));
  await restic("check --read-data");
  await owner.must("backup");
  expect(await problemKinds()).not.toContain("backup_failed");
}, 600_000);

test("a wrong recovery key, login or folder installs no coordinator", async () => {
  await owner.loseEverything(["n4", "n5"]);
  writeFileSync(
    join(owner.laptop.home, "other_key"),
    `${await lab.on("nas", "ssh-keygen -q -t ed25519 -N '' -f other; cat other")}\n`,
  );
  const command = owner.rebuildCommand("sftp");
  const replaced = (from: string, to: string) => command.map((word) => word.replace(from, to));
  const results = [
    await owner.davit(command, { DAVIT_RECOVERY_KEY: owner.recoveryKey.replace(/^./, (c) => (c === "A" ? "B" : "A")) }),
    await owner.davit(replaced("backup_key", "other_key")),
    await owner.davit(replaced(":backups", ":other")),
  ];
  console.log(results.map(({ stderr }) => stderr).join("\n"));
  expect(results.map(({ exitCode }) => exitCode)).not.toContain(0);
  expect(results.map(({ stderr }) => stderr.split("davit: ")[1])).toEqual([
    expect.stringContaining("recovery key"),
    expect.stringContaining("the server refuses the login"),
    expect.stringContaining("has no backup of a whole cluster"),
  ]);
  expect((await lab.shell("n4", "systemctl is-active davit")).exitCode).not.toBe(0);
});

test("a rebuild that is killed at each step continues, and overwrites no file of a host folder", async () => {
  const command = [...owner.rebuildCommand("sftp"), "--old-hosts-off"];
  for (const host of owner.hosts) await lab.on(host, "mkdir /srv/media && echo mine >/srv/media/mine");
  expect((await runAndKill(command, /dump/, ["restic"])).exitCode).not.toBe(0);
  for (const line of [/Backup of/, /settings and secrets of the backup/, /checking the network/]) {
    const kill = new AbortController();
    const onOutput = (text: string): void => {
      if (line.test(text)) kill.abort();
    };
    const env = { DAVIT_RECOVERY_KEY: owner.recoveryKey };
    const { stdout, stderr } = await owner.laptop.davit(command, { env, onOutput, kill: kill.signal });
    expect(kill.signal.aborted, `${line}\n${stdout}${stderr}`).toBe(true);
    expect((await Promise.all(owner.hosts.map(runningTasks))).flat()).toEqual([]);
  }
  expect((await runAndKill(command, /restore/, ["coordinator", "agent"])).exitCode).not.toBe(0);
  const { exitCode, stderr } = await owner.davit(command);
  expect(stderr).toContain("already has files there");
  expect(exitCode).not.toBe(0);
  expect(await problemKinds()).toContain("rebuild_incomplete");
  for (const host of owner.hosts) {
    expect(await lab.containers(host, "davit.service=wiki_pages", true)).toEqual([]);
    expect(await lab.on(host, "ls -A /srv/media && rm /srv/media/mine")).toBe("mine");
  }
  await waitUntil("a repeat succeeds", WAIT_MS, async () => (await owner.davit(command)).exitCode === 0);
  await owner.expectWorkingCluster(writes);
}, 900_000);

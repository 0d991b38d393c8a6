// Tests on real hosts that earlier data of a volume survives: its backups after a restore, and its newest copy when a new
// cluster takes over the hosts.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, CoordinatorProcess, startCluster, waitUntil } from "../harness/cluster.ts";
import { condaProgram } from "../harness/conda-programs.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
/** It has the form of the passwords that davit 0.2.0 generated. */
const RANDOM_PASSWORD = "0123456789abcdef".repeat(4);
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await cluster.coordinator.must(["secret", "create", "volume_backup_password", "-"], { stdin: RANDOM_PASSWORD });
  await deploy(cluster);
});
afterAll(() => cluster.down());

async function deploy(target: Cluster): Promise<void> {
  const stack = new LabStack(target, "old");
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s" };
  const backup = { repository: "n1:/srv/backups", keep: { last: 2 } };
  await stack.mustDeploy({ db }, { data: { "x-davit": { backup } } });
}

function inside({ coordinator }: Pick<Cluster, "coordinator">, script: string): Promise<string> {
  return coordinator.must(["service", "exec", "old_db", "--", "sh", "-c", script]);
}

/** Adds a snapshot to the volume's repository without davit. */
async function backUpAsOther(flags = ""): Promise<void> {
  // davit installs restic only on the volume's node, which may be either one
  await lab.copy(await condaProgram("restic"), "n1", "/root/restic");
  const restic = `RESTIC_PASSWORD=${RANDOM_PASSWORD} /root/restic -r /srv/backups/old_data`;
  await lab.on(
    "n1",
    `mkdir -p /root/_data; cd /root; echo other > _data/log; ${restic} backup ${flags} --host old_data _data`,
  );
}

test("the `keep` setting does not remove the backup from before a volume restore until the user forces a backup", async () => {
  const { coordinator } = cluster;
  const backUp = async (...flags: readonly string[]): Promise<readonly boolean[]> => {
    await coordinator.must(["volume", "backup", "old_data", ...flags]);
    const snapshots = await coordinator.json<readonly SnapshotView[]>(["volume", "snapshots", "old_data"]);
    return snapshots.map(({ isKept }) => isKept === true);
  };
  await inside(cluster, "echo one > /data/log");
  expect(await backUp()).toEqual([false]);
  for (const day of [1, 2]) await backUpAsOther(`--time '2020-01-0${day} 12:00:00'`);
  await coordinator.must(["volume", "restore", "old_data", "--yes"]);
  expect(await backUp()).toEqual([true, true, true, false]);
  expect(await backUp()).toEqual([true, true, true, false, false]);
  // Today's first and last two stay, and the one before them. Midnight may add one.
  expect((await backUp("--force")).join()).toMatch(/^false(,false){3,4}$/);
}, 900_000);

test("the backup of another cluster in the same repository is neither removed nor restored by mistake", async () => {
  const { coordinator } = cluster;
  await backUpAsOther();
  const list = async (): Promise<readonly string[]> =>
    (await coordinator.json<readonly SnapshotView[]>(["volume", "snapshots", "old_data"])).map(({ id }) => id);
  const before = await list();
  await coordinator.must(["volume", "backup", "old_data", "--verify"]);
  expect(await coordinator.must(["volume", "backup", "old_data"])).toContain("that this volume did not make");
  expect(await coordinator.must(["volume", "backup", "old_data"])).not.toContain("warning");
  const after = await list();
  expect(after).toEqual([...before, expect.any(String), expect.any(String)]);
  // This comes last, because keep removes nothing after a failed restore.
  await backUpAsOther();
  expect((await coordinator.cli(["volume", "restore", "old_data", "--yes"])).stderr).toContain(
    `--snapshot ${after.at(-1)}`,
  );
}, 900_000);

test("a backup repository with a random password gets keys for the default password and for the recovery key", async () => {
  expect(await lab.on("n1", "ls /srv/backups/old_data/keys | wc -l")).toBe("3");
});

test("a backup has what a program wrote through a memory map during and after the backup before", async () => {
  const { coordinator } = cluster;
  const [node = ""] = (await coordinator.json<VolumeView>(["volume", "inspect", "old_data"])).nodes;
  await inside(cluster, "head -c 4096 /dev/zero > /data/ledger");
  const mapped = Bun.mmap(lab.pathOf(node, "/var/lib/docker/volumes/old_data/_data/ledger"));
  const counter = new Uint32Array(mapped.buffer, mapped.byteOffset, 1);
  const writer = setInterval(() => Atomics.add(counter, 0, 1), 1);
  await coordinator.must(["volume", "backup", "old_data"]).finally(() => clearInterval(writer));
  await coordinator.must(["volume", "backup", "old_data"]);
  await coordinator.must(["volume", "restore", "old_data", "--yes"]);
  expect(Number(await inside(cluster, "od -An -tu4 -N4 /data/ledger"))).toBe(counter[0]);
}, 900_000);

test("an emptied volume does not push out the snapshots of a backup whose `after` command has failed", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "grown");
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s" };
  const backup = { repository: "n1:/srv/backups", keep: { last: 1 }, after: "test ! -e /data/fail" };
  await stack.mustDeploy({ db }, { data: { "x-davit": { backup } } });
  const backUpAfter = async (script: string) => {
    await coordinator.must(["service", "exec", "grown_db", "--", "sh", "-c", script]);
    return await coordinator.cli(["volume", "backup", "grown_data"], { timeoutMs: 240_000 });
  };
  expect((await backUpAfter("echo 1 > /data/log")).exitCode).toBe(0);
  expect((await backUpAfter("touch /data/fail; head -c 50000 /dev/zero > /data/orders")).exitCode).toBe(1);
  expect((await backUpAfter("rm /data/orders")).exitCode).toBe(1);
  expect((await backUpAfter("rm /data/fail")).exitCode).toBe(0);
  expect((await backUpAfter("true")).exitCode).toBe(0);
  const snapshots = await coordinator.json<readonly SnapshotView[]>(["volume", "snapshots", "grown_data"]);
  expect(snapshots).toContainEqual(expect.objectContaining({ bytes: 50_002 }));
  await coordinator.must(["stack", "rm", "grown", "--volumes"]);
}, 900_000);

test("a new cluster that takes over the hosts starts a service on the newest copy of its volume", async () => {
  const { coordinator: lost, nodes } = cluster;
  const [former = ""] = (await lost.json<VolumeView>(["volume", "inspect", "old_data"])).nodes;
  const current = nodes.find((node) => node !== former) ?? "";
  await lost.must(["volume", "move", "old_data", current]);
  await inside(cluster, "echo two >> /data/log");
  await lost.stop();
  for (const node of nodes)
    await waitUntil(
      "the old coordinator's login ends",
      120_000,
      async () => (await lab.on(node, "pgrep -cu davit || true")) === "0",
    );
  const coordinator = new CoordinatorProcess(`${lost.dataDir}-new`);
  await coordinator.start();
  try {
    const flags = ["--take-over", "--identity", lab.identityPath, "--accept-host-key"];
    for (const node of [former, current])
      await coordinator.must(["node", "add", `root@${lab.ip(node)}`, ...flags], { timeoutMs: 240_000 });
    await deploy({ ...cluster, coordinator });
    expect(await inside({ coordinator }, "cat /data/log")).toBe("one\ntwo");
    expect(await coordinator.json(["volume", "inspect", "old_data"])).toMatchObject({
      nodes: [current],
      oldOn: [former],
    });
  } finally {
    await coordinator.stop();
  }
}, 900_000);

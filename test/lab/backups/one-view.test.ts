// Tests with real restic that the commands see both kinds of backup, and say only what is true of them.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const TIMEOUT_MS = 400_000;

const lab = testLab();
let cluster: Cluster;
let shop: ProjectFolder;

/** `settings` are those of both volumes. */
async function deploy(tag: string, settings: object = {}): Promise<string> {
  const app = {
    image: shop.image(tag),
    volumes: ["db:/db", "files:/files"],
    stop_grace_period: "0s",
    deploy: { placement: { constraints: ["node.hostname == n1"] } },
  };
  shop.write("compose.yaml", { services: { app }, volumes: { db: settings, files: settings } });
  return await shop.must("davit deploy");
}

async function failure(line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await shop.run(line);
  expect(exitCode, stdout + stderr).not.toBe(0);
  return stderr;
}

async function snapshots(volume: string): Promise<readonly SnapshotView[]> {
  return JSON.parse((await shop.run(`davit volume snapshots ${volume} --json`)).stdout) as readonly SnapshotView[];
}

const write = (text: string) =>
  shop.must(`davit exec -T app sh -c 'echo ${text} >/db/PG_VERSION; echo ${text} >/files/note'`);
const read = () => lab.on("n1", "cd /var/lib/docker/volumes; cat shop_db/_data/PG_VERSION shop_files/_data/note");

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  shop = new ProjectFolder(cluster, "shop");
  await deploy("v1");
  // With this folder, the volume looks like that of PostgreSQL.
  await lab.on("n1", "mkdir /var/lib/docker/volumes/shop_db/_data/global");
  await write("first");
  await shop.must("davit backup --exclude shop_files");
  expect(await shop.must("davit backup --to n2:/srv/cluster --include shop_files --yes")).not.toContain("left out");
}, 600_000);
afterAll(() => cluster.down());

test("a backup of the cluster has a size, and gets a trial restore", { timeout: TIMEOUT_MS }, async () => {
  const [saved] = await snapshots("shop_db");
  expect(saved).toMatchObject({ bytes: 6, isOfCluster: true });
  expect(await shop.must("davit volume backup shop_db --verify")).toContain(
    `backup ${saved?.id} of volume shop_db can be restored: 1 files restored`,
  );
});

test(
  "the ID of another volume is refused before the question, and is no problem",
  { timeout: TIMEOUT_MS },
  async () => {
    const [[db], [files]] = [await snapshots("shop_db"), await snapshots("shop_files")];
    const restore = (id = "") => failure(`davit volume restore shop_db --snapshot ${id}`);
    expect(await restore(files?.id)).toMatch(new RegExp(`has no backup ${files?.id}.*name one of ${db?.id}`, "s"));
    expect(await restore(db?.id)).toContain("no terminal to ask in");
    expect(await shop.must("davit status")).not.toContain("restore");
  },
);

test(
  "a repository that is gone hides no other, and every list shows the failure",
  { timeout: TIMEOUT_MS },
  async () => {
    expect(await failure("davit volume backup shop_files --to n9:/srv/own")).toContain("there is no node n9");
    await shop.must("davit volume backup shop_files --to n2:/srv/own");
    for (const [folder, isOfCluster] of [
      ["own", true],
      ["cluster", undefined],
    ] as const) {
      await lab.on("n2", `mv /srv/${folder} /srv/away`);
      expect((await snapshots("shop_files")).map((one) => one.isOfCluster)).toEqual([isOfCluster]);
      expect(await shop.must("davit volume snapshots shop_files")).toContain(`in n2:/srv/${folder} cannot be listed`);
      if (folder === "cluster") await failure("davit backup");
      await lab.on("n2", `mv /srv/away /srv/${folder}`);
    }
    expect(await shop.must("davit volume ls")).toMatch(/shop_db .* ago, backup failed/);
    await shop.must("davit backup");
  },
);

test(
  "a live backup fails only for a running database, and a restore goes around it",
  { timeout: TIMEOUT_MS },
  async () => {
    const live = { "x-davit": { backup: { repository: "n2:/srv/own", pause: false } } };
    await deploy("v1", live);
    await write("second");
    expect(await failure("davit backup")).toContain("the database in shop_db may be damaged");
    expect(await failure("davit volume backup shop_db")).toContain("the database in shop_db may be damaged");
    expect(await shop.must("davit status")).toContain("could not back up the database in shop_db safely");
    expect(await deploy("v2", live)).toContain("its PostgreSQL database may be damaged");
    const newest = (await snapshots("shop_db")).at(-1);
    await write("third");
    expect(await shop.must("davit volume restore shop_db --yes")).toContain(`skips the newer backup ${newest?.id}`);
    await shop.must("davit volume restore shop_files --yes");
    expect(await read()).toBe("first\nsecond");

    await write("fourth");
    await shop.must("davit stop && davit backup && davit start");
    await write("fifth");
    await shop.must("davit volume restore shop_db --yes");
    expect(await read()).toBe("fourth\nfifth");
  },
);

test(
  "a removed stack's database comes back from its last crash-consistent backup",
  { timeout: TIMEOUT_MS },
  async () => {
    await deploy("v2");
    await shop.must("davit backup");
    await deploy("v2", { "x-davit": { backup: { repository: "n2:/srv/own", pause: false } } });
    await write("sixth");
    await failure("davit backup");
    await shop.must("davit down -v --yes && davit backup");
    expect(await shop.must("davit volume restore shop_db --node n1 --yes")).toContain("skips the newer backup");
    await shop.must("davit volume restore shop_files --node n1 --yes");
    expect(await read()).toBe("fourth\nsixth");
    expect(await shop.must("davit volume backup shop_files --to n2:/srv/new && davit status")).not.toContain("failed");
  },
);

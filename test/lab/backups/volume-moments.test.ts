// Tests backups, exports and second copies of one moment on real hosts, while a program writes through memory maps, and
// what happens if the pause fails or is interrupted. n1 has Debian 12, n2 Debian 13, and n3 a small disk.

import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { BINARY, type Cluster, joinNodes, startCluster, waitUntil } from "../harness/cluster.ts";
import { pushProgram } from "../harness/images/talker-image.ts";
import { testLab } from "../harness/lab.ts";
import { IS_FROZEN, runBeforeProgram, runOnceBeforeProgram } from "../harness/run-before.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const lab = testLab();
const VOLUMES = "/var/lib/docker/volumes";
const BACKUP = { repository: "n2:/srv/backups", password: "password" };
const ONE_PAUSE = /it is crash-consistent, with a pause of [\d.]+ s/;
let cluster: Cluster;
let image = "";
let stack: LabStack;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  image = `${await pushProgram(lab, join(import.meta.dirname, "../harness/images/counter.ts"), "TAG", ["v1"])}:v1`;
  await cluster.coordinator.must(["secret", "create", "password", "-"], { stdin: "secret" });
  await lab.on("n2", "apt-get -qq update && apt-get -qq install --no-install-recommends restic");
});
afterEach(async () => {
  await lab.on("n1", "cd /usr/local/bin; rm -f cp systemctl restic sync /run/caught /run/go");
  await stack.remove();
});
afterAll(() => cluster.down());

function counter(fields: ServiceText = {}, node = "n1"): ServiceText {
  const placement = { constraints: [`node.hostname == ${node}`] };
  return {
    image,
    entrypoint: ["/bin/counter"],
    command: ["/data/a", "/data/z"],
    volumes: ["data:/data"],
    deploy: { placement },
    ...fields,
  };
}

function withoutContainer(): ServiceText {
  const command = ["sh", "-c", "while sleep 0.01; do echo >> /data/a; echo >> /data/z; done"];
  return counter({ image: undefined, entrypoint: undefined, command, "x-davit": { program: true } });
}

async function deploy(name: string, db = counter(), settings: object = { backup: BACKUP }): Promise<void> {
  stack = new LabStack(cluster, name);
  await stack.mustDeploy({ db }, { data: { "x-davit": settings } });
}

const volume = (...words: string[]) => cluster.coordinator.must(["volume", ...words], { timeoutMs: 240_000 });
const backUp = (...flags: string[]) => volume("backup", `${stack.name}_data`, ...flags);
const inspect = (name = "data") => cluster.coordinator.json<VolumeView>(["volume", "inspect", `${stack.name}_${name}`]);
const dataPath = () => `${VOLUMES}/${stack.name}_data/_data`;
const status = async () => (await cluster.coordinator.cli(["status"])).stdout;

async function kinds(): Promise<readonly string[]> {
  const snapshots = await cluster.coordinator.json<SnapshotView[]>(["volume", "snapshots", `${stack.name}_data`]);
  return snapshots.map(({ consistency, isIncomplete }) => (isIncomplete === true ? "incomplete" : `${consistency}`));
}

async function countOf(node: string, command: string): Promise<number> {
  return Number(await lab.on(node, `${command} > /tmp/count; od -An -N4 -tu4 /tmp/count`));
}

function countInBackup(file: string, name = "data"): Promise<number> {
  const repository = `/srv/backups/${stack.name}_${name}`;
  return countOf("n2", `RESTIC_PASSWORD=secret restic -q --no-lock -r ${repository} dump latest /_data/${file}`);
}

async function expectOneMoment(read: (file: string) => Promise<number> = countInBackup, after = 0): Promise<void> {
  const [first, last] = [await read("a"), await read("z")];
  expect(first).toBeGreaterThan(after);
  expect(first - last).toBeOneOf([0, 1]);
}

async function pauseCount(node = "n1"): Promise<number> {
  const log = await lab.on(node, "journalctl --unit davit-agent --output cat");
  return log.split("\n").filter((line) => line.includes("container paused") && line.includes(`${stack.name}_db`))
    .length;
}

const isFrozen = async () => (await lab.shell("n1", IS_FROZEN)).exitCode === 0;
const runBefore = (program: string, text: string, script: string) => runBeforeProgram(lab, "n1", program, text, script);

/** Starts a backup, and keeps it in its pause until n1 has the file /run/go. */
async function catchPause(): Promise<void> {
  await runBefore("cp", "/paused/", "touch /run/caught; until test -e /run/go; do sleep 0.05; done");
  await Promise.all([lab.on("n1", "until test -e /run/caught; do sleep 0.05; done"), backUp("--detach")]);
  expect(await isFrozen()).toBe(true);
}

async function expectBackupEndsWell(): Promise<void> {
  await waitUntil("the backup has ended", 180_000, async () => (await inspect()).backup?.run === undefined);
  expect((await inspect()).backup).toMatchObject({ consistency: "moment" });
  await expectOneMoment();
  expect(await lab.on("n1", `ls ${dataPath()}/..`)).not.toContain("davit-moment");
}

test.each(["n1", "n2"])(
  "on %s, backups and an export show one moment, and resting files are read only once",
  async (node) => {
    await deploy(`plain${node}`, counter({}, node));
    await lab.on(node, `cd ${dataPath()}; head -c 50M /dev/urandom > 'my film'; touch -d yesterday 'my film'`);
    expect(await backUp()).toMatch(ONE_PAUSE);
    await expectOneMoment();
    const film = `'${dataPath()}/my film'`;
    await lab.on(node, `dd if=${film} iflag=nocache count=0`);
    const before = await countOf(node, `cat ${dataPath()}/a`);
    expect(await backUp()).toMatch(ONE_PAUSE);
    const cachedPages = ["fincore", "-no", "PAGES", lab.pathOf(node, `${dataPath()}/my film`)] as const;
    expect(Number(await runOrThrow(cachedPages))).toBe(0);
    await expectOneMoment(countInBackup, before);
    expect(await kinds()).toEqual(["moment", "moment"]);
    expect(await backUp("--verify")).toContain("3 files");
    const archive = join(lab.directory, "export.tar");
    const env = cluster.coordinator.environment;
    const exportArgv = [
      "sh",
      "-c",
      '"$0" volume export "$1" 2>&1 >"$2"',
      BINARY,
      `${stack.name}_data`,
      archive,
    ] as const;
    expect(await runOrThrow(exportArgv, { env })).toBe("");
    await lab.copy(archive, node, "/root/export.tar");
    await expectOneMoment((file) => countOf(node, `tar -xOf /root/export.tar ./${file}`), before);
    expect(await pauseCount(node)).toBe(3);
  },
);

test("a resting volume is not paused, unless a file changes during its backup; `after` runs once", async () => {
  const backup = { ...BACKUP, after: "echo ran >> /data/after" };
  await deploy(
    "resting",
    { ...counter(), image: `${lab.registry}/web:v1`, entrypoint: undefined, command: undefined },
    { backup },
  );
  await lab.on("n1", `head -c 50M /dev/zero > ${dataPath()}/table`);
  expect(await backUp()).toContain("it is crash-consistent, without a pause");
  expect(await pauseCount()).toBe(0);
  await runBefore("restic", " backup ", `echo row | nsenter -t 1 -m tee -a ${dataPath()}/table >/dev/null`);
  expect(await backUp()).toMatch(ONE_PAUSE);
  expect(await kinds()).toEqual(["moment", "moment"]);
  expect(await lab.on("n1", `cat ${dataPath()}/after`)).toBe("ran\nran");
});

test("files that take too long to copy get a live backup without a pause, and `keep` spares the last of one moment", async () => {
  await deploy("slow", counter(), { backup: { ...BACKUP, keep: { last: 1 } } });
  for (let count = 0; count < 2; count++) await backUp();
  await runBefore("cp", "--parents", "sleep 11");
  for (let count = 0; count < 2; count++) expect(await backUp()).toMatch(/is not crash-consistent.* more than 10 s/);
  expect(await pauseCount()).toBe(2);
  expect(await kinds()).toEqual(["moment", "moment", "live"]);
  expect(await status()).toContain("'before'");
  const restore = await cluster.coordinator.cli(["volume", "restore", "slow_data"]);
  expect(restore.stderr).toContain("is not crash-consistent");
  await lab.on("n1", "rm /usr/local/bin/cp");
  expect(await backUp()).toMatch(ONE_PAUSE);
  expect(await status()).not.toContain("'before'");
});

test("a pause ends after 10 s, and a schedule does not repeat a futile one for ever", async () => {
  await runBefore("cp", "/paused/", "sleep 60");
  await deploy("futile", counter(), { backup: { ...BACKUP, schedule: "*/10 * * * * *" } });
  const hasGivenUp = async () => (await inspect()).backup?.warnings?.join().includes("once a week") === true;
  await waitUntil("a backup tries no pause", 180_000, hasGivenUp);
  expect(await pauseCount()).toBe(2);
  expect(await isFrozen()).toBe(false);
});

test("a pause that runs out just before its copying ends is not repeated", async () => {
  await deploy("late", withoutContainer());
  await runBefore("systemctl", "--signal=STOP", "sleep 5");
  await runBefore("cp", "/paused/", `while ${IS_FROZEN}; do sleep 0.05; done`);
  expect(await backUp()).toContain("needs a pause of more than 10 s");
  expect([await kinds(), await pauseCount()]).toEqual([["live"], 1]);
});

test("with `pause: false`, a backup and an export say that they are live, and that is no problem", async () => {
  await deploy("live", counter(), { backup: { ...BACKUP, pause: false } });
  expect(await backUp()).toContain("may not be crash-consistent");
  expect((await cluster.coordinator.cli(["volume", "export", "live_data"])).stderr).toContain(
    "may not be crash-consistent",
  );
  expect([await kinds(), await pauseCount()]).toEqual([["live"], 0]);
  expect(await status()).not.toContain("live_data");
});

test("a program that davit cannot pause makes the backup a live one", async () => {
  await deploy("foreign");
  await runBefore("cp", "/paused/", `echo line >> ${dataPath()}/log`);
  expect(await backUp()).toContain('a program that davit cannot pause has changed the file "log"');
  expect(await kinds()).toEqual(["live"]);
});

test("if the agent dies during the pause, the service goes on without it", async () => {
  await deploy("killed");
  await catchPause();
  await lab.on("n1", "systemctl kill --signal=KILL davit-agent; systemctl stop davit-agent");
  const paused = await countOf("n1", `cat ${dataPath()}/a`);
  await waitUntil("it counts on", 60_000, async () => (await countOf("n1", `cat ${dataPath()}/a`)) > paused);
  await lab.on("n1", "touch /run/go; systemctl start davit-agent");
  await expectBackupEndsWell();
});

test("a pause that another program has ended does not count as one moment", async () => {
  await deploy("thawed");
  const thaw = `systemctl start --all 'davit-unpause-*.service'; while ${IS_FROZEN}; do sleep 0.05; done`;
  await runOnceBeforeProgram(lab, "n1", "cp", "/paused/", thaw);
  await backUp();
  expect(await pauseCount()).toBe(2);
  await expectOneMoment();
});

test("a program without a container is paused too, and goes on if the agent dies", async () => {
  await deploy("bare", withoutContainer());
  const untilItWrites = async (): Promise<void> => {
    const size = () => lab.on("n1", `stat -c %s ${dataPath()}/z`);
    const before = await size();
    await waitUntil("it writes on", 60_000, async () => (await size()) !== before);
  };
  expect(await backUp()).toMatch(ONE_PAUSE);
  await untilItWrites();
  await catchPause();
  await lab.on("n1", "systemctl kill --signal=KILL davit-agent; systemctl stop davit-agent");
  await untilItWrites();
  await lab.on("n1", "touch /run/go; systemctl start davit-agent");
  await cluster.coordinator.untilConnected();
});

test("a snapshot whose check was interrupted does not claim one moment", async () => {
  await deploy("unchecked");
  await runBefore("restic", " backup ", '/usr/bin/restic "$@"; rm $0; touch /run/caught; sleep 600');
  await Promise.all([lab.on("n1", "until test -e /run/caught; do sleep 0.05; done"), backUp("--detach")]);
  await cluster.coordinator.kill();
  await cluster.coordinator.start();
  await expectBackupEndsWell();
  expect(await kinds()).toEqual(["incomplete", "moment"]);
});

test("after a power cut during the pause, the temporary copies are removed", async () => {
  await deploy("crashed");
  await catchPause();
  expect(await lab.on("n1", `rm /usr/local/bin/cp; ls ${dataPath()}/..`)).toContain("davit-moment");
  await lab.crash("n1");
  await lab.start("n1");
  await lab.wait("n1");
  await stack.untilHealthy("db", 1);
  await expectBackupEndsWell();
});

test("an update during the pause succeeds, and the backup follows it", async () => {
  await deploy("updated");
  await catchPause();
  const update = deploy("updated", counter({ environment: { VERSION: "2" } }));
  await lab.on("n1", `while ${IS_FROZEN}; do sleep 0.05; done; touch /run/go`);
  await update;
  await expectBackupEndsWell();
});

test("a second copy waits for the pause of a backup, and has the writes through memory maps too", async () => {
  await cluster.coordinator.must(["node", "pause", "n2"]);
  stack = new LabStack(cluster, "copied");
  const db = counter({ deploy: {}, volumes: ["data:/data", "more:/more"] });
  const volumes = (copies?: number) => ({
    data: { "x-davit": { backup: BACKUP, copies } },
    more: { "x-davit": { copies } },
  });
  await stack.mustDeploy({ db }, volumes());
  await cluster.coordinator.must(["node", "activate", "n2"]);
  // Without a change in each pass, the copy would be complete during the backup's pause, and need none of its own.
  const passes = `${VOLUMES}/copied_more/_data/passes`;
  await runBefore("sync", "copied_more", `echo >> ${passes}`);
  await catchPause();
  const paused = await countOf("n1", `cat ${dataPath()}/a`);
  await stack.deploy({ db }, ["--detach"], volumes(2));
  // The backup's pause lasts until its limit, while the copy asks for its own.
  await lab.on("n1", `while ${IS_FROZEN}; do sleep 0.05; done; touch /run/go`);
  await waitUntil("there is a second copy", 200_000, async () => (await inspect()).copy?.at !== undefined);
  await expectOneMoment((file) => countOf("n2", `cat ${dataPath()}/${file}`), paused);
  expect(cluster.coordinator.log).not.toContain("were running again");
  expect(await pauseCount(), cluster.coordinator.log).toBe(2);
});

test("two volumes of a service that are due together share one pause", async () => {
  stack = new LabStack(cluster, "two");
  const db = counter({ command: ["/data/a", "/more/z"], volumes: ["data:/data", "more:/more"] });
  await stack.mustDeploy({ db }, ["data", "more"]);
  const due = new Date(Date.now() + 20_000);
  const settings = {
    "x-davit": { backup: { ...BACKUP, schedule: `${due.getUTCSeconds()} ${due.getUTCMinutes()} * * * *` } },
  };
  await stack.mustDeploy({ db }, { data: settings, more: settings });
  for (const name of ["data", "more"])
    await waitUntil(`${name} has a backup`, 120_000, async () => (await inspect(name)).backup?.lastAt !== undefined);
  await expectOneMoment((file) => countInBackup(file, file === "a" ? "data" : "more"));
  expect(await pauseCount()).toBe(1);
});

test("without space for the copies, the backup is a live one and nothing is paused", async () => {
  await lab.add("n3", "ready", { disk: "1200M" });
  await joinNodes(lab, cluster.coordinator, ["n3"]);
  await deploy("full", counter({ environment: { FILE_BYTES: "220000000" } }, "n3"));
  await lab.on("n3", `until test $(stat -c %s ${dataPath()}/z) = 220000000; do sleep 0.1; done`);
  expect(await backUp()).toMatch(/is not crash-consistent.*not enough disk space/);
  expect([await kinds(), await pauseCount("n3")]).toEqual([["live"], 0]);
  expect(await status()).toContain("'before'");
});

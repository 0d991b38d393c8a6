// Tests on real hosts the logins that a command gives for a backup server, and a deployment on a new cluster whose
// backups are still to be restored. The hints are run as they are printed.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { condaProgram } from "../harness/conda-programs.ts";
import { testLab } from "../harness/lab.ts";

const lab = testLab();
let cluster: Cluster;

const sftp = () => `sftp:ann@${lab.ip("n2")}:backups`;
const must = (line: string, stdin = "") => cluster.coordinator.must(line.split(" "), { stdin });
const inside = (script: string) => cluster.coordinator.must(["service", "exec", "shop_app", "--", "sh", "-c", script]);

function deploy(volume: object = {}, flags: readonly string[] = []) {
  const deployment = { placement: { constraints: ["node.hostname == n1"] } };
  const app = { image: `${lab.registry}/web:v1`, volumes: ["data:/data"], stop_grace_period: "0s", deploy: deployment };
  const stdin = JSON.stringify({ name: "shop", services: { app }, volumes: { data: volume } });
  return cluster.coordinator.cli(["deploy", "-f", "-", ...flags], { stdin });
}

/** Starts a cluster on new hosts. Returns the private key of an SFTP account on n2. */
async function start(): Promise<string> {
  cluster = await startCluster({ lab, nodes: 2 });
  await lab.on("n2", "useradd -m -p '*' ann && ssh-keygen -q -t ed25519 -N '' -f /root/ann");
  await lab.on("n2", "install -D -m 644 /root/ann.pub /home/ann/.ssh/authorized_keys");
  return await lab.on("n2", "cat /root/ann");
}

beforeAll(async () => {
  await must("secret create backup_key -", await start());
  expect((await deploy()).exitCode).toBe(0);
});
afterAll(() => cluster.down());

test("a backup to S3 takes its keys from the command, and reports its progress", async () => {
  await lab.copy(await condaProgram("rclone"), "n2", "/usr/local/bin/rclone");
  await lab.on("n2", "mkdir -p /srv/s3/bucket");
  await lab.on(
    "n2",
    `systemd-run --quiet rclone serve s3 --addr ${lab.ip("n2")}:9000 --auth-key lab-id,lab-key /srv/s3`,
  );
  for (const value of ["id", "key"]) await must(`secret create s3_${value} -`, `lab-${value}`);
  await inside("head -c 300000000 /dev/urandom >/data/large");
  const keys = "--secret-env AWS_ACCESS_KEY_ID=s3_id --secret-env AWS_SECRET_ACCESS_KEY=s3_key";
  const [totals, state] = [new Set<number | undefined>(), { isDone: false }];
  await Promise.all([
    must(`volume backup shop_data --to s3:http://${lab.ip("n2")}:9000/bucket ${keys}`).finally(
      () => (state.isDone = true),
    ),
    waitUntil("the backup ends", 300_000, async () => {
      totals.add(
        (await cluster.coordinator.get<VolumeView>("/v1/volumes/shop_data")).backup?.run?.progress?.totalBytes,
      );
      return state.isDone;
    }),
  ]);
  expect([...totals]).toContain(300_000_000);
  expect(await must("volume backup shop_data --verify")).toContain("can be restored");
}, 400_000);

test("a backup to SFTP without a login names the command that works, and later ones need no flag", async () => {
  await inside("rm /data/large; echo kept >/data/note");
  const { exitCode, stderr } = await cluster.coordinator.cli(["volume", "backup", "shop_data", "--to", sftp()]);
  expect([exitCode, stderr]).toEqual([1, expect.stringContaining("Permission denied")]);
  expect(stderr).not.toMatch(/waiting|Identity file/);
  await must(/then run davit (.* backup_key)\./.exec(stderr)?.[1] ?? expect.fail(stderr));
  await must("volume backup shop_data");
  await inside("echo damaged >/data/note");
  await must("volume restore shop_data --yes");
  expect(await inside("cat /data/note")).toBe("kept");
}, 400_000);

test("on new hosts, a deployment names the backups first, and its hint brings the data back", async () => {
  const [recoveryKey = ""] = /\w{5}(-\w{5}){4}/.exec(await must("recovery-key")) ?? [];
  const archive = await lab.on("n2", "tar -C /home/ann -cz backups | base64 -w0");
  await cluster.down();
  const key = await start();
  await lab.on("n2", `echo ${archive} | base64 -d | runuser -u ann -- tar -C /home/ann -xz`);
  const volume = { "x-davit": { backup: { repository: sftp(), ssh_key: "backup_key", schedule: "0 3 * * *" } } };
  expect((await deploy(volume, ["--dry-run"])).stderr).toMatch(/cannot tell whether .* need the secret backup_key/);
  await must("secret create backup_key -", key);
  const { stderr } = await deploy(volume, ["--dry-run"]);
  const [, create = "", restore = ""] =
    /key to davit (.*), then run davit (.*) NODE/.exec(stderr) ?? expect.fail(stderr);
  await must(`${create} -`, recoveryKey);
  expect((await deploy(volume, ["--dry-run"])).stderr).toContain("has 2 backups of it");
  await must(`${restore} n1 --yes`);
  expect(await deploy(volume)).toMatchObject({ exitCode: 0, stderr: expect.not.stringContaining("is new") });
  expect(await inside("cat /data/note")).toBe("kept");
}, 600_000);

// Tests volume backups on real hosts: to another node, an SFTP server and an S3 server, with the distribution's restic
// 0.14 and with 0.18, and while the coordinator or the agent is killed.

import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { quoteArgv } from "#ssh/base/quote.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { condaProgram } from "../harness/conda-programs.ts";
import { pushPostgres } from "../harness/images/postgres-image.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
const DATA = "/var/lib/docker/volumes/safe_data/_data";
const PASSWORD = "planted-password";
let cluster: Cluster;
let stack: LabStack;
/** `home` is the node with the volume, `other` the node with its backups. */
let home = "";
let other = "";

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  stack = new LabStack(cluster, "safe");
  await deploy();
  home = (await volume()).nodes.join();
  other = cluster.nodes.find((node) => node !== home) ?? "";
  await cluster.coordinator.must(["secret", "create", "repository", "-"], { stdin: PASSWORD });
});
afterAll(() => cluster.down());

async function deploy(backup?: Readonly<Record<string, unknown>>): Promise<void> {
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s" };
  const data = backup === undefined ? {} : { "x-davit": { backup } };
  const text = JSON.stringify({ services: { db }, volumes: { data } });
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", "safe"], { stdin: text });
}

function volume(): Promise<VolumeView> {
  return cluster.coordinator.json<VolumeView>(["volume", "inspect", "safe_data"]);
}

async function untilDone(): Promise<void> {
  await waitUntil("nothing is left to do", 120_000, async () => (await volume()).backup?.run === undefined);
}

function backupTo(node: string): Readonly<Record<string, unknown>> {
  const before = "echo yes > /data/paused";
  const after = "rm /data/paused; echo after >> /data/log";
  return { repository: `${node}:/srv/backups`, keep: { last: 2 }, password: "repository", before, after };
}

test("a scheduled backup saves a volume without restarting its container, later backups are incremental, and the newest one can be restored", async () => {
  const { coordinator } = cluster;
  await lab.on(home, `head -c 30000000 /dev/urandom > ${DATA}/large; chown 999:999 ${DATA}; chmod 750 ${DATA}`);
  const containers = await stack.containers("db");
  await deploy({ ...backupTo(other), schedule: "*/5 * * * * *" });
  await waitUntil("there is a backup", 400_000, async () => (await volume()).backup?.lastAt !== undefined);
  await deploy(backupTo(other));
  expect(await stack.containers("db")).toEqual(containers);
  await untilDone();
  await lab.on(home, `dd if=/dev/urandom of=${DATA}/large bs=1M count=1 seek=9 conv=notrunc`);
  const said = await coordinator.must(["volume", "backup", "safe_data"]);
  // restic splits files at unpredictable offsets into chunks of up to 8 MiB; the change can touch one chunk at each of
  // its ends
  expect(Number(/up: ([\d.]+) MiB of 28\.6 MiB were new/.exec(said)?.[1])).toBeLessThan(18);
  expect(await lab.on(home, `cat ${DATA}/log; ls ${DATA}`)).toMatch(/^(after\n)+large\nlog$/);
  expect(await coordinator.must(["volume", "backup", "safe_data", "--verify"])).toContain("can be restored: 3 files");
  await cluster.coordinator.must(["volume", "prune", "safe_data", "--yes"]);
  expect(await lab.on(home, "docker volume ls -q")).toBe("safe_data");
}, 900_000);

test("when the coordinator is killed during a volume backup, no application stays paused, and the backup completes after the restart", async () => {
  const { coordinator } = cluster;
  const before = (await volume()).backup?.lastAt;
  // the pause is short, so poll for it on the host itself
  await Promise.all([
    lab.on(home, `until test -e ${DATA}/paused; do sleep 0.02; done`),
    coordinator.must(["volume", "backup", "safe_data", "--detach"]),
  ]);
  for (const node of cluster.nodes)
    expect(await lab.on(node, "cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0' ' '")).not.toContain(PASSWORD);
  await coordinator.kill();
  await waitUntil("it goes on", 60_000, async () => !(await lab.on(home, `ls ${DATA}`)).includes("paused"));
  await coordinator.start();
  await untilDone();
  expect((await volume()).backup?.lastAt).not.toBe(before);
  expect(coordinator.log).not.toContain(PASSWORD);
  expect(await lab.on(other, "ls /srv/backups/safe_data/locks")).toBe("");
  // `keep` has `last: 2`, but the volume's first backup stays for a week.
  expect((await coordinator.json<readonly unknown[]>(["volume", "snapshots", "safe_data"])).length).toBeGreaterThan(2);
}, 400_000);

test("a backup's `after` command runs even if the agent is killed during the backup and stays down", async () => {
  const kill = "systemctl kill --signal=KILL davit-agent; systemctl stop davit-agent";
  await Promise.all([
    lab.on(home, `until test -e ${DATA}/paused; do sleep 0.02; done; ${kill}`),
    cluster.coordinator.must(["volume", "backup", "safe_data", "--detach"]),
  ]);
  await waitUntil("it goes on", 60_000, async () => !(await lab.on(home, `ls ${DATA}`)).includes("paused"));
  await lab.on(home, "systemctl start davit-agent");
  await untilDone();
  expect((await volume()).backup?.failures).toBeUndefined();
}, 400_000);

test("a backup with unreadable files fails without removing older snapshots, and a test restore detects a truncated file", async () => {
  const { coordinator } = cluster;
  const wrapper = "/usr/local/bin/restic";
  const wrap = (script: string): Promise<string> =>
    lab.on(home, `${quoteArgv(["printf", "%s\\n", "#!/bin/sh", script])} > ${wrapper}; chmod +x ${wrapper}`);
  const snapshots = (): Promise<readonly unknown[]> => coordinator.json(["volume", "snapshots", "safe_data"]);
  const good = await snapshots();
  try {
    await wrap('exec setpriv --bounding-set=-dac_override,-dac_read_search /usr/bin/restic "$@"');
    await lab.on(home, `cd ${DATA}; chmod 755 .; seq -f closed-%g 600 | xargs touch; chmod 0 closed-*`);
    const backup = await coordinator.cli(["volume", "backup", "safe_data"]);
    expect(backup.exitCode).not.toBe(0);
    expect(backup.stderr).toContain("closed-1 (permission denied)");
    expect(await snapshots()).toEqual(expect.arrayContaining([...good]));
    await wrap(
      '/usr/bin/restic "$@" && find /var/lib/docker/volumes -path "*/davit-trial-*/large" -exec truncate -s 10 {} +',
    );
    const trial = await coordinator.cli(["volume", "backup", "safe_data", "--verify"]);
    expect(trial.exitCode).not.toBe(0);
    expect(trial.stderr).toContain("large differs");
  } finally {
    await lab.on(home, `rm -f ${wrapper} ${DATA}/closed-*; chmod 750 ${DATA}`);
  }
}, 400_000);

test("a backup leaves the reserve on the disk of another node, and `davit status` says so", async () => {
  const { coordinator } = cluster;
  // The reserve of this disk is 10 MiB.
  await lab.on(
    other,
    `set -e; cd /srv; mv backups real; mkdir backups; mount -t tmpfs -o size=200m none backups; cp -a real/. backups
    fallocate -l $(( $(df -B1 --output=avail backups | tail -1) - 5000000 )) backups/filler`,
  );
  try {
    expect((await coordinator.cli(["volume", "backup", "safe_data"])).stderr).toContain("is almost full");
    expect((await coordinator.cli(["status"])).stdout).toContain("is almost full");
  } finally {
    await lab.on(other, "cd /srv; umount backups; rmdir backups; mv real backups");
  }
  await coordinator.must(["volume", "backup", "safe_data"]);
}, 400_000);

test("a volume without backup settings can be backed up and restored by command, and plain restic can read the backup", async () => {
  const { coordinator } = cluster;
  const shop = new LabStack(cluster, "shop");
  await shop.mustDeploy({ db: { image: shop.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s" } }, [
    "data",
  ]);
  const inside = (script: string): Promise<string> =>
    coordinator.must(["service", "exec", "shop_db", "--", "sh", "-c", script]);
  await coordinator.must(["secret", "create", "volume_backup_password", "-"], { stdin: PASSWORD });
  await inside("echo first > /data/file");
  await coordinator.must(["volume", "backup", "shop_data", "--to", `${home}:/srv/backups`]);
  await inside("echo second > /data/file");
  await coordinator.must(["volume", "backup", "shop_data"]);
  const [first] = await coordinator.json<readonly { readonly id: string }[]>(["volume", "snapshots", "shop_data"]);
  await coordinator.must(["volume", "restore", "shop_data", "--snapshot", first?.id ?? "", "--yes"]);
  expect(await inside("cat /data/file")).toBe("first");
  await coordinator.must(["volume", "restore", "shop_data", "--yes"]);
  expect(await inside("cat /data/file")).toBe("second");
  await lab.on(home, `RESTIC_PASSWORD=${PASSWORD} restic -r /srv/backups/shop_data restore latest --target /tmp/data`);
  expect(await lab.on(home, "cat /tmp/data/_data/file")).toBe("second");
  await shop.remove();
}, 400_000);

test("if the image's VOLUME hides files from the volume above it, a backup warns and a move is refused", async () => {
  const { coordinator } = cluster;
  const nested = new LabStack(cluster, "nested");
  const image = `${lab.registry}/nested:v1`;
  await lab.on(
    home,
    `id=$(docker create ${stack.image("v1")}); docker commit -c 'VOLUME /data/db' $id ${image}; docker rm $id; docker push ${image}`,
  );
  await nested.mustDeploy({ db: { image, volumes: ["data:/data"], stop_grace_period: "0s" } }, ["data"]);
  await coordinator.must(["service", "exec", "nested_db", "--", "touch", "/data/db/table"]);
  const reason = "the files in /data/db are not in the volume";
  expect(await coordinator.must(["volume", "backup", "nested_data", "--to", "/srv/nested"])).toContain(reason);
  expect((await coordinator.cli(["volume", "move", "nested_data"])).stderr).toContain(
    "/data/db, which would stay behind",
  );
  await nested.remove();
}, 400_000);

/** Starts an SFTP account and an S3 server on the other node, and stores their credentials as secrets. */
async function startServers(): Promise<void> {
  await lab.copy(await condaProgram("rclone"), other, "/usr/local/bin/rclone");
  const key = await lab.on(
    other,
    `set -e; useradd -m -p '*' ann; mkdir -p ~ann/.ssh /srv/s3/bucket
    systemd-run --quiet rclone serve s3 --addr ${lab.ip(other)}:9000 --auth-key s3-user,${PASSWORD} /srv/s3
    ssh-keygen -q -t ed25519 -N '' -f /root/ann; cp /root/ann.pub ~ann/.ssh/authorized_keys; cat /root/ann`,
  );
  for (const [name, stdin] of Object.entries({ ann_key: key, s3_id: "s3-user", s3_key: `${PASSWORD}\r\n` }))
    await cluster.coordinator.must(["secret", "create", name, "-"], { stdin });
}

test("when an accidentally removed stack is redeployed, its backups on SFTP and S3 servers stay untouched, and the data is restored from both", async () => {
  const { coordinator } = cluster;
  await startServers();
  const [sftp, s3] = [`sftp:ann@${lab.ip(other)}:/home/ann`, `s3:http://${lab.ip(other)}:9000/bucket`];
  const secretEnv = { AWS_ACCESS_KEY_ID: "s3_id", AWS_SECRET_ACCESS_KEY: "s3_key" };
  const common = { keep: { last: 1 }, password: "repository" };
  const volumes = {
    a: { "x-davit": { backup: { ...common, repository: sftp, ssh_key: "ann_key" } } },
    b: { "x-davit": { backup: { ...common, repository: s3, secret_env: secretEnv } } },
  };
  const placement = { constraints: [`node.hostname == ${home}`] };
  const app = { image: stack.image("v1"), volumes: ["a:/a", "b:/b"], stop_grace_period: "0s", deploy: { placement } };
  const deployAs = (name: string): Promise<string> =>
    coordinator.must(["deploy", "-f", "-", "--name", name], { stdin: JSON.stringify({ services: { app }, volumes }) });
  const inside = (script: string): Promise<string> =>
    coordinator.must(["service", "exec", "far_app", "--", "sh", "-c", script]);
  await deployAs("far");
  await inside("echo one > /a/file; echo two > /b/file; truncate -s 50M /b/holes");
  await Promise.all(["far_a", "far_b"].map((name) => coordinator.must(["volume", "backup", name])));
  await coordinator.must(["stack", "rm", "far", "--volumes"]);
  await lab.copy(await condaProgram("restic"), home, "/usr/local/bin/restic");
  const variables = Object.entries(secretEnv).flatMap((pair) => ["--secret-env", pair.join("=")]);
  const from = ["far_b", "--from", s3, "--password-secret", "repository", ...variables, "--node", home];
  expect(await coordinator.must(["volume", "snapshots", ...from])).toMatch(/ 50(\.0)? MiB /);
  await coordinator.must(["volume", "restore", ...from, "--yes"]);
  await deployAs("far");
  await inside("echo new > /a/file");
  expect((await coordinator.cli(["volume", "backup", "far_a"])).stderr).toContain("the volume is new");
  await coordinator.must(["volume", "restore", "far_a", "--yes"]);
  expect(await inside("cat /a/file /b/file; du -m /b/holes | cut -f1")).toMatch(/^one\ntwo\n[01]$/);
  await Promise.all(["far_a", "far_b"].map((name) => coordinator.must(["volume", "backup", name])));
  expect(await coordinator.must(["volume", "backup", "far_b", "--verify"])).toContain("can be restored: 2 files");
  await coordinator.must(["stack", "rm", "far", "--volumes"]);
}, 400_000);

test.each(["/usr/bin/restic", "/usr/local/bin/restic"])(
  "with %s, a snapshot whose folder is a link to another volume is refused, and changes neither volume",
  async (restic) => {
    const { coordinator } = cluster;
    const backup = { repository: "/srv/forged", password: "repository" };
    const placement = { constraints: [`node.hostname == ${home}`] };
    const app = { image: stack.image("v1"), volumes: ["a:/a"], stop_grace_period: "0s", deploy: { placement } };
    const stdin = JSON.stringify({ services: { app }, volumes: { a: { "x-davit": { backup } } } });
    const inside = (script: string) => coordinator.must(["service", "exec", "forged_app", "--", "sh", "-c", script]);
    await lab.on(home, "rm -rf /usr/local/bin/restic /srv/forged");
    if (restic.includes("local")) await lab.copy(await condaProgram("restic"), home, restic);
    await coordinator.must(["deploy", "-f", "-", "--name", "forged"], { stdin });
    await inside("echo own > /a/file; ln -s /etc /a/link");
    await coordinator.must(["volume", "backup", "forged_a"]);
    const [sound] = await coordinator.json<readonly { readonly id: string }[]>(["volume", "snapshots", "forged_a"]);
    const output = await lab.on(
      home,
      `cd $(mktemp -d); ln -s ${DATA} _data; RESTIC_PASSWORD=${PASSWORD} ${restic} -r /srv/forged/forged_a backup --host forged_a _data`,
    );
    const forged = /snapshot (\w+) saved/.exec(output)?.[1] ?? expect.fail(output);
    const restore = await coordinator.cli(["volume", "restore", "forged_a", "--snapshot", forged, "--yes"]);
    expect(restore.stderr).toContain("its files are not in a folder _data");
    expect(await lab.on(home, `ls ${DATA}`)).toContain("large");
    expect(await inside("cat /a/file")).toBe("own");
    await coordinator.must(["volume", "restore", "forged_a", "--snapshot", sound?.id ?? "", "--yes"]);
    expect(await inside("cat /a/file; stat -c %N /a/link")).toMatch(/^own\n.*-> '\/etc'$/);
    await coordinator.must(["stack", "rm", "forged", "--volumes"]);
  },
  400_000,
);

test("for a confined stack's own password, restic has no cache, and can follow no link in the volume", async () => {
  const { coordinator } = cluster;
  const backup = { repository: `sftp:ann@${lab.ip(other)}:/home/ann`, ssh_key: "ann_key", password: "repository" };
  const placement = { constraints: [`node.hostname == ${home}`] };
  const app = { image: stack.image("v1"), volumes: ["a:/a"], stop_grace_period: "0s", deploy: { placement } };
  const stdin = JSON.stringify({ services: { app }, volumes: { a: { "x-davit": { backup } } } });
  await coordinator.must(["deploy", "-f", "-", "--name", "guest"], { stdin });
  await coordinator.must(["token", "create", "guest", "--stack", "guest", "--confined"]);
  await coordinator.must(["service", "exec", "guest_app", "--", "sh", "-c", "echo 1 > /a/file; ln -s /etc /a/link"]);
  const wrapper = 'echo "$*: $(cat _data/link/hostname 2>&1)" >> /tmp/calls; exec /usr/bin/restic "$@"';
  await lab.on(
    home,
    `cd /usr/local/bin; mv restic restic.new; ${quoteArgv(["printf", "%s\\n", "#!/bin/sh", wrapper])} > restic; chmod +x restic`,
  );
  await coordinator.must(["volume", "backup", "guest_a"]);
  const copy = JSON.stringify({ services: { app }, volumes: { a: {} } });
  await coordinator.must(["deploy", "-f", "-", "--name", "audit"], { stdin: copy });
  await coordinator.must([
    "volume",
    "restore",
    "audit_a",
    "--from",
    backup.repository,
    "--from-volume",
    "guest_a",
    "--yes",
  ]);
  await lab.on(home, "mv /usr/local/bin/restic.new /usr/local/bin/restic");
  expect(await lab.on(home, "grep ' backup ' /tmp/calls")).toMatch(/--no-cache.*Too many levels of symbolic links$/);
  expect(await lab.on(home, "grep ' restore ' /tmp/calls | tail -n 1")).toContain("--no-cache");
  await coordinator.must(["stack", "rm", "audit", "--volumes"]);
}, 400_000);

test("the tar of an export can follow no link in the volume", async () => {
  const { coordinator } = cluster;
  const link = "/var/lib/docker/volumes/guest_a/_data/link";
  const wrapper = `cat ${link}/hostname > /tmp/tar-read 2>&1; exec /usr/bin/tar "$@"`;
  await lab.on(home, `cd /usr/local/bin; ${quoteArgv(["printf", "%s\\n", "#!/bin/sh", wrapper])} > tar; chmod +x tar`);
  const archive = await coordinator.must(["volume", "export", "guest_a"]);
  await lab.on(home, "rm /usr/local/bin/tar");
  expect(archive).toContain("./link");
  expect(await lab.on(home, "cat /tmp/tar-read")).toMatch(/Too many levels of symbolic links$/);
  await coordinator.must(["stack", "rm", "guest", "--volumes"]);
}, 400_000);

test("a backup to a folder in memory is refused if the SFTP server is a node", async () => {
  const backup = { repository: `sftp:ann@${lab.ip(other)}:/dev/shm/backups`, ssh_key: "ann_key" };
  const app = { image: stack.image("v1"), volumes: ["a:/a"], stop_grace_period: "0s" };
  const stdin = JSON.stringify({ services: { app }, volumes: { a: { "x-davit": { backup } } } });
  const { coordinator } = cluster;
  expect((await coordinator.cli(["deploy", "-f", "-", "--name", "near"], { stdin })).stderr).toContain("is in memory");
  expect((await coordinator.cli(["volume", "backup", "near_a"])).stderr).toContain("in memory (tmpfs)");
  await coordinator.must(["stack", "rm", "near", "--volumes"]);
});

test("following the documentation's Compose file and commands restores rows that were deleted from a PostgreSQL database", async () => {
  const { coordinator } = cluster;
  const manual = readFileSync(new URL("../../../docs/volume-backups.md", import.meta.url), "utf8");
  const blockAfter = (text: string): string => manual.split(`${text}\n\n`)[1]?.split("\n\n")[0] ?? expect.fail(text);
  const stdin = blockAfter("Nothing is paused then.").replace(/postgres:\d+/, await pushPostgres(lab));
  await coordinator.must(["deploy", "-f", "-", "--name", "shop"], { stdin, env: { DB_PASSWORD: "for-the-database" } });
  const sql = (query: string): Promise<string> =>
    coordinator.must(["service", "exec", "shop_db", "--", "psql", "-U", "postgres", "-Atc", query, "app"]);
  // davit waits at most ten seconds for an image's port, and a busy machine needs longer to create a database
  await waitUntil("the database answers", 60_000, async () => (await sql("SELECT 1").catch(String)) === "1");
  await sql("CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id");
  await coordinator.must(["volume", "backup", "shop_dumps"]);
  expect(await sql("DELETE FROM orders WHERE id > 10")).toBe("DELETE 990");
  await coordinator.must(["service", "exec", "shop_db", "--", "rm", "/dumps/app.sql"]);
  for (const line of blockAfter("To load the dump again:").split("\n")) {
    const words = line.trim().split(" ").slice(1);
    await coordinator.must(words.includes("restore") ? [...words, "--yes"] : words);
  }
  expect(await sql("SELECT count(*) FROM orders")).toBe("1000");
  await coordinator.must(["stack", "rm", "shop", "--volumes"]);
}, 600_000);

test("backups and volume moves go through the coordinator when the nodes cannot reach each other over SSH", async () => {
  const { coordinator } = cluster;
  const failed = "a direct copy between two nodes failed";
  expect(coordinator.log).not.toContain("copy between two nodes failed");
  const sum = await lab.on(home, `sha256sum < ${DATA}/large`);
  const rule = `type filter hook input priority 0; ip saddr ${lab.ip(home)} tcp dport 22 drop;`;
  await lab.on(other, `nft 'table ip closed { chain input { ${rule} }; }'`);
  await coordinator.must(["volume", "backup", "safe_data"]);
  expect(coordinator.log).toContain(failed);
  await coordinator.must(["volume", "move", "safe_data", other]);
  expect(await lab.on(other, `sha256sum < ${DATA}/large`)).toBe(sum);
  await waitUntil(
    "no program waits for a direct copy",
    10_000,
    async () => (await lab.on(other, "pgrep -fc '[d]avit-direct' || true")) === "0",
  );
  await coordinator.must(["volume", "move", "safe_data", home]);
  await coordinator.must(["volume", "prune", "safe_data", "--yes"]);
}, 400_000);

test("a volume that was lost with its node is restored intact on another node", async () => {
  const { coordinator } = cluster;
  const list = `cd ${DATA} && sha256sum large && stat -c '%a %u' .`;
  const was = await lab.on(home, list);
  await lab.crash(home);
  await waitUntil("the node is lost", 60_000, async () => {
    const { exitCode } = await coordinator.cli(["volume", "restore", "safe_data", "--node", other, "--yes"]);
    return exitCode === 0;
  });
  expect((await volume()).nodes).toEqual([other]);
  expect(await lab.on(other, list)).toBe(was);
  await stack.untilRunning("db", 1, 60_000, [other]);
}, 400_000);

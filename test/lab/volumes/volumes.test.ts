// Tests volume data on real hosts: sizes, deletion, import and export, and moves between nodes.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { BINARY, type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type CommandOptions, type CommandResult, runCommand } from "../harness/run-command.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
});
afterAll(() => cluster.down());

const KEYS_FILE = "/var/lib/davit-ssh/.ssh/authorized_keys";

type SizedVolume = VolumeView & { readonly sizes: readonly { readonly node: string; readonly bytes?: number }[] };

test("`volume ls` shows sizes, `volume prune` deletes outdated copies of volume data, and `volume rm` deletes an unused volume", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "sized");
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s" };
  await stack.mustDeploy({ db }, ["data"]);
  await coordinator.must(["service", "exec", "sized_db", "--", "sh", "-c", "head -c 5000000 /dev/zero > /data/file"]);
  const [volume] = await coordinator.json<readonly SizedVolume[]>(["volume", "ls"]);
  const [home = ""] = volume?.nodes ?? [];
  expect(volume?.sizes).toEqual([{ node: home, bytes: expect.closeTo(5_000_000, -5) }]);
  expect(await coordinator.must(["volume", "ls"])).toMatch(/sized_data +local +n\d +4.8 MiB +sized_db/);
  const other = cluster.nodes.find((node) => node !== home) ?? "";
  await coordinator.must(["service", "scale", "sized_db=0"]);
  await coordinator.must(["volume", "adopt", "sized_data", "--node", other]);
  await coordinator.must(["service", "scale", "sized_db=1"]);
  expect(await coordinator.must(["volume", "prune", "--yes"])).toContain("there is nothing to delete");
  expect(await coordinator.must(["volume", "prune", "--force", "--yes"])).toContain(
    `old data of sized_data on ${home}: 4.8 MiB`,
  );
  expect(await lab.on(home, "docker volume ls -q")).not.toContain("sized_data");
  expect(await lab.on(other, "docker volume ls -q")).toContain("sized_data");
  await coordinator.must(["stack", "rm", "sized"]);
  await waitUntil("nothing has the volume", 30_000, async () => {
    const { exitCode, stderr } = await coordinator.cli(["volume", "rm", "sized_data"]);
    return exitCode === 0 || !stderr.includes("a task that is stopping still uses it");
  });
  expect(await coordinator.must(["volume", "ls"])).toContain("there are no volumes");
  for (const host of cluster.nodes) expect(await lab.on(host, "docker volume ls -q")).not.toContain("sized_data");
});

test("`volume rm --keep-data` leaves the data on the host, and `volume prune --all` deletes volumes that no service uses", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "left");
  const db = { image: stack.image("v1"), volumes: ["kept:/kept", "gone:/gone"], stop_grace_period: "0s" };
  await stack.mustDeploy({ db }, ["kept", "gone"]);
  const home = (await stack.tasks("db"))[0]?.node ?? "";
  await coordinator.must(["stack", "rm", "left"]);
  await waitUntil("it is forgotten", 30_000, async () => {
    return (await coordinator.cli(["volume", "rm", "--keep-data", "left_kept"])).exitCode === 0;
  });
  await coordinator.must(["volume", "prune", "--all", "--yes"]);
  // While Docker still has the container, the command reports the deletion as pending.
  const listVolumes = () => lab.on(home, "docker volume ls -q --filter name=left_");
  await waitUntil("the volume is deleted", 60_000, async () => !(await listVolumes()).includes("left_gone"));
  expect(await listVolumes()).toBe("left_kept");
  await lab.on(home, "docker volume rm left_kept");
});

/** Runs a shell script on this machine, with `$davit` set to the CLI binary. */
function shell(script: string, options: CommandOptions = {}): Promise<CommandResult> {
  const env = { ...cluster.coordinator.environment, davit: BINARY };
  return runCommand(["bash", "-c", `set -o pipefail; ${script}`], { ...options, env });
}

async function mustShell(script: string): Promise<string> {
  const { exitCode, stdout, stderr } = await shell(script, { timeoutMs: 400_000 });
  if (exitCode !== 0) throw new Error(`${script}: exit code ${exitCode}: ${stderr}${stdout}`);
  return stdout.trim();
}

/** Lists the staging volumes on all hosts, which hold data during a transfer. */
async function incoming(): Promise<string> {
  const lists = await Promise.all(cluster.nodes.map((node) => lab.on(node, "docker volume ls -q")));
  return lists
    .join("\n")
    .split("\n")
    .filter((name) => name.startsWith("davit-incoming"))
    .join(", ");
}

test("an archive imported into a volume is exported unchanged, and a truncated, empty or interrupted import changes nothing", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "ported");
  const folder = mkdtempSync(join(tmpdir(), "davit-volumes-"));
  try {
    await mustShell(`mkdir -p ${folder}/in/deep/er ${folder}/out && cd ${folder}/in && echo hello > deep/greeting && ln -s greeting deep/link
      head -c 15000000 /dev/urandom > large && truncate -s 20000000 sparse && chmod 640 large && chown 999:999 deep && chmod 751 .`);
    const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "1s" };
    await stack.mustDeploy({ db }, ["data"]);
    await coordinator.must(["service", "exec", "ported_db", "--", "sh", "-c", "echo old > /data/old"]);
    const cut = await shell(`tar -c -C ${folder}/in . | head -c 12000000 | $davit volume import ported_data`);
    expect(cut.exitCode).not.toBe(0);
    expect(cut.stderr).toMatch(/is cut off|Unexpected EOF in archive/);
    const typo = await shell(`tar -c ${folder}/typo | $davit volume import ported_data`);
    expect(typo.stderr).toContain("the archive has no files");
    const kill = new AbortController();
    const sending = shell(
      `exec $davit volume import ported_data < <(tar -c -C ${folder}/in . | head -c 12000000; exec sleep 60 2>/dev/null)`,
      { kill: kill.signal },
    );
    await waitUntil("the upload is under way", 30_000, async () => (await incoming()) !== "");
    kill.abort();
    await sending;
    await waitUntil("nothing is left of it", 30_000, async () => (await incoming()) === "");
    expect(await coordinator.must(["service", "exec", "ported_db", "--", "cat", "/data/old"])).toBe("old");
    const told = await mustShell(`tar -cz -C ${folder}/in . | $davit volume import ported_data 2>&1`);
    expect(told).toMatch(/volume ported_data has its new data on n\d/);
    expect(await coordinator.must(["service", "exec", "ported_db", "--", "cat", "/data/deep/link"])).toBe("hello");
    await mustShell(`$davit volume export ported_data | tar -x -p -C ${folder}/out`);
    const list = `find . ! -type d -printf '%y %m %U %G %s %Ts %p %l\\n' -o -printf '%y %m %U %G %p\\n' | sort; find . -type f -print0 | sort -z | xargs -0 sha256sum`;
    expect(await mustShell(`cd ${folder}/out && ${list}`)).toBe(await mustShell(`cd ${folder}/in && ${list}`));
    // the user 33 has a name on the hosts, which must not take the place of its number
    const acl = "user::rw-\nuser:33:r--\ngroup::r--\nmask::r--\nother::---";
    const extras = `--format=posix --pax-option='SCHILY.xattr.trusted.mark:=1,SCHILY.acl.access:=${acl}'`;
    await mustShell(`tar -c ${extras} -C ${folder}/in deep/greeting | $davit volume import ported_data`);
    const exported = await mustShell("$davit volume export ported_data");
    for (const text of ["user:33:r--", "trusted.mark=1"]) expect(exported).toContain(text);
    expect(await incoming()).toBe("");
    // the replaced data can be brought back until it is pruned
    const [kept = "no name"] = /ported_data\.replaced-\w+/.exec(told) ?? [];
    await mustShell(`$davit volume export ${kept} | $davit volume import ported_data`);
    expect(await coordinator.must(["service", "exec", "ported_db", "--", "ls", "/data"])).toBe("old");
    const pruned = await coordinator.cli(["volume", "prune", "--yes"]);
    expect(pruned.stderr).toContain("the current data of ported_data has only");
    await coordinator.must(["volume", "prune", "--force", "--yes"]);
    for (const node of cluster.nodes) expect(await lab.on(node, "docker volume ls -q")).not.toContain("replaced");
  } finally {
    rmSync(folder, { recursive: true, force: true });
    await stack.remove();
  }
});

/** Appends a counter to one file, and periodically rewrites a large file. */
const WRITER = `n=0; while read -r line; do n=$line; done < /data/count
while :; do n=$((n+1)); echo $n >> /data/count; [ $((n % 20)) != 0 ] || dd if=/dev/urandom of=/data/large bs=3000000 count=1; sleep 0.1; done`;

test("a volume moves without data loss while its service writes to it, and the move continues after the coordinator is killed", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "moved");
  const db = {
    image: stack.image("v1"),
    // a Compose file escapes a dollar sign by doubling it
    command: ["sh", "-c", WRITER.replaceAll("$", "$$$$")],
    volumes: ["data:/data", "logs:/logs"],
    stop_grace_period: "1s",
  };
  await stack.mustDeploy({ db }, ["data", "logs"]);
  const nodeWithData = async (volume: string): Promise<string> =>
    (await coordinator.json<VolumeView>(["volume", "inspect", volume])).nodes.join();
  const first = await nodeWithData("moved_data");
  const [data, logs] = ["data", "logs"].map((name) => `/var/lib/docker/volumes/moved_${name}/_data`);
  await lab.on(first, `head -c 20000000 /dev/urandom > ${data}/fixed; echo x > ${logs}/x`);
  // the service rewrites two files, and `volume prune` without a name needs half of the files to be unchanged
  await lab.on(first, `echo y > ${data}/also-fixed`);
  const sum = await lab.on(first, `sha256sum ${data}/fixed`);
  let home = cluster.nodes.find((node) => node !== first) ?? "";
  // if the target has other data under one of the volume names, the move is refused and the service is not stopped
  const containers = await lab.on(first, "docker ps -q");
  await lab.on(home, `docker volume create moved_logs && echo leftover > ${logs}/other`);
  const refused = await shell(`$davit volume move moved_data ${home} --detach`);
  expect(refused.stderr).toContain("run `docker volume rm moved_logs` on that node");
  expect([refused.exitCode === 0, await lab.on(first, "docker ps -q")]).toEqual([false, containers]);
  await lab.on(home, "docker volume rm moved_logs");
  expect(await mustShell(`$davit volume move moved_data ${home} 2>&1`)).toContain(
    `volume moved_data moved from ${first} to ${home}`,
  );
  // the data went directly from node to node, and the one-time key has been removed
  expect(await lab.on(home, "journalctl -u ssh")).toContain(`Accepted publickey for davit from ${lab.ip(first)} `);
  expect(coordinator.log).not.toContain("copy between two nodes failed");
  for (const node of [first, home]) expect(await lab.on(node, `ls /run/davit/pipes; wc -l < ${KEYS_FILE}`)).toBe("1");
  for (const afterMs of [700, 3_000]) {
    const to = cluster.nodes.find((node) => node !== home) ?? "";
    await coordinator.must(["volume", "move", "moved_data", to, "--detach"]);
    await new Promise((resolve) => setTimeout(resolve, afterMs));
    await coordinator.kill();
    // a staging volume that no operation owns, as a crash leaves it, must be gone at the end too
    const label = await lab.on(home, `docker volume inspect -f '{{index .Labels "davit.cluster"}}' moved_data`);
    await lab.on(to, `docker volume create --label davit.cluster=${label} davit-incoming-leftover`);
    await coordinator.start();
    await waitUntil(`the volume is on ${to}`, 300_000, async () => (await nodeWithData("moved_data")) === to);
    await stack.untilRunning("db", 1, 60_000, [to]);
    expect(await nodeWithData("moved_logs")).toBe(to);
    home = to;
  }
  expect(await lab.on(home, `sha256sum ${data}/fixed; cat ${logs}/x`)).toBe(`${sum}\nx`);
  // no gap in the numbers means that no line was lost or written to the stale data on the old node
  const count = (await lab.on(home, `cat ${data}/count`)).split("\n").map(Number);
  expect(count.findIndex((number, at) => number !== at + 1)).toBe(-1);
  expect(count.length).toBeGreaterThan(50);
  await waitUntil("no staging volume is left", 30_000, async () => (await incoming()) === "");
  const left = cluster.nodes.find((node) => node !== home) ?? "";
  const listPrune = async (): Promise<string> => (await coordinator.cli(["volume", "prune"])).stdout;
  await waitUntil("the unchanged old copy can be pruned", 30_000, async () =>
    (await listPrune()).includes(`old data of moved_logs on ${left}`),
  );
  await lab.on(home, `mv ${logs}/x /tmp/x; echo new > ${logs}/y`);
  expect(await listPrune()).not.toContain("old data of moved_logs");
  await lab.on(home, `mv /tmp/x ${logs}/x`);
  expect(await listPrune()).toContain("old data of moved_logs");
  await lab.on(left, `echo late >> ${logs}/x`);
  // a third node has an unchanged old copy too if the volume started there
  const unchanged = [home, left].includes(first) ? [] : [`old data of moved_logs on ${first}`];
  expect((await listPrune()).match(/old data of moved_logs on n\d/g) ?? []).toEqual(unchanged);
  await coordinator.must(["volume", "prune", "moved_data", "moved_logs", "--yes"]);
  for (const node of cluster.nodes) {
    const has = (await lab.on(node, "docker volume ls -q")).includes("moved_data");
    expect([node, has]).toEqual([node, node === home]);
  }
  await stack.remove();
}, 1_200_000);

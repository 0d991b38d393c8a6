// Tests volume replicas on real hosts: they stay in sync with a service that writes continuously, and take over when
// its host is lost.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3 });
});
afterAll(() => cluster.down());

/**
 * Appends a counter to two files, always to `first` first. In a consistent snapshot, `second` never has more lines than
 * `first`.
 */
const WRITER = `n=0; while read -r line; do n=$line; done < /data/first
while :; do n=$((n+1)); echo $n >> /data/first; echo $n >> /data/second; sleep 0.02; done`;

const inspect = (volume: string): Promise<VolumeView> =>
  cluster.coordinator.json<VolumeView>(["volume", "inspect", volume]);

/** Returns the line count of each file, and expects that its numbers have no gaps. */
async function linesOn(node: string, volume: string, files = ["first", "second"]): Promise<readonly number[]> {
  const texts = files.map((file) => lab.on(node, `cat /var/lib/docker/volumes/${volume}/_data/${file}`));
  return (await Promise.all(texts)).map((text) => {
    const numbers = text.split("\n").map(Number);
    expect(numbers.findIndex((number, at) => number !== at + 1)).toBe(-1);
    return numbers.length;
  });
}

async function copiedSince(volume: string, since = ""): Promise<VolumeView> {
  await waitUntil(`${volume} has a newer copy`, 200_000, async () => ((await inspect(volume)).copy?.at ?? "") > since);
  return await inspect(volume);
}

test("a service goes on after the pause for its second copy, although commands start in its container all the time", async () => {
  const busy = new LabStack(cluster, "busy");
  const command = ["sh", "-c", WRITER.replaceAll("$", "$$$$")];
  const db = { image: busy.image("v1"), command, volumes: ["data:/data"], stop_grace_period: "1s" };
  await busy.mustDeploy({ db }, { data: {} });
  const [node = ""] = (await inspect("busy_data")).nodes;
  const container = (await lab.on(node, "docker ps -q --filter label=davit.service=busy_db")).trim();
  const startCommands = `seq 3000 | xargs -P 3 -n 1 docker exec ${container} true`;
  await lab.on(node, `systemd-run --unit=commands sh -c '${startCommands}'`);
  await busy.mustDeploy({ db }, { data: { "x-davit": { copies: 2 } } });
  await copiedSince("busy_data");
  await lab.shell(node, "systemctl stop commands");
  const [written = 0] = await linesOn(node, "busy_data", ["first"]);
  await waitUntil(
    "it counts on",
    60_000,
    async () => ((await linesOn(node, "busy_data", ["first"]))[0] ?? 0) > written,
  );
  expect(await lab.on(node, `docker exec ${container} echo running`)).toContain("running");
  await cluster.coordinator.must(["stack", "rm", "busy", "--volumes", "--yes"]);
}, 400_000);

test("after its host is lost, a service starts from a consistent volume replica, promoted by hand or automatically, and the lost host's data is marked as outdated", async () => {
  const { coordinator } = cluster;
  const command = ["sh", "-c", WRITER.replaceAll("$", "$$$$")];
  const kept = new LabStack(cluster, "kept");
  const db = { image: kept.image("v1"), command, volumes: ["data:/data"], stop_grace_period: "1s" };
  await coordinator.must(["node", "pause", "n2"]);
  await coordinator.must(["node", "pause", "n3"]);
  const copied = { "x-davit": { copies: 2, copy_every: "1m" } };
  // the service also needs a replica of its empty volume
  await kept.mustDeploy({ db: { ...db, volumes: ["data:/data", "empty:/empty"] } }, { data: copied, empty: copied });
  const auto = new LabStack(cluster, "auto");
  await auto.mustDeploy({ db }, { data: { "x-davit": { copies: 2, copy_every: "1m", auto_promote: "1h" } } });
  for (const node of ["n2", "n3"]) await coordinator.must(["node", "activate", node]);
  const first = await copiedSince("kept_data");
  const [home, other = ""] = [first.nodes.join(), first.copy?.node];
  expect(home).toBe("n1");
  const [one = 0, two = 0] = await linesOn(other, "kept_data");
  expect(one - two === 0 || one - two === 1).toBe(true);
  expect(await coordinator.must(["volume", "ls"])).toMatch(
    new RegExp(`kept_data .*n1, ${other} \\(second copy, \\d+ s old\\)`),
  );
  // killing the coordinator during a sync leaves the previous replica intact, and syncing continues after the restart
  await new Promise((resolve) => setTimeout(resolve, 58_000));
  await coordinator.kill();
  await coordinator.start();
  const second = await copiedSince("kept_data", first.copy?.at);
  const [more = 0] = await linesOn(other, "kept_data");
  expect(more).toBeGreaterThan(one);
  expect(second.copy?.message).toBeUndefined();
  await copiedSince("auto_data");
  expect((await coordinator.cli(["volume", "promote", "kept_data", "--yes"])).stderr).toContain(
    "n1 answers, and has newer data",
  );
  await lab.crash("n1");
  await waitUntil("the loss is noticed", 60_000, async () =>
    (await kept.tasks("db")).some(({ reason }) => reason.includes("its data is on n1, which is down")),
  );
  const promoted = await coordinator.cli(["volume", "promote", "kept_data", "--yes"]);
  expect(promoted.stderr).toMatch(/the copy of kept_data on n\d is \d+ \w+ old: what was written later is only on n1/);
  expect(promoted.stdout).toContain(`kept_empty is used on ${other} from now on`);
  await kept.untilRunning("db", 1, 60_000, [other]);
  // check only the first file: the second skips a number if the snapshot was taken between the two writes
  await waitUntil("it counts on", 60_000, async () => ((await linesOn(other, "kept_data", ["first"]))[0] ?? 0) > more);
  await coordinator.must(["node", "confirm-dead", "n1"]);
  await auto.untilRunning("db", 1, 60_000, ["n2", "n3"]);
  await lab.start("n1");
  await coordinator.must(["node", "activate", "n1"]);
  await waitUntil(
    "the old data is an old copy",
    60_000,
    async () => (await inspect("kept_data")).oldOn?.join() === "n1",
  );
  await waitUntil("nothing runs on n1", 60_000, async () => {
    const { exitCode, stdout } = await lab.shell("n1", "docker ps -q --filter label=davit.service=kept_db");
    return exitCode === 0 && stdout.trim() === "";
  });
  expect((await inspect("kept_data")).nodes).toEqual([other]);
}, 900_000);

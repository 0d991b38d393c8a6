// Tests stacks with `x-davit.idle` on real hosts with swap: what wakes them and what does not, and that their
// connections and data survive. The program of `notes` ends if its one connection to the database breaks.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { addSwap, dropDiskCache, ownMemoryBytes } from "./machine-memory.ts";
import { deployWordPress, notesSite, pushSiteImages, Site } from "./sites.ts";

const LIMITS = { timeout: 600_000 };
const WAIT_MS = 120_000;

const lab = testLab();
let cluster: Cluster;
let swap: AsyncDisposable;
let notes: Site;
let bakery: Site;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  swap = await addSwap(lab);
  await pushSiteImages(lab);
  await cluster.coordinator.must(["node", "pause", "n2"]);
  notes = notesSite(cluster, "notes");
  await notes.apply();
  await notes.get("/add/1");
  bakery = await deployWordPress(cluster, "bakery");
}, 900_000);
afterAll(async () => {
  await cluster.down();
  await swap[Symbol.asyncDispose]();
});

async function wakeCount({ name }: Site): Promise<number> {
  const journal = await lab.on("n1", "journalctl --sync; journalctl -u davit-agent -o cat");
  return journal.split(`stack thawed name=${name} `).length - 1;
}

/** The database reports a crash if it was killed. */
async function expectCleanStart(): Promise<void> {
  const starts = (await notes.must("davit logs db")).match(/database system was (shut down|interrupted)/g);
  expect(starts?.at(-1)).toBe("database system was shut down");
}

function untilAnswering(site: Site, path = "/", node = "n1"): Promise<number> {
  return waitUntil(
    `${site.name} answers`,
    WAIT_MS,
    () =>
      site.get(path, node).then(
        () => true,
        () => false,
      ),
    1_000,
  );
}

test("WordPress sleeps in swap, and a request at any node wakes it without a coordinator", LIMITS, async () => {
  await bakery.get("/wp-login.php");
  const awakeBytes = await ownMemoryBytes(bakery);
  await bakery.untilAsleep();
  await waitUntil("it is in swap", WAIT_MS, async () => (await ownMemoryBytes(bakery)) < awakeBytes / 10, 1_000);
  await cluster.coordinator.stop();
  await dropDiskCache();
  expect(await bakery.get("/wp-login.php", "n2")).toContain("Harbour");
  await bakery.untilAsleep();
  await cluster.coordinator.start();
  await cluster.coordinator.untilConnected();
});

test("commands that only look show that it is asleep, and do not wake it", LIMITS, async () => {
  await bakery.untilAsleep();
  const wakes = await wakeCount(bakery);
  const showsAsleep = async () => (await bakery.must("davit ps bakery")).match(/asleep/g)?.length === 3;
  await waitUntil("ps shows it", WAIT_MS, showsAsleep, 1_000);
  expect(await bakery.must("davit top")).toContain("asleep");
  await bakery.must("davit status && davit logs && davit volume ls && davit deploy --dry-run");
  expect([await bakery.isAsleep(), await wakeCount(bakery)]).toEqual([true, wakes]);
});

test.each([
  ["davit exec -T db psql -U app -Atc 'select count(*) from notes'", "1"],
  ["davit run -T db psql -h db -U app -Atc 'select count(*) from notes'", "1"],
  ["davit cp db:/var/lib/postgresql/data/PG_VERSION version && cat version", "15"],
])("`%s` wakes it", LIMITS, async (line, output) => {
  await notes.untilAsleep();
  const wakes = await wakeCount(notes);
  expect((await notes.must(line)).split("\n")).toContain(output);
  expect(await wakeCount(notes)).toBe(wakes + 1);
});

test("its connection survives an agent that is killed at any stage, and a restart of Docker", LIMITS, async () => {
  const before = await notes.get();
  const kill = () => lab.on("n1", "systemctl kill -s KILL davit-agent");
  const untilInSwap = () => waitUntil("it is in swap", WAIT_MS, async () => (await ownMemoryBytes(notes)) < 2 ** 21);
  const killAtFreeze = `journalctl -u davit-agent -fn0 -o cat | { grep -qm1 'stack frozen name=notes'; systemctl kill -s KILL davit-agent; }`;
  const stages = [
    kill,
    () => lab.on("n1", killAtFreeze),
    () => notes.untilAsleep().then(untilInSwap).then(kill),
    () => notes.untilAsleep().then(() => Promise.all([notes.get(), kill()])),
    () => notes.untilAsleep().then(() => lab.on("n1", "systemctl restart docker")),
  ];
  for (const stage of stages) {
    await stage();
    expect(await notes.get()).toBe(before);
  }
  await notes.untilAsleep();
  expect(await notes.get()).toBe(before);
  expect(await lab.on("n1", "docker ps -q --filter status=paused")).toBe("");
});

test("a backup and a second copy leave it asleep, and the backup restores", LIMITS, async () => {
  await cluster.coordinator.must(["node", "activate", "n2"]);
  await notes.get("/add/2");
  notes.file.volumes = { db: { "x-davit": { copies: 2, copy_every: "1m" } } };
  await notes.apply();
  await notes.untilAsleep();
  const wakes = await wakeCount(notes);
  await notes.must("davit backup --to n2:/srv/cluster --yes");
  const since = new Date().toISOString();
  const inspect = () => cluster.coordinator.json<VolumeView>(["volume", "inspect", "notes_db"]);
  await waitUntil("the copy is renewed", WAIT_MS, async () => ((await inspect()).copy?.at ?? "") > since, 2_000);
  expect([await notes.isAsleep(), await wakeCount(notes)]).toEqual([true, wakes]);
  expect(await notes.get("/add/3")).toContain("notes=1,2,3");
  await notes.untilAsleep();
  await notes.must("davit stack restore notes --yes");
  expect(await notes.get()).toMatch(/notes=1,2$/);
});

test(
  "a scheduled job, another stack and a published port wake it, and its image's check still works",
  LIMITS,
  async () => {
    const [cache, caller] = [new Site(cluster, "cache"), new Site(cluster, "caller")];
    const image = cache.appImage("checked");
    const onFirstNode = { deploy: { placement: { constraints: ["node.hostname == n1"] } } };
    cache.file["networks"] = { default: { name: "shared" } };
    const busyCheck = { test: "timeout 0.5 sh -c 'while :; do :; done'; true", interval: "1s" };
    cache.file.services = {
      checker: { image, healthcheck: busyCheck },
      store: {
        image,
        ports: ["6379:6379"],
        healthcheck: { interval: "1s", timeout: "1s", retries: 2 },
        ...onFirstNode,
      },
      count: { image, command: ["redis-cli", "-h", "store", "incr", "runs"], "x-davit": { schedule: "* * * * *" } },
    };
    await cache.apply("--yes");
    const redis = (...words: string[]) => runOrThrow(["redis-cli", "-h", lab.ip("n2"), ...words]);
    await cache.untilAsleep();
    const runs = Number(await redis("get", "runs"));
    await cache.untilAsleep();
    await waitUntil("the job wakes it", WAIT_MS, async () => !(await cache.isAsleep()), 500);
    await cache.untilAsleep();
    expect(Number(await redis("get", "runs"))).toBeGreaterThan(runs);

    delete caller.file["x-davit"];
    caller.file["networks"] = { default: { name: "shared", external: true } };
    caller.file.services = { shell: { image: caller.appImage("checked"), healthcheck: { disable: true } } };
    await caller.apply();
    await cache.untilAsleep();
    expect(await caller.must("davit exec -T shell redis-cli -h cache_store ping")).toBe("PONG");
    expect(await cache.tasks("store", true)).toMatchObject([{ attempt: 1, healthy: true }]);

    await redis("config", "set", "requirepass", "unknown");
    await waitUntil("it is restarted", WAIT_MS, async () => (await cache.tasks("store"))[0]?.attempt === 2);
    await caller.remove();
    await cache.must("davit stack rm cache --volumes --yes");
  },
);

test("a datagram to a port that a sidecar has opened late wakes the stack, and is answered", LIMITS, async () => {
  const site = new Site(cluster, "echo");
  const echo =
    "const s = require('dgram').createSocket('udp4'); s.on('message', (m, from) => s.send(m, from.port, from.address));" +
    "process.on('SIGUSR2', () => s.bind(7007)); setInterval(() => {}, 1e9)";
  const image = site.appImage("node");
  site.file["x-davit"] = { idle: "30s" };
  site.file.services = {
    main: { image, init: true, command: ["sleep", "infinity"], ports: ["7007:7007/udp"] },
    side: { image, init: true, command: ["node", "-e", echo], network_mode: "service:main" },
  };
  await site.apply();
  const { node = "" } = (await site.tasks("main"))[0] ?? {};
  const countWatches = async () => Number(await lab.on(node, "wc -l </proc/net/packet"));
  const before = await countWatches();
  await waitUntil("its watch has begun", WAIT_MS, async () => (await countWatches()) > before);
  await lab.on(node, "pkill -USR2 -f '^node -e const s = '");
  await site.untilAsleep(node);
  const ask = `exec 3<>/dev/udp/${lab.ip(node)}/7007; echo hello >&3; head -n1 <&3`;
  expect(await runOrThrow(["bash", "-c", ask])).toContain("hello");
  await site.remove();
});

test("after a power cut, a request at another node waits for its stack, and makes it start first", LIMITS, async () => {
  const slow = ["a", "b", "c", "d", "e", "f", "g"].map((letter) => new Site(cluster, `slow-${letter}`));
  const command = ["sh", "-c", "sleep 15; exec httpd -f -p 80 -h /etc"];
  await cluster.coordinator.must(["node", "pause", "n2"]);
  for (const site of slow)
    site.file.services = { web: { image: site.appImage("nginx"), command, init: true, ...site.route(80) } };
  await Promise.all(slow.map((site) => site.apply()));
  await lab.crash("n1");
  await lab.start("n1");
  await lab.wait("n1");
  const isWaiting = async (site: Site) => (await site.tasks("web")).some(({ reason }) => reason.includes("its turn"));
  const findWaiting = async () =>
    (await Promise.all(slow.map(isWaiting))).flatMap((waits, index) => (waits ? (slow[index] ?? []) : []));
  await waitUntil("stacks wait for their turns", WAIT_MS, async () => (await findWaiting()).length >= 4);
  const taskIdOf = async (site: Site) => (await site.tasks("web"))[0]?.id ?? "";
  const waiting = await Promise.all((await findWaiting()).map(async (site) => ({ site, id: await taskIdOf(site) })));
  const last = waiting.toSorted((a, b) => (a.id < b.id ? -1 : 1)).at(-1)?.site ?? expect.fail("no stack waits");
  // The other node holds requests once it has heard that the host is back.
  const answered = untilAnswering(last, "/passwd", "n2");
  await waitUntil("the requested stack starts", WAIT_MS, async () => !(await isWaiting(last)));
  expect((await findWaiting()).length, "without the request, it would be the last").toBeGreaterThan(0);
  expect(await last.get("/passwd", "n2")).toContain("root");
  await answered;
  for (const site of slow) await site.remove();
  await cluster.coordinator.must(["node", "activate", "n2"]);
});

test("a stop, a reboot and a drain let the sleeping database close cleanly", LIMITS, async () => {
  await notes.untilAsleep();
  await notes.must("davit stop && davit start");
  await expectCleanStart();

  await notes.untilAsleep();
  await lab.reboot("n1");
  await untilAnswering(notes);
  await untilAnswering(bakery, "/wp-login.php");
  await expectCleanStart();

  await notes.untilAsleep();
  await notes.must("davit node drain n1 --move-volumes --yes");
  await untilAnswering(notes, "/", "n2");
  await expectCleanStart();
  await Promise.all([notes.untilAsleep("n2"), bakery.untilAsleep("n2")]);
  expect(await notes.get()).toMatch(/notes=1,2$/);
  expect(await bakery.get("/wp-login.php")).toContain("Harbour");
});

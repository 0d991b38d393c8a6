// Tests what visitors and scripts meet when the update of a plain Compose file goes wrong, or is disturbed.

import { once } from "node:events";
import { connect } from "node:tls";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { pushTalker } from "../harness/images/talker-image.ts";
import { testLab } from "../harness/lab.ts";
import { runCommand } from "../harness/run-command.ts";
import { pushNotes, Site } from "../harness/updates/site.ts";

const NEVER_LISTENS = { environment: { START_MS: "3600000" } };
const ON_N1 = { deploy: { placement: { constraints: ["node.hostname == n1"] } } };

let cluster: Cluster;
beforeAll(async () => {
  cluster = await startCluster({ lab: testLab(), nodes: 3, newer: 1 });
  await pushNotes(cluster.lab, ["v0", "v1", "crashes", "migrates"]);
});
afterAll(() => cluster.down());

async function deployed(name: string, hasVolume: boolean, more = {}): Promise<Site> {
  const site = new Site(cluster, name, hasVolume);
  await site.use("v0", more).must("davit deploy");
  return site;
}

async function failureOf(site: Site, line = "davit deploy"): Promise<string> {
  const { exitCode, stdout, stderr } = await site.run(line);
  expect(exitCode, stdout + stderr).toBe(6);
  return stdout + stderr;
}

async function expectNoLoss(site: Site, work: () => Promise<unknown>, nodes?: readonly string[]): Promise<void> {
  expect((await site.visitDuring(work, nodes)).failures).toEqual([]);
}

/** Nodes need a moment to learn of a change, so the first requests may still get through, or be held until then. */
async function expectRefusedAtOnce(site: Site): Promise<void> {
  await waitUntil("a request is refused", 50_000, async () => (await site.ask()).status === 503);
  const heldBefore = await site.heldCount(["n1"]);
  expect([(await site.ask()).status, await site.heldCount(["n1"])]).toEqual([503, heldBefore]);
}

function untilStarting(site: Site): Promise<number> {
  return waitUntil("the new task runs", 60_000, async () =>
    (await site.tasks("web")).some(({ specVersion, state }) => specVersion === 2 && state === "running"),
  );
}

const withDeadline = (name: string) => ({
  "x-davit": { ingress: [{ host: `${name}.test`, port: 8080 }], update: { progress_deadline: "15s" } },
});

describe("a version that fails", () => {
  test("without data, the old task serves throughout, and scripts can roll back or try again", async () => {
    const site = await deployed("plain", false);
    const containers = await site.containers("web");
    await expectNoLoss(site, async () => {
      expect(await failureOf(site.use("crashes"))).toContain("cannot find the module 'left-pad'");
      expect(await failureOf(site, "davit rollout resume plain_web")).toContain("version 2 failed");
      for (const command of ["rollback", "rollback web", "rollout abort plain_web"]) {
        await failureOf(site);
        await site.must(`davit ${command}`);
      }
      expect(await failureOf(site.use("v1", { ...NEVER_LISTENS, ...withDeadline("plain") }))).toContain("port 8080");
    });
    expect(await site.containers("web")).toEqual(containers);
  });

  test("with the same image, the old version returns even after a write, and gets the held requests", async () => {
    const site = await deployed("same", true);
    await expectNoLoss(site, () => failureOf(site.use("v0", { environment: { VERSION: "migrates" } })));
  });

  test("a new image that has changed the data is not rolled back, nor is the next one, and holding ends", async () => {
    const site = await deployed("changed", true);
    await site.use("v0").must("davit deploy --wait-monitor");
    for (const tag of ["migrates", "crashes"])
      expect(await failureOf(site.use(tag))).toMatch(
        /did not go back to version 1, because \/data\/notes.db\S* has changed/,
      );
    await expectRefusedAtOnce(site);
    expect((await site.ask()).body).toContain("<h1>This site is not available right now</h1>");
    await site.must("davit rollback");
    expect((await site.ask()).body).toBe('"v0"');
  });

  test("a task with data that is not ready yet is not interrupted", async () => {
    const site = await deployed("slow", true);
    site.use("v1", { environment: { START_MS: "25000" }, ...withDeadline("slow") });
    expect(await failureOf(site)).toContain("may be converting its data");
    await waitUntil("it serves", 60_000, async () => (await site.ask()).body === '"v1"');
  });
});

test("a request under way ends, and a restart and a rollback lose none, also with start-first in the file", async () => {
  const order = { deploy: { update_config: { order: "start-first" } } };
  const site = await deployed("uploads", true, order);
  await expectNoLoss(site, async () => {
    const slow = site.ask("/slow");
    await site.must("davit restart");
    expect((await slow).status).toBe(200);
    expect(await site.use("v1", order).must("davit deploy")).toContain("stops first despite start-first");
    await site.must("davit rollback");
  });
});

test.each([false, true])(
  "a renamed service loses no request, and starts once (with a volume: %s)",
  async (hasVolume) => {
    const site = await deployed(`renamed-${hasVolume}`, hasVolume);
    const slow = site.ask("/slow");
    await expectNoLoss(site, () => site.use("v0", {}, "app").must("davit deploy"));
    expect([(await slow).status, await site.tasks("app")]).toMatchObject([200, [{ attempt: 1 }]]);
  },
);

test("an update that changes the program's port loses no request, nor does a mistyped port", async () => {
  const site = await deployed("port", false);
  site.use("v0", { "x-davit": { ingress: [{ host: "port.test", port: 8008 }] } });
  await expectNoLoss(site, () => failureOf(site));
  site.use("v1", {
    environment: { PORT: "3000", START_MS: "16000" },
    "x-davit": { ingress: [{ host: "port.test", port: 3000 }] },
  });
  await expectNoLoss(site, () => site.must("davit deploy"));
});

test("the plan names the order of each kind of service", async () => {
  const site = new Site(cluster, "kinds", false);
  const kinds = {
    exposed: [{}, "starts first"],
    checked: [{ healthcheck: { test: "true" } }, "starts first"],
    published: [{ ports: ["8090:8080"] }, "starts first"],
    worker: [
      { command: "sleep 3600", stop_grace_period: "0s" },
      "stops first: it listens on no routed, published or exposed port",
    ],
    folder: [{ volumes: ["/srv/kinds:/data"] }, "stops first, and requests wait: it writes to /srv/kinds"],
    socket: [
      { volumes: ["/var/run/docker.sock:/var/run/docker.sock"] },
      "stops first, and requests wait: it uses Docker",
    ],
    single: [
      { deploy: { placement: { ...ON_N1.deploy.placement, max_replicas_per_node: 1 } } },
      "stops first, and requests wait: no node has room",
    ],
  } as const;
  const services = Object.entries(kinds).map(([name, [keys]]) => [name, { image: site.image("$TAG"), ...keys }]);
  site.write("compose.yaml", { services: Object.fromEntries(services) });
  await site.must("TAG=v1 davit deploy");
  const plan = await site.must("TAG=v2 davit deploy");
  for (const [name, [, order]] of Object.entries(kinds))
    expect(plan).toMatch(new RegExp(`kinds_${name}: .*\n.*${order}`));
});

test("an open WebSocket is closed after the short drain", async () => {
  const image = await pushTalker(cluster.lab, ["v1", "v2"]);
  const site = await deployed("chat", true, { image: `${image}:v1` });
  const socket = connect({ host: cluster.lab.ip("n1"), port: 443, servername: "chat.test", rejectUnauthorized: false });
  const headers = ["Host: chat.test", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13"];
  socket.write(`GET /ws HTTP/1.1\r\n${headers.join("\r\n")}\r\nSec-WebSocket-Key: ${"A".repeat(22)}==\r\n\r\n`);
  expect(String(await once(socket, "data"))).toContain(" 101 ");
  const closed = new Promise((resolve) => socket.on("error", resolve).on("close", resolve).resume());
  await expectNoLoss(site, () =>
    Promise.all([
      site.use("", { image: `${image}:v2` }).must("davit deploy"),
      site.untilReason("web", /up to 5 s to end/),
    ]),
  );
  await closed;
});

test("the write of a client that has given up is dropped, also while the route gets a new option", async () => {
  const site = await deployed("left", true);
  const ingress = [{ host: "left.test", port: 8080, max_body: "1m" }];
  await site.use("v1", { environment: { START_MS: "15000" } }).must("davit deploy -d");
  await untilStarting(site);
  const kept = site.ask("/notes/1", { method: "POST" });
  for (const node of cluster.nodes)
    await runCommand([
      "curl",
      "-skm1",
      "--http1.1",
      "-dx",
      "--resolve",
      `left.test:443:${cluster.lab.ip(node)}`,
      "https://left.test/notes/2",
    ]);
  await site.use("v1", { environment: { START_MS: "15000" }, "x-davit": { ingress } }).must("davit deploy");
  expect([(await kept).status, (await site.ask("/notes")).body]).toEqual([200, "[1]"]);
});

test("a wait ends with 503 even without the coordinator, and maintenance or a stop ends it at once", async () => {
  const site = await deployed("limit", true);
  await site.use("v1", NEVER_LISTENS).must("davit deploy -d");
  await untilStarting(site);
  await cluster.coordinator.kill();
  const answers = await Promise.all(cluster.nodes.map((node) => site.ask("/", { node })));
  await cluster.coordinator.start();
  await cluster.coordinator.untilConnected();
  for (const { status, retryAfter, tookMs } of answers)
    expect([status, retryAfter, tookMs > 59_000]).toEqual([503, "10", true]);
  await site.must("davit service maintenance on limit_web");
  await expectRefusedAtOnce(site);
  await site.must("davit service maintenance off limit_web && davit stop");
  await expectRefusedAtOnce(site);
});

test("a host whose measured memory is full stops the old task first", async () => {
  const site = await deployed("full", false, ON_N1);
  // Lab hosts share this machine's memory, so only the host's view of it can be filled.
  await cluster.lab.on(
    "n1",
    "sed 's/^MemAvailable.*/MemAvailable: 9000 kB/' /proc/meminfo > /run/meminfo && mount --bind /run/meminfo /proc/meminfo",
  );
  onTestFinished(async () => {
    await cluster.lab.on("n1", "umount -l /proc/meminfo");
  });
  await waitUntil("the node has reported it", 60_000, async () =>
    (await site.use("v1", ON_N1).must("davit deploy --dry-run")).includes("too little memory"),
  );
  const heldBefore = await site.heldCount();
  await expectNoLoss(site, () => site.must("davit deploy"));
  expect(await site.heldCount()).toBeGreaterThan(heldBefore);
  // This is less than davit assumes for a task that it has not measured.
  await cluster.lab.on("n1", "sed 's/ 9000 kB/ 250000 kB/' /run/meminfo > /run/next && cat /run/next > /run/meminfo");
  await waitUntil("the task has been measured", 150_000, async () =>
    (await site.use("v0", ON_N1).must("davit deploy --dry-run")).includes("starts first"),
  );
});

test("requests are not held after a crash or on a dead host, which does not block another update", async () => {
  const onN3 = { deploy: { placement: { constraints: ["node.hostname == n3"] } }, environment: { START_MS: "8000" } };
  const [site, other] = await Promise.all([deployed("dead", true, onN3), deployed("alive", true, ON_N1)]);
  await site.use("v1", onN3).must("davit deploy --wait-monitor");
  await cluster.lab.on("n3", `docker kill ${(await site.containers("web")).get("n3")?.[0]}`);
  await expectRefusedAtOnce(site);
  await cluster.lab.crash("n3");
  await expectNoLoss(other, () => other.use("v1", ON_N1).must("davit deploy"), ["n1", "n2"]);
  await expectRefusedAtOnce(site);
});

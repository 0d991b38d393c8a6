// Tests edge nodes on real hosts: two gateways, and two sites behind NAT routers at 1 Mbit/s, 300 ms and 2 % loss.
// The tests build on each other.

import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { PIECE_BYTES } from "#ssh/install/binary-pieces.ts";
import { type Cluster, waitUntil } from "../harness/cluster.ts";
import { GATEWAYS, invite, nodeView, slowDown, startSites, untilCalled, untilReached } from "../harness/edge-sites.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
const WAIT_MS = 150_000;
let cluster: Cluster;
let stack: LabStack;

beforeAll(async () => {
  cluster = await startSites(lab, { e1: "shop", e2: "barn" });
  stack = new LabStack(cluster, "s");
  // A pull from the registry is not davit's transfer, and would take long on the slow link.
  for (const device of ["e1", "e2"]) await lab.on(device, `docker pull -q ${stack.image("v1")}`);
  for (const site of ["shop", "barn"]) await slowDown(lab, site);
});
afterAll(() => cluster.down());

const inSite = (site: string, image = stack.image("v1")) => ({
  image,
  deploy: { placement: { constraints: [`node.site == ${site}`] } },
});
const untilRelayed = (timeoutMs = WAIT_MS) => untilCalled(lab, "e1", "s_till", "scale:8080", timeoutMs);
const untilBothReached = () => Promise.all(["e1", "e2"].map((name) => untilReached(cluster, name, WAIT_MS)));
const containerIds = async () => [await stack.containers("till", ["e1"]), await stack.containers("scale", ["e2"])];

async function restartCoordinator(): Promise<void> {
  await cluster.coordinator.kill();
  await cluster.coordinator.start();
}

test("a gateway whose SSH server does not forward TCP makes an invitation fail", async () => {
  const file = "/etc/ssh/sshd_config.d/00-no-forwarding.conf";
  await lab.on("n2", `echo 'AllowTcpForwarding no' > ${file} && systemctl restart ssh`);
  const { stderr } = await cluster.coordinator.cli(["node", "invite", "e1"]);
  await lab.on("n2", `rm ${file} && systemctl restart ssh`);
  expect(stderr).toContain("the SSH server of the gateway n2 does not forward TCP");
});

test("devices join after a restart of the coordinator, although UDP was blocked or each step was cut", async () => {
  const [first, second] = [await invite(cluster, "e1", "shop"), await invite(cluster, "e2", "barn")];
  await restartCoordinator();
  await cluster.coordinator.untilConnected();
  for (const name of GATEWAYS) await lab.on(name, "until test -S /run/davit/join.sock; do sleep 0.1; done");
  const joinWithoutUdp = async (): Promise<void> => {
    await lab.on("e1", "ip rule add pref 1 ipproto udp dport 51820 blackhole");
    expect((await lab.shell("e1", first)).stderr).toContain("no gateway answers over UDP");
    await lab.on("e1", "ip rule del pref 1");
    expect(await lab.on("e1", first)).toContain("e1 is ready in site shop");
  };
  const joinWithCuts = async (): Promise<void> => {
    for (const step of ["preflight", "access", "agent", "files", "register", "start"])
      await lab.shell("e2", `setsid -w sh -c '${second} 2>&1 | { grep -q "^join  ${step}:"; kill -KILL 0; }'`);
    expect(await lab.on("e2", second)).toContain("e2 is ready in site barn");
    expect((await lab.shell("e2", first)).stderr).toContain("this device is already node e2");
  };
  await Promise.all([joinWithoutUdp(), joinWithCuts()]);
});

test("tasks in two sites call each other through a gateway, and their logs and exec work", async () => {
  await stack.mustDeploy({ till: inSite("shop"), scale: inSite("barn") });
  await untilRelayed();
  const [logs, output] = await Promise.all([
    cluster.coordinator.must(["service", "logs", "s_till"]),
    cluster.coordinator.must(["service", "exec", "s_scale", "--", "echo", "hello"]),
  ]);
  expect([logs, output]).toEqual([expect.stringContaining("web v1 ready"), expect.stringContaining("hello")]);
});

test("a new address of a site interrupts neither its session nor calls into it for more than 30 s", async () => {
  const sessionEnds = (): number => cluster.coordinator.log.split("node disconnected node=e2").length;
  const before = sessionEnds();
  await lab.readdress("barn");
  expect(await untilRelayed()).toBeLessThan(30_000);
  await untilReached(cluster, "e2", WAIT_MS);
  expect(sessionEnds()).toBe(before);
});

test.each(GATEWAYS)("the sites stay reachable and keep their containers while the gateway %s is off", async (name) => {
  const before = await containerIds();
  await lab.crash(name);
  await Promise.all([untilRelayed(), untilBothReached()]);
  expect(await containerIds()).toEqual(before);
  await lab.start(name);
  await untilReached(cluster, name, WAIT_MS);
});

test("a device that reboots while it is cut off serves again, and its image and an upgrade continue", async () => {
  const { coordinator } = cluster;
  const base = stack.image("v1");
  await lab.on(
    "n1",
    `docker run --name big --entrypoint dd ${base} if=/dev/urandom of=/big bs=1000 count=200 && docker export big |
    docker import -c 'CMD ["httpd", "-f", "-p", "8080"]' - big:1 && docker save big:1 > /root/big.tar`,
  );
  await coordinator.must(["image", "push", join(lab.rootOf("n1"), "root", "big.tar")]);
  // Four pieces of the installed binary differ. The running agent keeps the original file.
  const hash = await lab.on("e2", `sha256sum ${AGENT_BINARY}`);
  await lab.on(
    "e2",
    `cp ${AGENT_BINARY} /root/old && dd if=/dev/zero of=/root/old bs=${PIECE_BYTES} seek=40 count=4 conv=notrunc && mv /root/old ${AGENT_BINARY}`,
  );
  await stack.deploy({ till: inSite("shop"), scale: inSite("barn"), big: inSite("shop", "big:1") }, ["--detach"]);
  const upgradeText = async () => (await nodeView(cluster, "e2")).edge?.upgrade?.message ?? "done";
  const stagedBytes = async () => Number(await lab.on("e1", "cat /var/lib/davit/staged-images/*.part | wc -c"));
  const cutWhen = async (site: string, check: () => Promise<boolean>): Promise<void> => {
    await waitUntil(`a transfer to ${site} is under way`, WAIT_MS, check);
    await lab.cut(site, "all");
  };
  const [upgradeOutput] = await Promise.all([
    coordinator.must(["upgrade", "--yes"]),
    cutWhen("shop", async () => (await stagedBytes()) > PIECE_BYTES),
    cutWhen("barn", async () => (await upgradeText()).includes("2 of 4 changed pieces")),
  ]);
  expect(upgradeOutput).toContain("all other nodes run this version");
  await restartCoordinator();
  await lab.reboot("e1");
  await untilCalled(lab, "e1", "s_till", "till:8080", WAIT_MS);
  const bytesBefore = await stagedBytes();
  await lab.heal();
  await waitUntil("the upgrade continues", WAIT_MS, async () =>
    /of [12] changed pieces|done/.test(await upgradeText()),
  );
  await waitUntil("the upgrade is done", WAIT_MS, async () => (await upgradeText()) === "done");
  expect(await lab.on("e2", `sha256sum ${AGENT_BINARY}`)).toBe(hash);
  await stack.untilRunning("big", 1, WAIT_MS, ["e1"]);
  const [image] = await coordinator.get<readonly { sizeBytes: number }[]>("/v1/images");
  await waitUntil("the coordinator has logged the image", WAIT_MS, () => coordinator.log.includes("image sent"));
  const sentBytes = Number(/image sent .*node=e1 .*sentBytes=(\d+)/.exec(coordinator.log)?.[1]);
  expect(sentBytes).toBeLessThanOrEqual((image?.sizeBytes ?? 0) - bytesBefore);
});

test("an image is sent no faster than the node's bandwidth", async () => {
  await lab.unshape("barn");
  await cluster.coordinator.must(["node", "update", "e2", "--bandwidth", "1mbit"]);
  const [bytesBefore, startedMs] = [await lab.uplinkBytes("barn"), performance.now()];
  await stack.mustDeploy({ till: inSite("shop"), scale: inSite("barn"), large: inSite("barn", "big:1") });
  const bytes = (await lab.uplinkBytes("barn")) - bytesBefore;
  expect(bytes).toBeGreaterThan(1_000_000);
  // The router also counts headers and acknowledgements.
  expect((bytes * 8_000) / (performance.now() - startedMs)).toBeLessThan(1_300_000);
});

test("a device that is invited again keeps its ID and its containers", async () => {
  const before = [(await nodeView(cluster, "e2")).id, await containerIds()];
  expect(await lab.on("e2", await invite(cluster, "e2", "barn"))).toContain("e2 is ready in site barn");
  expect([(await nodeView(cluster, "e2")).id, await containerIds()]).toEqual(before);
});

test("removing an edge node cleans its host, and with --force only drops its key", async () => {
  await cluster.coordinator.must(["node", "rm", "e1", "--force", "--yes"]);
  await cluster.coordinator.must(["node", "rm", "e2", "--yes"]);
  const peerCount = async () => (await lab.on("n1", "wg show davit-wg peers")).trim().split("\n").length;
  await waitUntil("the gateway has only the other gateway as peer", WAIT_MS, async () => (await peerCount()) === 1);
  const leftovers = "ls -d /etc/davit /usr/local/lib/davit /sys/class/net/davit-wg; docker ps -aq; id davit";
  await waitUntil("e2 is clean", WAIT_MS, async () => (await lab.shell("e2", leftovers)).stdout === "");
  expect(await lab.on("e1", "docker ps -q")).not.toBe("");
});

test("a device that was shut out joins as a new node, without its old containers", async () => {
  await stack.remove();
  await lab.unshape("shop");
  expect(await lab.on("e1", await invite(cluster, "e1", "shop"))).toContain("e1 is ready in site shop");
  expect(await lab.on("e1", "docker ps -aq")).toBe("");
});

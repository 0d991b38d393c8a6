// Tests edge nodes with both IP versions. The gateway n1 has both, and devices know its IPv4 address. The gateway n2 has
// only IPv6, and so has the device e6. The device e4 has only IPv4. The tests build on each other.

import { afterAll, beforeAll, expect, test } from "vitest";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { invite, nodeView, untilCalled, untilReached } from "../harness/edge-sites.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { LabStack } from "../harness/stack.ts";

const HOSTS = ["n1", "n2", "e4", "e6"];
const WAIT_MS = 120_000;
const lab = testLab();
let cluster: Cluster;
let stack: LabStack;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  stack = new LabStack(cluster, "s");
  await lab.add("n2", "ready");
  await lab.copy(BINARY, "n2", AGENT_BINARY);
  for (const [site, device] of Object.entries({ four: "e4", six: "e6" })) {
    await lab.addSite(site, "ready", device);
    await lab.copy(BINARY, device, "/usr/local/bin/davit");
  }
  await lab.run("ipv6", "n1", "n2", "e6");
  for (const host of ["n2", "e6"]) {
    await lab.on(
      host,
      `docker pull -q ${stack.image("v1")} && systemctl stop systemd-networkd.socket systemd-networkd`,
    );
    await lab.on(host, "ip -4 addr flush dev host0 && sysctl -qw net.ipv4.conf.all.rp_filter=2");
  }
  const { coordinator } = cluster;
  const access = ["--identity", lab.identityPath, "--accept-host-key"];
  await coordinator.must(["node", "add", `root@${lab.ipv6("n2")}`, ...access], { timeoutMs: 240_000 });
  await coordinator.must(["node", "update", "n2", "--gateway", lab.ipv6("n2")]);
});
afterAll(() => cluster.down());

const setGateway = (name: string, address: string) =>
  cluster.coordinator.cli(["node", "update", name, "--gateway", address]);
const untilGatewaysAre = (device: string, names: string) =>
  waitUntil(
    `${device} reaches ${names}`,
    WAIT_MS,
    async () => (await nodeView(cluster, device)).edge?.gateways.join() === names,
  );

test("a node with only IPv6 passes `node check` right after its join", async () => {
  expect(await cluster.coordinator.must(["node", "check", "n2", "n1"])).not.toContain("bad");
});

test("a device with only IPv6 joins through a gateway with only IPv6, with a token from before an upgrade", async () => {
  const command = await invite(cluster, "e6", "six");
  expect(await cluster.coordinator.must(["upgrade", "--yes"])).not.toContain("created the user");
  expect(await lab.on("e6", command)).toContain("e6 is ready in site six");
  expect(await lab.on("e6", "davit status")).toMatch(/e6 in site six, and is connected[^]*n2 at \[fd79.* answers/);
  expect((await lab.shell("e6", "davit ps")).stderr).toContain("this machine is the node e6");
});

test("a device with only IPv4 is told that it has no route to that gateway, and a revoked token is refused", async () => {
  expect((await lab.shell("e4", await invite(cluster, "e4", "four"))).stderr).toContain("has no IPv6 route");
  await setGateway("n1", lab.ip("n1"));
  const revoked = await invite(cluster, "e4", "four");
  await cluster.coordinator.must(["node", "invite", "e4", "--revoke"]);
  expect((await lab.shell("e4", revoked)).stderr).toContain("the gateways do not accept this token");
});

test("`node add --edge` adds a device from a laptop in its site, as a user with a sudo password, and can be repeated", async () => {
  await lab.on(
    "e4",
    "useradd -m -G sudo pi && echo pi:secret | chpasswd && cp -r /root/.ssh /home/pi && chown -R pi /home/pi",
  );
  const access = ["--identity", lab.identityPath, "--accept-host-key", "--sudo-password-stdin"];
  const add = (...flags: readonly string[]) =>
    runOrThrow([...lab.inside("four"), BINARY, "node", "add", "--edge", `pi@${lab.ip("e4")}`, ...access, ...flags], {
      env: cluster.coordinator.environment,
      stdin: "secret\n",
      timeoutMs: 240_000,
    });
  expect(await add("--site", "four", "--label", "till=1")).toContain("e4 (192.168.79.11) is ready");
  const { id } = await nodeView(cluster, "e4");
  await add();
  expect(await nodeView(cluster, "e4")).toMatchObject({ id, labels: { till: "1" }, edge: { site: "four" } });
});

test("a device that joins again with another binary gets the coordinator's agent back", async () => {
  const agentHash = () => lab.on("e6", `sha256sum ${AGENT_BINARY}`);
  const before = await agentHash();
  await lab.on("e6", "echo >> /usr/local/bin/davit");
  expect(await lab.on("e6", `${await invite(cluster, "e6", "six")} 2>&1`)).toContain("copied /usr/local/bin/davit");
  await waitUntil("e6 is upgraded", WAIT_MS, async () => (await nodeView(cluster, "e6")).edge?.upgrade === undefined);
  expect(await agentHash()).toBe(before);
});

test("tasks on all nodes reach each other, although each device reaches only one gateway", async () => {
  const serviceOn = (host: string) => ({
    image: stack.image("v1"),
    deploy: { placement: { constraints: [`node.hostname == ${host}`] } },
  });
  await stack.mustDeploy(Object.fromEntries(HOSTS.map((host) => [`on${host}`, serviceOn(host)])));
  for (const from of HOSTS)
    for (const to of HOSTS) await untilCalled(lab, from, `s_on${from}`, `on${to}:8080`, WAIT_MS);
  expect(await lab.on("e4", "davit status")).toMatch(/n2 at .* does not answer/);
  expect((await setGateway("n2", "none")).stderr).toContain("e6 reached no other gateway");
});

test("both devices reach a gateway by a name that has both addresses", async () => {
  for (const device of ["e4", "e6"])
    await lab.on(device, `printf '%s both.test\\n' ${lab.ip("n1")} ${lab.ipv6("n1")} >> /etc/hosts`);
  await cluster.coordinator.must(["node", "update", "n1", "--gateway", "both.test", "--force"]);
  await Promise.all([untilGatewaysAre("e4", "n1"), untilGatewaysAre("e6", "n1,n2")]);
  await untilCalled(lab, "e6", "s_one6", "one4:8080", WAIT_MS);
  expect(await lab.on("e6", "wg show davit-wg endpoints")).toContain(`[${lab.ipv6("n1")}]`);
});

test("a device says that it is cut off", async () => {
  await lab.cut("six", "all");
  const status = await lab.shell("e6", "davit status");
  await lab.heal();
  expect(status).toMatchObject({ exitCode: 5, stdout: expect.stringContaining("outgoing UDP") });
});

test("a device that loses the way to one gateway reaches that gateway's tasks through the other", async () => {
  const table = `table ip6 block { chain out { type filter hook postrouting priority 0; ip6 daddr ${lab.ipv6("n1")} drop; }; }`;
  await lab.run("inside", "six", "nft", table);
  await untilCalled(lab, "e6", "s_one6", "onn1:8080", 270_000);
  await untilCalled(lab, "e6", "s_one6", "one4:8080", WAIT_MS);
  expect((await setGateway("n2", "none")).stderr).toContain("e6 reached no other gateway");
}, 400_000);

test("a device returns through a gateway that it had missed, when the only one that it reached fails", async () => {
  await lab.crash("n2");
  await lab.run("inside", "six", "nft", "delete table ip6 block");
  await untilReached(cluster, "e6", WAIT_MS);
  await untilCalled(lab, "e6", "s_one6", "one4:8080", WAIT_MS);
  expect(await lab.on("e6", "davit status")).toMatch(/n1 at both.test:51820 answers/);
});

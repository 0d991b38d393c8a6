// Runs examples/floating-address through the failures that docs/one-address.md lists, on three hosts.

import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { visit } from "../chaos/requests.ts";
import { waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { breakProxy } from "../harness/network/break-proxy.ts";
import { MEMBERS, type PairCluster } from "../harness/pair-cluster.ts";
import { deployFloatingAddress, findHolders, FLOATING_EXAMPLE, floatingAddress } from "./floating-address.ts";
import { healthStatus, printLogs, recover, SETTLE_MS, startSite, visitDuring, type Visits } from "./site.ts";

const POWER_CUTS = Number(process.env["ADDRESS_POWER_CUTS"] ?? 20);
const SERVICE = "floating-address_keepalived";
const lab = testLab();
const ADDRESS = floatingAddress(lab);
let cluster: PairCluster;
/** The host that has the address at the start of a test. */
let holder: string;

function during(what: string, fault: () => Promise<unknown>): Promise<Visits> {
  return visitDuring(what, () => ADDRESS, fault);
}

async function untilHolders(count: number, timeoutMs: number, except?: string): Promise<string> {
  let holders: readonly string[] = [];
  await waitUntil(`${count} of the hosts have the address`, timeoutMs, async () => {
    holders = await findHolders(cluster);
    return holders.length === count && holders.every((host) => host !== except);
  });
  return holders[0] ?? "";
}

async function containerOn(host: string): Promise<string> {
  return (await lab.containers(host, `davit.service=${SERVICE}`))[0]?.Id ?? "none";
}

/** Waits until the last line with the pattern in keepalived's log on each of the hosts has the text. */
async function untilLogged(hosts: readonly string[], pattern: RegExp, text: string): Promise<void> {
  for (const host of hosts)
    await waitUntil(`keepalived on ${host} logs '${text}'`, 60_000, async () => {
      const url = `http://engine/containers/${await containerOn(host)}/logs?stderr=1`;
      const lines = (await (await fetch(url, { unix: lab.engineSocket(host) })).text()).split("\n");
      return lines.findLast((line) => pattern.test(line))?.includes(text) === true;
    });
}

function untilChecks(result: "succeeded" | "failed"): Promise<void> {
  return untilLogged(cluster.nodes, /Starting Keepalived|VRRP_Script/, result);
}

/** The host gets the address, because the checks of the others fail for a moment. */
async function moveTo(host: string): Promise<void> {
  const others = cluster.nodes.filter((node) => node !== host);
  const rule = "OUTPUT -p tcp -d 127.0.0.1 --dport 80 -j REJECT";
  for (const other of others) await lab.on(other, `iptables -I ${rule}`);
  await waitUntil(`${host} has the address`, SETTLE_MS, async () => (await findHolders(cluster)).join() === host);
  for (const other of others) await lab.on(other, `iptables -D ${rule}`);
  await untilChecks("succeeded");
}

beforeAll(async () => {
  cluster = await startSite(lab);
  await deployFloatingAddress(cluster);
  await visit(ADDRESS);
});
beforeEach(async () => {
  await recover(cluster);
  await untilChecks("succeeded");
  holder = await untilHolders(1, SETTLE_MS);
});
afterEach(async ({ task }) => {
  if (task.result?.state === "fail") await printLogs(cluster, SERVICE);
});
afterAll(() => lab.down());

test("the holder sends from its own address, which stays the first of its interface after a renewal", async () => {
  const own = lab.ip(holder);
  // A DHCP client does this when its lease has expired.
  await lab.on(
    holder,
    `ip address del ${own}/24 dev host0; ip address add ${own}/24 dev host0; ip route replace default via ${lab.gateway}`,
  );
  await moveTo(holder);
  await during("own address renewed", () => recover(cluster));
  // A host that joins as localhost gets its address from one of these two.
  expect(await lab.on(holder, "ip -4 -brief address show host0")).toContain(`${own}/24 ${ADDRESS}/32`);
  expect(await lab.on(holder, "ip route get 192.0.2.1")).toContain(`src ${own} `);
  for (const peer of cluster.nodes.filter((host) => host !== holder))
    expect(await lab.on(peer, "wg show all endpoints")).toContain(`${own}:`);
});

test("the address leaves a holder whose proxy cannot start within 10 s", async () => {
  const { servedAfterMs } = await during("broken proxy", async () => onTestFinished(await breakProxy(lab, holder)));
  expect(servedAfterMs).toBeLessThan(10_000);
  expect(await findHolders(cluster)).not.toContain(holder);
});

test("one node keeps the address if the checks of all fail", async () => {
  for (const host of cluster.nodes) onTestFinished(await breakProxy(lab, host));
  await untilChecks("failed");
  expect(cluster.nodes).toContain(await untilHolders(1, 5_000));
});

test("there is one holder within 10 s after keepalived is killed", async () => {
  const pid = await lab.on(holder, `docker inspect -f '{{.State.Pid}}' ${await containerOn(holder)}`);
  const { servedAfterMs } = await during("keepalived killed", async () => {
    await lab.on(holder, `kill -KILL ${pid}`);
    await untilHolders(1, 10_000, holder);
  });
  expect(servedAfterMs).toBeLessThan(10_000);
});

test("there is one holder within 10 s after another program deletes the address", async () => {
  const { servedAfterMs } = await during("address deleted", async () => {
    await lab.on(holder, `ip address del ${ADDRESS}/32 dev host0`);
    await untilHolders(1, 10_000);
  });
  expect(servedAfterMs).toBeLessThan(10_000);
});

test("a holder that reaches only clients stays healthy beside a second one, until 5 s after healing", async () => {
  await during("holder cut off", async () => {
    await lab.cut(holder);
    await untilHolders(2, 10_000);
  });
  expect(await healthStatus(lab.ip(holder))).toBe(200);
  const { servedAfterMs } = await during("healed", async () => {
    await lab.heal();
    await untilHolders(1, 5_000);
  });
  expect(servedAfterMs).toBeLessThan(5_000);
});

test("hosts that block VRRP all hold the address, until 5 s after the manual's firewall rule", async () => {
  for (const host of cluster.nodes) await lab.on(host, "iptables -I INPUT -p 112 -j DROP");
  await untilHolders(3, 10_000);
  for (const host of cluster.nodes) expect(await healthStatus(lab.ip(host))).toBe(200);
  const { servedAfterMs } = await during("VRRP allowed", async () => {
    for (const host of cluster.nodes) await lab.on(host, "iptables -I INPUT -p 112 -d 224.0.0.18 -j ACCEPT");
    await untilHolders(1, 5_000);
  });
  expect(servedAfterMs).toBeLessThan(5_000);
});

test("new connections wait under 2 s when the holder reboots", async () => {
  const { longestOutageMs } = await during("reboot", async () => {
    await lab.reboot(holder);
    await recover(cluster);
  });
  expect(longestOutageMs).toBeLessThan(2_000);
  expect(await findHolders(cluster)).not.toContain(holder);
});

test("without any coordinator the address stays, and moves within 5 s of a power cut", async () => {
  onTestFinished(async () => {
    for (const host of MEMBERS) if (lab.isOn(host)) await cluster.member(host).start();
  });
  const stop = (): Promise<unknown> => Promise.all(MEMBERS.map((host) => cluster.member(host).stop()));
  expect((await during("coordinators stopped", stop)).lost).toBe(0);
  expect(await findHolders(cluster)).toEqual([holder]);
  expect((await during("no coordinator, power cut", () => lab.crash(holder))).servedAfterMs).toBeLessThan(5_000);
});

test.each(Array.from({ length: POWER_CUTS }, (_, at) => at + 1))(
  "the site is served within 5 s of the holder's power cut, and the returning host takes nothing back (%i)",
  async (round) => {
    const { primary } = await cluster.untilSettled();
    const victim = round % 4 === 1 ? primary : holder;
    if (victim !== holder) await moveTo(victim);
    const what = `power cut of ${victim}${victim === primary ? ", the primary" : ""}`;
    const { servedAfterMs, lost } = await during(what, () => lab.crash(victim));
    expect(lost).toBeGreaterThan(0);
    expect(servedAfterMs).toBeLessThan(5_000);
    const successor = await untilHolders(1, 0);
    await recover(cluster);
    await during("its return", () => untilChecks("succeeded"));
    expect(await findHolders(cluster)).toEqual([successor]);
  },
);

test("a deployment with a node's own address fails, and no other node takes that address", async () => {
  const { coordinator } = cluster;
  const image = await lab.on("n1", `docker inspect -f '{{.Image}}' ${await containerOn("n1")}`);
  for (const [variable, message] of [
    [`ADDRESS=${ADDRESS}/24`, "must look like"],
    [`ADDRESS=${ADDRESS} -e ROUTER_ID=256`, "from 1 to 255"],
    ["ADDRESS=192.0.2.7", "no network of this host contains"],
    [`ADDRESS=${lab.ip("n1")}`, "is in use"],
  ])
    expect((await lab.shell("n1", `docker run --rm --network host -e ${variable} ${image}`)).stderr).toContain(message);
  await coordinator.must(["service", "rm", SERVICE]);
  await untilHolders(0, SETTLE_MS);
  const env = { ADDRESS: lab.ip("n3") };
  const { exitCode, stdout, stderr } = await coordinator.cli(["deploy"], { cwd: FLOATING_EXAMPLE, env });
  expect(exitCode, stdout + stderr).not.toBe(0);
  const errors = async (): Promise<string> => (await coordinator.cli(["service", "logs", SERVICE])).stderr;
  for (const host of cluster.nodes)
    await waitUntil(`keepalived on ${host} refuses the address`, 60_000, async () =>
      new RegExp(`@${host} .* is in use`).test(await errors()),
    );
  expect(await errors()).not.toContain("Starting Keepalived");
});

// Tests the life of a cluster on rented hosts, which have `ufw limit ssh` and public addresses that only the user's
// machine reaches. Each test builds on the previous one.

import { existsSync } from "node:fs";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type Laptop, openLaptop } from "../harness/laptop.ts";
import { pairClusterOf } from "../harness/pair-cluster.ts";

const HOSTS = ["n1", "n2", "n3"];
const AGREED = ["--yes", "--accept-host-key"];
const lab = testLab();
const cluster = pairClusterOf(lab, HOSTS, "");
let laptop: Laptop;
let logins: readonly string[];

beforeAll(async () => {
  await cleanLab(lab);
  logins = (await lab.upRented(4, "ufw")).map((address) => `admin@${address}`);
  laptop = await openLaptop(lab);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

/** Returns how many connections the host's limit has refused. */
async function refusalCount(host: string): Promise<number> {
  return Number(/(\d+) +\d+ +REJECT/.exec(await lab.on(host, "iptables -vnxL ufw-user-limit"))?.[1]);
}

test.each([
  ["tcp dport 22", "TCP port 22 is closed"],
  ["udp dport 51820", "UDP port 51820 is closed"],
])("if the provider's firewall drops %s between the hosts, init says so and changes nothing", async (match, text) => {
  const nft = (script: string) => Bun.$`${lab.networkOf("n3")} nft ${script}`;
  await nft(
    `table inet provider { chain in { type filter hook prerouting priority -300; ip saddr != ${lab.gateway} ${match} drop; }; }`,
  );
  const { stderr } = await laptop.davit(["init", ...logins.slice(0, 3), ...AGREED]);
  await nft("delete table inet provider");
  expect(stderr).toMatch(new RegExp(`${logins[2]}: .*${text}`));
  expect(HOSTS.filter((host) => existsSync(lab.pathOf(host, AGENT_BINARY)))).toEqual([]);
});

test("init waits for another apt-get update, and protects the cluster", async () => {
  const hook = "APT::Update::Pre-Invoke::=until [ -e /run/go ]; do sleep 1; done";
  await lab.on("n3", `rm /var/lib/apt/lists/*_* && systemd-run apt-get update -o '${hook}'`);
  const onOutput = (output: string) =>
    void (output.includes("waiting for process") && lab.shell("n3", "touch /run/go"));
  const { exitCode, stdout, stderr } = await laptop.davit(["init", ...logins.slice(0, 3), ...AGREED], { onOutput });
  expect([exitCode, stderr]).toEqual([0, expect.stringContaining("waiting for process")]);
  expect(stdout).toContain("protected: any one machine may fail");
}, 900_000);

test("node add finds a further host's private address, and knows the host again", async () => {
  const add = () => laptop.must(["node", "add", logins[3] ?? "", "--accept-host-key"]);
  for (const output of [await add(), await add()]) expect(output).toContain(`n4 (${lab.ip("n4")}) is ready`);
  await laptop.must(["node", "rm", "n4", "--yes"]);
  await lab.destroy("n4");
}, 900_000);

test("a stopped standby and a stopped agent do not run the coordinators into the limit", async () => {
  const before = [await refusalCount("n2"), await refusalCount("n3")];
  await lab.on("n2", "systemctl stop davit");
  await cluster.until("n1 works alone", ({ isPaired }) => !isPaired);
  await lab.on("n2", "systemctl start davit");
  await cluster.untilSettled();
  await lab.on("n3", "systemctl stop davit-agent");
  await cluster.until("the witness is missed", ({ state }) => state === "unprotected");
  await lab.on("n3", "systemctl start davit-agent");
  await cluster.untilSettled();
  expect([await refusalCount("n2"), await refusalCount("n3")]).toEqual(before);
});

test("a coordinator that the limit has locked out of its standby gets in again", async () => {
  const before = await refusalCount("n2");
  await lab.on("n2", "systemctl stop ssh && loginctl kill-user davit");
  await waitUntil("the limit refuses", 120_000, async () => (await refusalCount("n2")) > before + 3);
  await lab.on("n2", "systemctl start ssh");
  const startMs = performance.now();
  expect(await cluster.untilSettled()).toMatchObject({ state: "protected", primary: "n1" });
  console.log(`protected again after ${Math.round(performance.now() - startMs)} ms`);
});

test("commands in quick succession all succeed", async () => {
  const before = await refusalCount("n1");
  for (let count = 0; count < 14; count++) expect(await laptop.must(["node", "ls"])).toContain("n3");
  expect((await refusalCount("n1")) - before).toBeLessThanOrEqual(3);
});

test("a second machine learns that its context lacks the standby, and works after a takeover once it has it", async () => {
  const second = await openLaptop(lab);
  onTestFinished(second.close);
  // Both machines have the same address here.
  for (const host of HOSTS) await lab.on(host, `echo -${lab.gateway} >/proc/net/xt_recent/DEFAULT`);
  const { stderr } = await second.davit(["init", logins[0] ?? "", ...AGREED]);
  expect(stderr).toContain("does not know the coordinator on n2");
  await second.must(["init", ...logins.slice(0, 2), ...AGREED]);
  await lab.crash("n1");
  const startMs = performance.now();
  await cluster.until("n2 takes over", ({ primary, state }) => primary === "n2" && state !== "waiting");
  console.log(`takeover after ${Math.round(performance.now() - startMs)} ms`);
  await second.must(["node", "label", "n3", "disk=ssd"]);
  await lab.start("n1");
  await cluster.untilSettled();
});

test("standby rm goes to the primary, although the context lists the standby first, and all nodes can be removed", async () => {
  expect(await laptop.must(["standby", "rm", "n1"])).toContain("no longer the standby");
  expect(existsSync(lab.pathOf("n1", INSTALLED_DATA_DIR))).toBe(false);
  for (const host of HOSTS) await laptop.must(["node", "rm", host, "--yes"]);
  expect(HOSTS.filter((host) => existsSync(lab.pathOf(host, AGENT_BINARY)))).toEqual([]);
  for (const host of ["n1", "n2"]) {
    // The last steps of "Removing davit" in docs/install.md.
    await lab.on(host, "systemctl disable --now davit");
    await lab.on(
      host,
      `rm -rf /usr/local/bin/davit* /etc/default/davit /etc/systemd/system/davit.service* ${INSTALLED_DATA_DIR}`,
    );
    expect(await lab.on(host, "find /etc /usr /var/lib -xdev -name '*davit*'")).toBe("");
  }
});

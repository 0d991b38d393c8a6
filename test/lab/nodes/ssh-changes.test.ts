// Tests what happens when an owner hardens the SSH servers or changes an address after `davit init`. n1 has the
// coordinator. Each test builds on the previous one.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";

const HOSTS = ["n1", "n2"];
const AGREED = ["--yes", "--accept-host-key"];
const lab = testLab();
let laptop: Laptop;

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(HOSTS.length, "ready");
  await lab.registryUp();
  laptop = await openLaptop(lab);
  await laptop.must(["init", ...(await Promise.all(HOSTS.map((host) => allowOnlySudoUser(lab, host)))), ...AGREED]);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

async function rebootWith(host: string, sshdConfig: string): Promise<void> {
  writeFileSync(lab.pathOf(host, "/etc/ssh/sshd_config.d/owner.conf"), sshdConfig);
  await lab.run("reboot", host);
  await waitUntil(
    `${host} is up`,
    120_000,
    async () => (await lab.shell(host, "systemctl is-active davit-agent && systemctl is-active ssh")).exitCode === 0,
  );
}

async function untilStatusSays(text: string): Promise<void> {
  await waitUntil(`status says ${text}`, 120_000, async () =>
    (await laptop.davit(["status"])).stdout.replaceAll(/\s+/g, " ").includes(text),
  );
}

async function deployOnFirstHost(tag: string): Promise<string> {
  const web = {
    image: `${lab.registry}/web:${tag}`,
    environment: { TAG: tag },
    deploy: { placement: { constraints: ["node.hostname == n1"] } },
  };
  writeFileSync(join(laptop.home, "compose.yaml"), JSON.stringify({ name: "one", services: { web } }));
  await laptop.must(["deploy"]);
  const stdin = "x".repeat(5_000_000);
  expect((await laptop.must(["exec", "-T", "web", "cat"], { stdin })).length).toBe(stdin.length);
  return await laptop.must(["exec", "web", "sh", "-c", "echo $TAG"]);
}

test("with AllowUsers, the coordinator's own host works on, and the remedy for another host names the setting", async () => {
  for (const host of HOSTS) await rebootWith(host, "AllowUsers admin root\n");
  await untilStatusSays("The SSH server of n2 does not let the user davit in. If its configuration has AllowUsers");
  expect(await deployOnFirstHost("v1")).toContain("v1");
  await lab.on("n2", "echo 'AllowUsers davit' >>/etc/ssh/sshd_config.d/owner.conf && systemctl reload ssh");
  await untilStatusSays("no problems");
});

test("with a new SSH port, the coordinator's own host works on, and the remedy for another host helps", async () => {
  for (const host of HOSTS) await rebootWith(host, "Port 2222\n");
  writeFileSync(join(laptop.home, ".ssh/config"), "Port 2222\n");
  await untilStatusSays(`davit node update n2 --address ${lab.ip("n2")}:PORT`);
  expect(await deployOnFirstHost("v2")).toContain("v2");
  await laptop.must(["node", "update", "n2", "--address", `${lab.ip("n2")}:2222`]);
  await untilStatusSays("no problems");
});

test("init recognises the cluster at a new address, and corrects the context and the node", async () => {
  const address = lab.gateway.replace(/1$/, "77");
  await lab.on("n1", `sed -i s/${lab.ip("n1")}/${address}/ /etc/systemd/network/10-host0.network`);
  await rebootWith("n1", "Port 2222\n");
  expect(await laptop.must(["init", `admin@${address}`, ...AGREED])).toContain("change its address");
  expect(JSON.parse(await laptop.must(["context", "ls", "--json"]))).toMatchObject([
    { name: "default", host: `ssh://admin@${address}` },
  ]);
  expect(await laptop.must(["node", "ls"])).toContain(`${address}:2222`);
  expect(await deployOnFirstHost("v3")).toContain("v3");
});

// Tests the lab itself: the behaviour of hosts, network faults and the registry that all other lab tests rely on.

import { afterAll, beforeAll, expect, test } from "vitest";
import { waitUntil } from "./cluster.ts";
import { testLab } from "./lab.ts";

const lab = testLab();

beforeAll(async () => {
  await lab.down();
  await lab.up(2, "ready");
  await lab.registryUp();
});
afterAll(() => lab.down());

/** Returns whether a host can ping an address. */
async function reaches(host: string, address: string): Promise<boolean> {
  const result = await lab.shell(host, `ping -c 1 -W 1 ${address} >/dev/null`);
  return result.exitCode === 0;
}

test("a ready lab host runs systemd as PID 1 and a responding Docker engine", async () => {
  // a host counts as up when sshd responds, which may be before Docker does
  await waitUntil(
    "Docker has started",
    60_000,
    async () => (await lab.shell("n1", "systemctl is-active docker")).exitCode === 0,
  );
  expect(await lab.on("n1", "cat /proc/1/comm; systemctl is-active docker ssh")).toBe("systemd\nactive\nactive");
  expect(await lab.containers("n1", "davit.service", true)).toEqual([]);
});

test("two lab hosts have different identities", async () => {
  const identity = "cat /etc/machine-id /etc/ssh/ssh_host_ed25519_key.pub; hostname";
  expect(await lab.on("n1", identity)).not.toBe(await lab.on("n2", identity));
});

test("lab.cut disconnects a host from the other hosts, and lab.heal reconnects it", async () => {
  expect(await reaches("n1", lab.ip("n2"))).toBe(true);
  await lab.cut("n2");
  expect(await reaches("n1", lab.ip("n2"))).toBe(false);
  expect(await reaches("n2", lab.gateway)).toBe(true);
  await lab.heal();
  expect(await reaches("n1", lab.ip("n2"))).toBe(true);
});

test("a lab host that lost power keeps its disk and gets a new boot ID", async () => {
  const bootId = "cat /proc/sys/kernel/random/boot_id";
  const before = await lab.on("n2", `${bootId}; echo kept > /root/file; sync`);
  await lab.crash("n2");
  await lab.start("n2");
  await lab.wait("n2");
  expect(await lab.on("n2", "cat /root/file")).toBe("kept");
  expect(await lab.on("n2", bootId)).not.toBe(before);
});

test("a lab host pulls an image from the lab's registry over TLS and runs it", async () => {
  const page = `docker run -d --name web -p 8080:8080 ${lab.registry}/web:v1 >/dev/null && sleep 0.5 && curl -sS --retry 5 --retry-all-errors http://127.0.0.1:8080/`;
  expect(await lab.on("n1", page)).toContain("version=v1");
});

test("hosts behind a NAT router reach other hosts from the router's changing address, and cannot be reached", async () => {
  await lab.addSite("shop", "bare", "e1");
  await lab.addSite("farm", "bare", "e2");
  const connect = `exec 3<>/dev/tcp/${lab.ip("n1")}/22; read -r greeting <&3`;
  const seenByN1 = "conntrack -L -p tcp --dport 22";
  await lab.on("e1", connect);
  expect(await lab.on("n1", seenByN1)).toContain(`src=${lab.ip("shop")} `);
  expect(lab.ip("e1")).toBe(lab.ip("e2"));
  expect(await reaches("n1", lab.ip("e1"))).toBe(false);
  expect(await reaches("e2", lab.ip("shop"))).toBe(false);

  const before = lab.ip("shop");
  await lab.readdress("shop");
  await lab.on("e1", connect);
  expect(lab.ip("shop")).not.toBe(before);
  expect(await lab.on("n1", seenByN1)).toContain(`src=${lab.ip("shop")} `);
});

test("a router's uplink can be slowed and cut, and lab ssh still reaches the hosts behind it", async () => {
  await lab.shape("shop", 150, 0, 0, 1_000);
  const bytesBefore = await lab.uplinkBytes("shop");
  // 25,000 bytes take 200 ms in each direction.
  const ping = await lab.on("e1", `ping -c 1 -W 10 -s 25000 ${lab.ip("n1")}`);
  expect(Number(/time=(\d+)/.exec(ping)?.[1])).toBeGreaterThanOrEqual(700);
  expect((await lab.uplinkBytes("shop")) - bytesBefore).toBeGreaterThan(50_000);

  await lab.cut("shop", "all");
  expect(await reaches("e1", lab.ip("n1"))).toBe(false);
  expect(await reaches("e2", lab.ip("n1"))).toBe(true);
  expect(await lab.run("ssh", "e1", "hostname")).toContain("e1");
  await lab.heal();
  expect(await reaches("e1", lab.ip("n1"))).toBe(true);
});

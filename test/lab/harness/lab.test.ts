// Tests the lab itself: the behaviour of hosts, network faults and the registry that all other lab tests rely on.

import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { waitUntil } from "./cluster.ts";
import { testLab } from "./lab.ts";
import { runOrThrow } from "./run-command.ts";

const lab = testLab();

beforeAll(async () => {
  await lab.down();
  await lab.upWith(["ready", "docker28", "containerd"]);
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

test("the lab has hosts with Docker 28 or later, with both image stores", async () => {
  const info = "docker info --format '{{.ServerVersion}} {{.Driver}}'";
  const [classic, containerd] = [await lab.on("n2", info), await lab.on("n3", info)];
  expect(Number.parseInt(classic, 10)).toBeGreaterThanOrEqual(28);
  expect([classic.split(" ")[1], containerd.split(" ")[1]]).toEqual(["overlay2", "overlayfs"]);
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

/** Makes a network namespace beyond this machine. Returns its address, and this machine's address on that link. */
async function createOutside(): Promise<readonly string[]> {
  const name = `o${lab.bridge}`.slice(0, 15);
  const [near, far] = [1, 2].map((last) => lab.gateway.replace(/^\d+\.\d+(\.\d+\.)1$/, `198.18$1${last}`));
  const ip = (words: string) => runOrThrow(["ip", ...words.split(" ")]);
  await ip(`netns add ${name}`);
  onTestFinished(async () => {
    await ip(`netns del ${name}`);
  });
  await ip(`link add ${name} up type veth peer eth0 netns ${name}`);
  await ip(`addr add ${near}/30 dev ${name}`);
  await ip(`-n ${name} addr add ${far}/30 dev eth0`);
  await ip(`-n ${name} link set eth0 up`);
  await ip(`-n ${name} route add default via ${near}`);
  await runOrThrow(["sysctl", "-qw", `net.ipv4.conf.${name}.forwarding=1`]);
  return [`${far}`, `${near}`];
}

test("a lab host has no resolver outside itself, and gets its packages from the flat repository", async () => {
  expect(await lab.on("n1", "cat /etc/resolv.conf")).toBe("nameserver 127.0.0.53");
  const urls = (await lab.on("n1", "apt-get --print-uris update")).match(/(?<=:\/\/)[^/]+/g);
  expect(new Set(urls)).toEqual(new Set([`${lab.gateway}:8079`]));
});

test("only the hosts of an open lab reach another network, or another address of this machine", async () => {
  const outside = await createOutside();
  const reached = (host: string) => Promise.all([lab.gateway, ...outside].map((address) => reaches(host, address)));
  expect(await reached("n1")).toEqual([true, false, false]);
  expect(await reached("e2")).toEqual([true, false, false]);
  await lab.down();
  await lab.runWith({ env: { LAB_OPEN: "1" } }, "up", "1", "bare");
  expect(await reached("n1")).toEqual([true, true, true]);
});

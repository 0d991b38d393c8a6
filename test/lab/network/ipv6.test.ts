// Tests IPv6 on two hosts: n1 has both versions, and n2 has only IPv6. The tasks run on n2.

import { createSocket } from "node:dgram";
import { afterAll, beforeAll, expect, test } from "vitest";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { originImage, pushOrigin } from "../harness/network/origin-image.ts";
import { runCommand } from "../harness/run-command.ts";
import { fetchPage, LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;
let stack: LabStack;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  stack = new LabStack(cluster, "six");
  await lab.add("n2", "ready");
  await lab.copy(lab.pathOf("n1", AGENT_BINARY), "n2", AGENT_BINARY);
  await lab.run("ipv6", "n1", "n2");
  await pushOrigin(lab);
  for (const image of [stack.image("v1"), originImage(lab)]) await lab.on("n2", `docker pull -q ${image}`);
  await lab.on("n2", "systemctl stop systemd-networkd.socket systemd-networkd");
  // Ubuntu switches the reverse path filter on in this way.
  await lab.on("n2", "ip -4 addr flush dev host0 && sysctl -qw net.ipv4.conf.all.rp_filter=2");
  const access = ["--identity", lab.identityPath, "--accept-host-key"];
  await cluster.coordinator.must(["node", "add", `root@${lab.ipv6("n2")}`, ...access], { timeoutMs: 240_000 });
  const ingress = [
    { host: "allow.test", allow: [`${lab.ipv6()}/64`] },
    { host: "deny.test", deny: [lab.ipv6()] },
    { host: "limit.test", rate_limit: { requests: 1, per: "1h" } },
  ].map((route) => ({ ...route, port: 8080, tls: "off" }));
  const deploy = { placement: { constraints: [`node.ip == ${lab.ipv6("n2")}/128`] } };
  await stack.mustDeploy({
    udp: { image: originImage(lab), ports: ["9000:9000/udp"], deploy },
    web: {
      image: stack.image("v1"),
      ports: ["8080:8080", "0.0.0.0:8081:8080", "127.0.0.1:8082:8080"],
      deploy,
      "x-davit": { ingress },
    },
  });
});
afterAll(async () => {
  await cluster.down();
});

/** Returns the response with its status at the end. Without a response, returns curl's error and 000. */
async function get(address: string, port: number, host = "any.test"): Promise<string> {
  const url = `http://${address}:${port}/cgi-bin/env`;
  const options = ["-sSg", "--noproxy", "*", "-m", "20", "-w", "%{http_code}", "-H", `Host: ${host}`];
  const { stdout, stderr } = await runCommand(["curl", ...options, url]);
  return stderr + stdout;
}

const overIpv6 = (node: string): string => `[${lab.ipv6(node)}]`;

/** Returns the TCP and UDP ports on which a host listens for IPv6 clients, other than SSH and WireGuard. */
async function ipv6Ports(node: string): Promise<readonly string[]> {
  const lines = (await lab.on(node, "ss -6Hlntu")).split("\n");
  const ports = lines.map((line) => line.split(/\s+/)[4]?.split(":").at(-1) ?? "");
  return ports.filter((port) => !["22", "51820"].includes(port)).sort();
}

test("a published port answers over IPv6 on every node, and the task sees the same reserved address for the client", async () => {
  const clients = [];
  for (const node of ["n1", "n2"]) {
    const response = await get(overIpv6(node), 8080);
    clients.push(/REMOTE_ADDR=\D*([\d.]+)/.exec(response)?.[1] ?? response);
  }
  expect(clients).toEqual([expect.stringMatching(/^240\./), clients[0]]);
});

test.each(["n1", "n2"])("a published UDP port answers over IPv6 on %s", async (node) => {
  const answers: string[] = [];
  const socket = createSocket("udp6").on("message", (bytes) => answers.push(String(bytes)));
  socket.send("?", 9000, lab.ipv6(node));
  await waitUntil("the answer arrives", 30_000, () => answers.length > 0).finally(() => socket.close());
  expect(answers[0]).toContain("client=240.");
});

test("an IPv4 client reaches a task on a node that has only IPv6, and keeps its address", async () => {
  expect(await fetchPage(cluster, "n1", 8080)).toContain(`client=${lab.gateway}`);
});

test("the ingress tells the task a client's IPv6 address, and applies allow lists, deny lists and rate limits to it", async () => {
  for (const node of ["n1", "n2"])
    expect(await get(overIpv6(node), 80, "allow.test")).toContain(`HTTP_X_FORWARDED_FOR=${lab.ipv6()}\n`);
  expect(await get(lab.ip("n1"), 80, "allow.test")).toMatch(/403$/);
  expect(await get(overIpv6("n1"), 80, "deny.test")).toMatch(/403$/);
  expect(await get(lab.ip("n1"), 80, "deny.test")).toContain(`HTTP_X_FORWARDED_FOR=${lab.gateway}\n`);
  for (const address of [overIpv6("n1"), lab.ip("n1")])
    for (const status of [/200$/, /429$/]) expect(await get(address, 80, "limit.test")).toMatch(status);
});

test("published ports follow the host's IPv6 addresses sooner than the agent's check every 30 s", async () => {
  const address = `${lab.ipv6()}:9`;
  const isBound = async (): Promise<boolean> => (await lab.on("n1", "ss -6Hlnu")).includes(`[${address}]:9000`);
  await lab.on("n1", `ip addr add ${address}/128 dev host0 preferred_lft 0`);
  await waitUntil("the port is open at the new address", 20_000, isBound);
  expect(await ipv6Ports("n1")).toEqual(["443", "80", "8080", "9000", "9000"]);
  await lab.on("n1", `ip addr del ${address}/128 dev host0`);
  await waitUntil("it is closed there", 20_000, async () => !(await isBound()));
});

test("only the ingress and ports without a host address listen on IPv6, and `davit ipv6 disable` closes them", async () => {
  expect(await ipv6Ports("n1")).toEqual(["443", "80", "8080", "9000"]);
  await cluster.coordinator.must(["ipv6", "disable"]);
  await waitUntil("n1 has closed its IPv6 ports", 60_000, async () => (await ipv6Ports("n1")).length === 0);
  expect(await get(lab.ip("n1"), 80, "deny.test")).toMatch(/200$/);
});

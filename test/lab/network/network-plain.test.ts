// Tests a cluster without encryption on a trusted network. Reachability, DNS and client addresses are the same as with
// encryption, but traffic is plain text on the wire. Also tests how the agent reacts to changes of the host's network.

import { afterAll, beforeAll, expect, test } from "vitest";
import { capture } from "../harness/capture.ts";
import { type Cluster, joinNodes, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { fetchPage, LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, up: ["--encryption", "off"] });
});
afterAll(async () => {
  await cluster.down();
});

test("without encryption, services on two hosts reach each other by name, published ports keep the client address, and WireGuard is not used", async () => {
  const stack = new LabStack(cluster, "plain");
  const on = (node: string): Readonly<Record<string, unknown>> => ({
    image: stack.image("v1"),
    deploy: { placement: { constraints: [`node.hostname == ${node}`] } },
  });
  await stack.mustDeploy({ web: { ...on("n2"), ports: ["8080:8080"] }, asker: on("n1") });
  const [asker] = await stack.tasks("asker");
  const [container] = await lab.containers("n1", "davit.service=plain_asker");
  const pages: string[] = [];
  const seen = await capture(lab, "udp", async () => {
    for (let count = 0; count < 6; count++)
      pages.push(await lab.on("n1", `docker exec ${container?.Id} wget -qO- http://web:8080/`));
  });
  for (const page of pages) expect(page).toContain(`client=${asker?.address}`);
  expect(seen.filter((line) => / > \S+\.7373: /.test(line)).length).toBeGreaterThan(10);
  expect(seen.join("\n")).toContain(`client=${asker?.address}`);
  expect(await lab.on("n1", "ip -br link")).not.toContain("davit-wg");
  for (const node of cluster.nodes) expect(await fetchPage(cluster, node, 8080)).toContain(`client=${lab.gateway}`);
  await cluster.coordinator.must(["node", "check", "--all"], { timeoutMs: 120_000 });
  await stack.remove();
});

test("a deleted bridge is restored with its running containers, Docker can start new ones on it, and a deleted address returns", async () => {
  const stack = new LabStack(cluster, "bridge");
  const deploy = { placement: { constraints: ["node.hostname == n1"] } };
  const image = stack.image("v1");
  await stack.mustDeploy({ web: { image, ports: ["8085:8080"], stop_grace_period: "0s", deploy } });
  const before = await lab.on("n1", "docker ps -q -f name=bridge_web");
  await lab.on("n1", "ip link del davit0");
  for (const node of cluster.nodes)
    await waitUntil(`the task answers through ${node}`, 60_000, async () =>
      (await fetchPage(cluster, node, 8085).catch(() => "")).includes("version=v1"),
    );
  expect(await lab.on("n1", "docker ps -q -f name=bridge_web")).toBe(before);
  expect(await lab.on("n1", `docker run --rm --network davit0 --entrypoint cat ${image} /proc/net/dev`)).toContain(
    "eth0",
  );
  await lab.on("n1", "ip -4 address flush dev davit0");
  for (const node of cluster.nodes)
    await waitUntil(`the task answers again through ${node}`, 60_000, async () =>
      (await fetchPage(cluster, node, 8085).catch(() => "")).includes("version=v1"),
    );
  await stack.remove();
});

test("the agent switches forwarding on again for its own interface, and reports it for the host's interface", async () => {
  const setting = (link: string): string => `net.ipv4.conf.${link}.forwarding`;
  await lab.on("n2", `sysctl -w ${setting("davit-vx")}=0 ${setting("host0")}=0`);
  try {
    await waitUntil("the agent names the command", 60_000, async () =>
      (await lab.on("n2", "journalctl -u davit-agent -o cat")).includes(`sysctl -w ${setting("host0")}=1`),
    );
    expect(await lab.on("n2", `sysctl -n ${setting("davit-vx")} ${setting("host0")}`)).toBe("1\n0");
  } finally {
    await lab.on("n2", `sysctl -w ${setting("host0")}=1`);
  }
});

test("when another program on a host uses a published port, the join fails without changing the host, and succeeds once the port is free", async () => {
  const stack = new LabStack(cluster, "port");
  const deploy = { placement: { constraints: ["node.hostname == n1"] } };
  await stack.mustDeploy({ web: { image: stack.image("v1"), ports: ["8090:8080"], deploy } });
  await cluster.coordinator.must(["node", "rm", "n2"], { timeoutMs: 120_000 });
  const release = await lab.holdPort("n2", "tcp", 8090);
  const join = (): Promise<string> => joinNodes(lab, cluster.coordinator, ["n2"]);
  try {
    const refused = await join().then(
      () => "it joined",
      (error: unknown) => String(error),
    );
    expect(refused).toContain("a program on the host uses port 8090/tcp, which port_web publishes on every node");
    expect(refused).toContain("ss -lntp 'sport = :8090'");
    expect(await lab.on("n2", "ls /usr/local/bin /etc/systemd/system")).not.toContain("davit");
  } finally {
    release();
  }
  await join();
  await waitUntil("the new node leads to it", 30_000, async () =>
    (await fetchPage(cluster, "n2", 8090).catch(() => "")).includes("version=v1"),
  );
});

// Tests the network between sites on hosts behind NAT: the gateways n1 and n2, e1 in a shop and e2 on a farm. The shop's
// uplink has 1 Mbit/s, a round trip of 300 ms and 2 % loss.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;
let stack: LabStack;

function serviceOn(constraint: string, more: ServiceText = {}): ServiceText {
  return {
    image: stack.image("v1"),
    hostname: "{{.Node.Hostname}}",
    deploy: { mode: "global", placement: { constraints: [constraint] } },
    ...more,
  };
}

async function joinSite(site: string, host: string): Promise<void> {
  await lab.copy(BINARY, host, "/root/davit");
  const token = await cluster.coordinator.must(["node", "invite", host, "--site", site]);
  await lab.on(host, `/root/davit join ${token.trim()}`);
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  for (const name of cluster.nodes) await cluster.coordinator.must(["node", "update", name, "--gateway", lab.ip(name)]);
  await lab.addSite("shop", "ready", "e1");
  await lab.addSite("farm", "ready", "e2");
  await Promise.all([joinSite("shop", "e1"), joinSite("farm", "e2")]);
  stack = new LabStack(cluster, "sites");
  const route = (host: string) => ({ "x-davit": { ingress: [{ host, port: 8080, tls: "internal" }] } });
  await stack.mustDeploy({
    web: serviceOn("node.site == *"),
    api: serviceOn("node.hostname == n2", { ports: ["8001:8080"], ...route("api.test") }),
    till: serviceOn("node.site == shop", { ports: ["8002:8080"], ...route("till.test") }),
    report: { image: stack.image("v1"), expose: ["8080"], "x-davit": { scale: { min: 0, idle: "10s" } } },
  });
  await lab.shape("shop", 150, 0, 2, 1_000);
  // A deployment does not wait for the routes of edge nodes.
  await waitUntil("the farm knows the till", 30_000, async () => (await call("e2", "till")) !== "");
});
afterAll(() => cluster.down());

/** Runs a command in the `web` task of a node, and returns its output. */
async function inTask(node: string, command: string): Promise<string> {
  const [container] = await lab.containers(node, "davit.service=sites_web");
  return (await lab.shell(node, `docker exec ${container?.Id} ${command}`)).stdout;
}

/** Calls a service from a node's `web` task. Returns the node that answered, or "". */
async function call(node: string, service: string, timeoutSeconds = 10): Promise<string> {
  const page = await inTask(node, `busybox timeout ${timeoutSeconds} wget -qO- http://${service}:8080/`);
  return /^host=(.*)$/m.exec(page)?.[1] ?? "";
}

async function meshAddressOf(node: string): Promise<string> {
  return /inet ([\d.]+)/.exec(await lab.on(node, "ip -4 addr show davit-wg"))?.[1] ?? expect.fail("no address");
}

async function connects(node: string, address: string, port: number): Promise<boolean> {
  return (await lab.shell(node, `timeout 2 bash -c '</dev/tcp/${address}/${port}'`)).exitCode === 0;
}

test("tasks call their own site, and reach services of other sites directly or through the relay", async () => {
  for (let round = 0; round < 5; round++) {
    expect([await call("e1", "web"), await call("e2", "web")]).toEqual(["e1", "e2"]);
    expect(await call("n1", "web")).toMatch(/^n[12]$/);
  }
  expect([await call("e1", "api"), await call("n2", "till"), await call("e2", "till")]).toEqual(["n2", "e1", "e1"]);
  const { stdout } = await cluster.coordinator.cli(["node", "check", "e2", "n2"]);
  expect(stdout).toMatch(/^e2 +n2 +good .* 1280 /m);
});

test("the main site's ports lead to an edge task with the client's address, and an edge node's only to its site", async () => {
  const page = await fetch(`http://${lab.ip("n2")}:8002/`, { signal: AbortSignal.timeout(15_000) });
  expect(await page.text()).toContain(`host=e1\nclient=${lab.gateway}\n`);
  expect(await lab.on("n1", "curl -sk --resolve till.test:443:127.0.0.1 https://till.test/")).toContain("host=e1");
  expect(await lab.on("e1", "curl -sk --resolve till.test:443:127.0.0.1 https://till.test/")).toContain("host=e1");
  expect([await connects("e1", lab.ip("e1"), 8_002), await connects("e1", lab.ip("e1"), 8_001)]).toEqual([true, false]);
  expect(await connects("e2", lab.ip("e2"), 8_002)).toBe(false);
  const keysOn = async (node: string) =>
    (
      await lab.shell(node, "grep -o 'certificate/[a-z.]*' /run/davit/routes-secrets.json | sort | xargs")
    ).stdout.trim();
  expect([await keysOn("n1"), await keysOn("e1"), await keysOn("e2")]).toEqual([
    "certificate/api.test certificate/till.test",
    "certificate/till.test",
    "",
  ]);
});

test("an edge node's host reaches neither the hosts nor the tasks of other sites", async () => {
  const [{ address: api = "" } = {}] = await stack.tasks("api");
  const [n1, n2, e1] = [await meshAddressOf("n1"), await meshAddressOf("n2"), await meshAddressOf("e1")];
  const targets = [
    [n2, 22],
    [e1, 22],
    [api, 8_080],
  ] as const;
  const reach = (node: string) => Promise.all(targets.map(([address, port]) => connects(node, address, port)));
  expect(await reach("n1")).toEqual([true, true, true]);
  expect(await reach("e2")).toEqual([false, false, false]);

  // The farm routes the task's address into the tunnel, as only a node of the main site may for its published ports.
  const viaTunnel = `${api}/32 via ${n2} dev davit-vx onlink`;
  await lab.on("e2", `ip route add ${viaTunnel}`);
  expect(await connects("e2", api, 8_080)).toBe(false);
  await lab.on("e2", `ip route del ${viaTunnel}`);
  expect(await lab.on("n2", `conntrack -L -d ${api} -s ${await meshAddressOf("e2")}`)).toBe("");
  expect(await connects("e2", n1, 7_374)).toBe(true);
});

test("a task at the edge wakes a sleeping service in the main site", async () => {
  await stack.untilRunning("report", 0, 60_000);
  await waitUntil("the farm holds connections", 30_000, async () =>
    /chain service\.sites_report[^}]*dnat to [\d.]+\.1:/.test(await lab.on("e2", "nft list table ip davit")),
  );
  expect(await call("e2", "report", 40)).not.toBe("");
});

test("a site's new public address interrupts an open connection for less than 30 s", async () => {
  const slowPage = inTask("n2", "busybox timeout 60 wget -qO- 'http://till:8080/cgi-bin/slow?8'");
  await waitUntil(
    "the request has arrived",
    10_000,
    async () => (await lab.shell("e1", "pgrep -fx 'sleep 8'")).exitCode === 0,
  );
  await lab.readdress("shop");
  await waitUntil("the till answers", 30_000, async () => (await call("n2", "till", 2)) === "e1");
  expect(await slowPage).toContain("host=e1");
});

test("sites reach each other through the other gateway after the relay fails, and through the first after its reboot", async () => {
  const relayed = (what: string) => waitUntil(what, 90_000, async () => (await call("e2", "till", 2)) === "e1");
  const routes = await lab.on("e2", "cat /var/lib/davit/routes.json");
  const nodes = await cluster.coordinator.get<readonly NodeView[]>("/v1/nodes");
  const first = nodes.find(({ id }) => routes.includes(`"relay":"${id}"`))?.name ?? expect.fail("no relay");
  await lab.crash(first);
  await relayed("the second gateway relays");
  await lab.start(first);
  await cluster.coordinator.untilConnected();
  await lab.crash(first === "n1" ? "n2" : "n1");
  await relayed("the first gateway relays again");
});

// Tests two nodes, with Debian 12 and 13, behind Debian's HAProxy as a load balancer. It forwards either HTTP with
// headers, or TCP with the PROXY protocol. The clients never retry, and neither does the balancer.

import { mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { describeEntry, LoadClient } from "../harness/clients/load-client.ts";
import { BINARY, cleanLab, CoordinatorProcess, joinNodes, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { breakProxy } from "../harness/network/break-proxy.ts";
import { runCommand } from "../harness/run-command.ts";
import { LabStack } from "../harness/stack.ts";

const BALANCER = "n1";
const NODES = ["n2", "n3"];
const WAIT_MS = 180_000;
const SOURCE = `export default { async fetch(request) {
  await request.arrayBuffer();
  const text = ["x-forwarded-for", "x-real-ip", "x-forwarded-proto"].map((name) => request.headers.get(name)).join();
  return new Response(text, { headers: { "content-type": "text/plain" } });
} };`;
const lab = testLab();
let coordinator: CoordinatorProcess;
let cwd: string;

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(3, "ready", 1);
  for (const node of NODES) await lab.copy(BINARY, node, AGENT_BINARY);
  coordinator = new CoordinatorProcess(mkdtempSync(join(lab.directory, "data-")));
  await coordinator.start();
  await joinNodes(lab, coordinator, NODES);
  cwd = mkdtempSync(join(coordinator.dataDir, "site-"));
  writeFileSync(join(cwd, "web.ts"), SOURCE);
  await deploy({});
});
afterAll(() => cleanLab(lab));

/** `options` are those of the route guarded.test. */
async function deploy(options: object): Promise<void> {
  const ingress = [
    { host: "site.test", http: "serve" },
    { host: "guarded.test", ...options },
  ];
  const web = { deploy: { replicas: 2 }, "x-davit": { function: "./web.ts", ingress } };
  writeFileSync(join(cwd, "compose.yaml"), JSON.stringify({ name: "site", services: { web } }));
  await coordinator.must(["deploy"], { cwd, timeoutMs: WAIT_MS });
}

async function startBalancer(mode: "http" | "tcp"): Promise<void> {
  await coordinator.must([
    "ingress",
    "trust",
    "--yes",
    lab.ip(BALANCER),
    ...(mode === "tcp" ? ["--proxy-protocol"] : []),
  ]);
  const config = [
    `defaults\nmode ${mode}\nretries 0\ntimeout connect 5s\ntimeout client 60s\ntimeout server 60s`,
    "listen stats\nmode http\nbind :81\nstats uri /",
    "listen nodes\nbind :80\nbalance roundrobin\noption httpchk GET /.davit/health",
    mode === "tcp"
      ? "default-server send-proxy-v2"
      : "option forwardfor\nhttp-request set-header X-Forwarded-Proto https",
    ...NODES.map((node) => `server ${node} ${lab.ip(node)}:80 check inter 2s`),
  ];
  writeFileSync(join(lab.rootOf(BALANCER), "root/balancer.cfg"), `${config.join("\n")}\n`);
  await lab.shell(BALANCER, "systemctl stop balancer");
  await lab.on(BALANCER, "systemd-run --collect --unit balancer -p Type=notify haproxy -Ws -f /root/balancer.cfg");
}

function untilBalancerSees(node: string, state: "UP" | "DOWN"): Promise<number> {
  return waitUntil(`the balancer sees ${node} ${state}`, WAIT_MS, async () => {
    const table = await (await fetch(`http://${lab.ip(BALANCER)}:81/;csv`, { keepalive: false })).text();
    return new RegExp(`^nodes,${node},.*,${state},`, "m").test(table);
  });
}

async function untilRecovered(node: string): Promise<void> {
  await untilBalancerSees(node, "UP");
  await coordinator.untilConnected();
  await new LabStack({ lab, coordinator, nodes: NODES, down: () => cleanLab(lab) }, "site").untilHealthy("web", 2);
}

/** Returns the body and the status. */
async function curl(host: string, ...argv: readonly string[]): Promise<string> {
  return (
    await runCommand(["curl", "-s", "-m30", "--connect-to", `::${lab.ip(host)}:`, "-w", " %{http_code}", ...argv])
  ).stdout;
}

const healthOf = async (node: string) => (await curl(node, "-0", "-HHost:", "http://any/.davit/health")).slice(-3);

async function expectNoFailedRequest(action: () => Promise<unknown>): Promise<void> {
  const [client, startMs] = [new LoadClient(), performance.now()];
  onTestFinished(() => client.stop());
  const target = { address: lab.ip(BALANCER), port: 80, host: "site.test" };
  client.startRequests(target, "new", 1, 200);
  client.startRequests(target, "kept", 2, 200);
  client.startRequests(target, "upload", 2, 1_000);
  await action();
  const count = client.entries.length;
  await waitUntil("more requests are answered", WAIT_MS, () => client.entries.length > count + 30);
  await client.stop();
  process.stdout.write(`${client.entries.length} requests through the balancer\n`);
  expect(client.failures.map((entry) => describeEntry(entry, startMs))).toEqual([]);
}

test("a redirecting host name gets its own certificate, and text is compressed", async () => {
  await deploy({ redirect_from: ["www.guarded.test"], compress: true });
  const ca = join(coordinator.dataDir, "ca.pem");
  writeFileSync(ca, await coordinator.must(["certificate", "authority"]));
  for (const node of NODES)
    expect(await curl(node, "-iL", "--compressed", "--cacert", ca, "http://www.guarded.test/a?b")).toMatch(
      /location: https:\/\/guarded.test\/a\?b.*content-encoding: gzip.*https 200$/s,
    );
});

test("changes of deny, users and rate_limit in quick succession each work when the deployment ends", async () => {
  await startBalancer("http");
  await expectNoFailedRequest(async () => {
    for (const [options, status] of [
      [{ deny: [lab.gateway] }, "403"],
      [{ users: ["ann:$$6$$salt$$0123456789"] }, "401"],
      [{ rate_limit: { requests: 1, per: "1h" } }, "429"],
    ] as const) {
      const startMs = performance.now();
      await deploy({ ...options, http: "serve" });
      process.stdout.write(
        `${Object.keys(options).join()} deployed in ${Math.round(performance.now() - startMs)} ms\n`,
      );
      // Each node counts requests by itself, and the balancer may choose either.
      for (const node of NODES) expect((await curl(node, "-dx", "http://guarded.test/[1-2]")).slice(-3)).toBe(status);
      expect((await curl(BALANCER, "-dx", "http://guarded.test/")).slice(-3)).toBe(status);
    }
  });
});

describe.each(["tcp", "http"] as const)("behind a balancer that forwards %s", (mode) => {
  beforeAll(() => startBalancer(mode));

  test("tasks see the client's address, whatever the client claims", async () => {
    const claims = ["-HX-Forwarded-For: 192.0.2.1", "-HX-Real-IP: 192.0.2.1", "-HX-Forwarded-Proto: https", "-dx"];
    const twice = (scheme: string): string => `${lab.gateway},${lab.gateway},${scheme} 200`.repeat(2);
    expect(await curl(BALANCER, ...claims, "http://site.test/[1-2]")).toBe(twice(mode === "http" ? "https" : "http"));
    for (const node of NODES) {
      expect(await curl(node, ...claims, "http://site.test/[1-2]")).toBe(twice("http"));
      expect(await curl(node, "--haproxy-protocol", "http://site.test/")).toMatch(/ 400$/);
    }
  });

  test("rebooting each host in turn loses no request", { timeout: 600_000 }, () =>
    expectNoFailedRequest(async () => {
      for (const node of NODES) {
        await Promise.all([lab.reboot(node), untilBalancerSees(node, "DOWN")]);
        await untilRecovered(node);
      }
    }),
  );
});

test("the balancer leaves a node whose proxy cannot start", async () => {
  const repair = await breakProxy(lab, "n2");
  process.stdout.write(`a node without a proxy was left after ${await untilBalancerSees("n2", "DOWN")} ms\n`);
  await expectNoFailedRequest(async () => {
    await repair();
    await untilBalancerSees("n2", "UP");
  });
});

test("the check stays 200 without a coordinator, without an agent, and without the other node", async () => {
  await expectNoFailedRequest(async () => {
    await coordinator.stop();
    await lab.on("n2", "systemctl stop davit-agent");
    expect(await healthOf("n2")).toBe("200");
    await lab.on("n2", "systemctl start davit-agent");
  });
  await coordinator.start();
  await untilRecovered("n2");
  await lab.cut("n2", "n3");
  onTestFinished(async () => {
    await lab.heal();
  });
  await waitUntil("the nodes miss each other", WAIT_MS, async () => {
    expect([await healthOf("n2"), await healthOf("n3")]).toEqual(["200", "200"]);
    const nodes = await coordinator.get<readonly NodeView[]>("/v1/nodes");
    return nodes.some(({ conditions }) => JSON.stringify(conditions ?? {}).includes("mesh"));
  });
});

test("after a power cut, the balancer leaves the node and the other one serves", async () => {
  await lab.crash("n3");
  process.stdout.write(`a node without power was left after ${await untilBalancerSees("n3", "DOWN")} ms\n`);
  await expectNoFailedRequest(async () => expect(await healthOf("n2")).toBe("200"));
});

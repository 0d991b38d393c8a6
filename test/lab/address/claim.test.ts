// Runs examples/claim-address through the failures that docs/one-address.md lists, on three hosts and with BIND. The
// visitor looks the name up for each request, so the times do not include the record's TTL.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import type { StatusView } from "#contract/monitoring/status.ts";
import { visit } from "../chaos/requests.ts";
import { waitUntil } from "../harness/cluster.ts";
import { exampleBuilder } from "../harness/images/example-builder.ts";
import { testLab } from "../harness/lab.ts";
import { breakProxy } from "../harness/network/break-proxy.ts";
import { MEMBERS, type PairCluster } from "../harness/pair-cluster.ts";
import { startHetznerApi } from "./hetzner-api.ts";
import { NAME_SERVER, newKey, replaceKey, resolveName, startNameServer } from "./name-server.ts";
import { printLogs, recover, SETTLE_MS, startSite, visitDuring } from "./site.ts";

const EXAMPLE = join(import.meta.dirname, "../../../examples/claim-address");
const SERVICE = "claim-address_claim";
const KEY = newKey();
const lab = testLab();
const TOKEN_FILE = join(lab.directory, "claim-token");
let cluster: PairCluster;
/** The host that runs the task at the start of a test. */
let holder: string;

function lookUp(): Promise<string> {
  return resolveName(lab, "web.test");
}

function dnsSettings(): Readonly<Record<string, string>> {
  return { PROVIDER: "nsupdate", CLAIM: "web.test", DNS_SERVER: lab.ip(NAME_SERVER), TOKEN_FILE };
}

async function containerOn(host: string): Promise<string | undefined> {
  return (await lab.containers(host, `davit.service=${SERVICE}`))[0]?.Id;
}

async function taskHost(): Promise<string> {
  const containers = await Promise.all(cluster.nodes.map(containerOn));
  return cluster.nodes.filter((_, at) => containers[at] !== undefined).join();
}

function untilProblem(wanted: string): Promise<number> {
  return waitUntil(`davit reports ${wanted}`, SETTLE_MS, async () => {
    const { problems } = await cluster.coordinator.get<StatusView>("/v1/status");
    return problems.some(({ kind, subject }) => `${kind} ${subject.name}` === wanted);
  });
}

beforeAll(async () => {
  cluster = await startSite(lab);
  await startNameServer(lab, KEY);
  writeFileSync(TOKEN_FILE, KEY);
  const env = { ...(await exampleBuilder(lab, "n1", EXAMPLE)), ...dnsSettings() };
  // The task starts on the primary's host.
  const { primary } = await cluster.untilSettled();
  const others = cluster.nodes.filter((host) => host !== primary);
  for (const host of others) await cluster.coordinator.must(["node", "pause", host]);
  await cluster.coordinator.must(["deploy", "--build"], { cwd: EXAMPLE, env, timeoutMs: 600_000 });
  await visit(await lookUp());
  for (const host of others) await cluster.coordinator.must(["node", "activate", host]);
});
beforeEach(async () => {
  await recover(cluster);
  await waitUntil("one task runs, and the record points to its host", SETTLE_MS, async () => {
    holder = await taskHost();
    return cluster.nodes.includes(holder) && (await lookUp()) === lab.ip(holder);
  });
});
afterEach(async ({ task }) => {
  if (task.result?.state === "fail") await printLogs(cluster, SERVICE);
});
afterAll(() => lab.down());

test("the site is served within 35 s of a power cut of the holder, which is also the primary", async () => {
  expect((await cluster.untilSettled()).primary).toBe(holder);
  const { servedAfterMs } = await visitDuring("power cut of the primary", lookUp, () => lab.crash(holder));
  expect(servedAfterMs).toBeLessThan(35_000);
});

test("the site is served within 35 s of a power cut of the next holder", async () => {
  const { servedAfterMs } = await visitDuring(`power cut of ${holder}`, lookUp, () => lab.crash(holder));
  expect(servedAfterMs).toBeLessThan(35_000);
});

test("the record moves before a holder has shut down", async () => {
  const { longestOutageMs } = await visitDuring("shutdown", lookUp, async () => {
    await lab.stop(holder);
    expect(await lookUp()).not.toBe(lab.ip(holder));
  });
  expect(longestOutageMs).toBeLessThan(2_000);
});

test("a holder that reaches the name server but no other node stops claiming before another begins", async () => {
  for (const host of cluster.nodes) if (host !== holder) await lab.cut(holder, host);
  await waitUntil("the record moves", SETTLE_MS, async () => (await lookUp()) !== lab.ip(holder));
  expect(await containerOn(holder)).toBeUndefined();
  await visit(await lookUp());
});

test("a holder whose proxy cannot start keeps the record, and davit reports its ingress", async () => {
  onTestFinished(await breakProxy(lab, holder));
  await untilProblem(`node_ingress_down ${holder}`);
  expect(await lookUp()).toBe(lab.ip(holder));
});

test("a record that points elsewhere is corrected at the next claim", async () => {
  const update = [`server ${lab.ip(NAME_SERVER)}`, "del web.test A", `add web.test 30 A ${lab.gateway}`, "send"];
  await lab.on(
    holder,
    `docker exec -i ${await containerOn(holder)} nsupdate -k /run/secrets/token <<<'${update.join("\n")}'`,
  );
  const tookMs = await waitUntil("the record is back", SETTLE_MS, async () => (await lookUp()) === lab.ip(holder));
  expect(tookMs).toBeLessThan(35_000);
});

test("the claim of a name that is an alias fails", async () => {
  const command = `docker exec -e CLAIM=alias.test ${await containerOn(holder)} sh /claim/providers/nsupdate.sh`;
  expect(await lab.shell(holder, command)).toMatchObject({ exitCode: 2, stderr: "update failed: YXRRSET\n" });
});

test("without any coordinator the task stops, and the record stays", async () => {
  const { lost } = await visitDuring("coordinators stopped", lookUp, async () => {
    for (const host of MEMBERS) onTestFinished(() => cluster.member(host).start());
    await Promise.all(MEMBERS.map((host) => cluster.member(host).stop()));
    await waitUntil("the task stops", SETTLE_MS, async () => (await taskHost()) === "");
  });
  expect(lost).toBe(0);
  expect(await lookUp()).toBe(lab.ip(holder));
});

test("a revoked key ends the task although the record is right, and davit reports the service", async () => {
  await replaceKey(lab, newKey());
  onTestFinished(() => replaceKey(lab, KEY));
  await untilProblem(`service_degraded ${SERVICE}`);
  const { stdout, stderr } = await cluster.coordinator.cli(["service", "logs", SERVICE]);
  expect(stdout + stderr).toContain("BADSIG");
});

test("hcloud assigns a floating IP only if it points elsewhere, and a wrong name fails the deployment", async () => {
  const token = "t".repeat(64);
  const api = startHetznerApi(lab.gateway, token, cluster.nodes);
  onTestFinished(api.stop);
  writeFileSync(TOKEN_FILE, `${token}\n`);
  const override = join(lab.directory, "claim-override.yaml");
  writeFileSync(override, JSON.stringify({ services: { claim: { environment: { HCLOUD_ENDPOINT: api.url } } } }));
  const argv = ["deploy", "-f", "compose.yaml", "-f", override];
  const env = { PROVIDER: "hcloud", CLAIM: "web", TOKEN_FILE };
  await cluster.coordinator.must(argv, { cwd: EXAMPLE, env });
  const host = await taskHost();
  const claimAgain = `docker exec ${await containerOn(host)} sh /claim/providers/hcloud.sh`;
  await lab.on(host, claimAgain);
  expect(api.assignments).toEqual([host]);
  api.assignments.push(host === "n1" ? "n2" : "n1");
  await lab.on(host, claimAgain);
  expect(api.assignments.at(-1)).toBe(host);
  const mistyped = await cluster.coordinator.cli(argv, { cwd: EXAMPLE, env: { ...env, CLAIM: "wbe" } });
  expect(mistyped.exitCode).not.toBe(0);
  expect(mistyped.stdout + mistyped.stderr).toContain("not found: wbe");
});

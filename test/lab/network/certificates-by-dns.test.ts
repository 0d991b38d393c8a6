// Tests certificates issued through the DNS-01 challenge, with a real ACME server, a real DNS server and a user's hook
// program.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { CertificateView } from "#contract/network/ingress.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { acmeServerOf, startAcmeServer } from "../harness/servers/acme-server.ts";
import { openTxtZone, type TxtZone } from "../harness/servers/txt-zone.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
const { directory, caFile } = acmeServerOf(lab);
let cluster: Cluster;
let zone: TxtZone;

beforeAll(async () => {
  zone = openTxtZone(lab);
  cluster = await startCluster({
    lab,
    nodes: 1,
    up: ["--acme-directory", directory, "--acme-ca", caFile, "--acme-dns-hook", zone.hook],
  });
  await zone.serve();
  await startAcmeServer(lab, { dnsServer: lab.gateway });
});
afterAll(async () => {
  await cluster.down();
  zone.close();
});

async function certificate(host: string): Promise<CertificateView | undefined> {
  const all = await cluster.coordinator.get<readonly CertificateView[]>("/v1/certificates");
  return all.find(({ hosts }) => hosts.includes(host));
}

test("a failing DNS hook is reported with its output; once it works, the wildcard certificate is served and the challenge record is removed", async () => {
  const stack = new LabStack(cluster, "dns");
  zone.fail("the provider is on holiday");
  await stack.mustDeploy({
    web: { image: stack.image("v1"), "x-davit": { ingress: [{ host: "*.dns.example.com", port: 8080 }] } },
  });
  await waitUntil(
    "the failure is told",
    60_000,
    async () => (await certificate("*.dns.example.com"))?.trouble !== undefined,
  );
  const failed = await certificate("*.dns.example.com");
  expect(failed?.state).toBe("failing");
  expect(failed?.trouble).toContain("the DNS hook failed for _acme-challenge.dns.example.com");
  expect(failed?.trouble).toContain("exit code 7: the provider is on holiday");

  zone.fail(undefined);
  await cluster.coordinator.must(["certificate", "renew", failed?.name ?? ""]);
  await waitUntil(
    "the certificate is issued",
    60_000,
    async () => (await certificate("*.dns.example.com"))?.state === "valid",
  );
  const issued = await certificate("*.dns.example.com");
  expect(issued?.source).toBe("acme");
  expect(issued?.trouble).toBeUndefined();
  const at = (host: string): string => `${host}:443:${lab.ip("n1")}`;
  for (const host of ["a.dns.example.com", "b.dns.example.com"])
    await waitUntil(`${host} is served`, 30_000, async () => {
      const answer = runOrThrow(["curl", "-fsS", "--cacert", caFile, "--resolve", at(host), `https://${host}/`]);
      return (await answer.catch(() => "")).includes("version=v1");
    });
  const [present, cleanup] = zone.calls().slice(-2);
  expect(present).toMatch(/^present _acme-challenge\.dns\.example\.com [\w-]{43}$/);
  expect(cleanup).toBe(present?.replace("present", "cleanup"));
  await stack.remove();
});

test("a stack that is removed and deployed three times gets its certificate back, without another order", async () => {
  const stack = new LabStack(cluster, "again");
  const host = "again.example.com";
  const serials = new Set<string>();
  for (let round = 0; round < 4; round++) {
    await stack.mustDeploy({ web: { image: stack.image("v1"), "x-davit": { ingress: [{ host, port: 8080 }] } } });
    const request = ["--cacert", caFile, "--resolve", `${host}:443:${lab.ip("n1")}`, `https://${host}/`];
    // Only the first deployment ends before there is a certificate.
    const retries = round === 0 ? ["--retry", "60", "--retry-delay", "1", "--retry-all-errors"] : [];
    const output = await runOrThrow(["curl", "-fsS", "--write-out", "%{certs}", ...retries, ...request]);
    serials.add(/^Serial Number:.+/m.exec(output)?.[0] ?? expect.fail(output));
    await stack.remove();
    expect(await certificate(host)).toBeUndefined();
  }
  expect(serials.size).toBe(1);
});

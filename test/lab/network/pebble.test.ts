// Tests first certificates against Pebble: directly, and behind a proxy that redirects HTTP to HTTPS as Cloudflare does.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { CertificateView } from "#contract/network/ingress.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type CommandResult, runCommand } from "../harness/run-command.ts";
import { gatewayTlsOf, type Pebble, pebbleDirectoryOf, startPebble } from "../harness/servers/pebble.ts";
import { LabStack } from "../harness/stack.ts";

const [DIRECT, FULL, STRICT] = ["direct.example.com", "full.example.com", "strict.example.com"] as const;
const CURL_UNTRUSTED = 60;

const lab = testLab();
let cluster: Cluster;
let pebble: Pebble;
let proxies: readonly Bun.Server<undefined>[] = [];
let isChallengeExempt = false;

function callNode({ hostname, pathname, protocol }: URL, isVerified: boolean): Promise<CommandResult> {
  const trust = isVerified ? ["--cacert", pebble.rootFile] : ["--insecure"];
  const route = ["--noproxy", "*", "--connect-to", `::${lab.ip("n1")}:`];
  return runCommand(["curl", "-fsS", ...trust, ...route, `${protocol}//${hostname}${pathname}`]);
}

async function proxy(request: Request): Promise<Response> {
  const url = new URL(request.url);
  if (url.protocol === "http:" && !isChallengeExempt)
    return Response.redirect(`https://${url.hostname}${url.pathname}`, 301);
  const { exitCode, stdout } = await callNode(url, url.hostname === STRICT);
  return exitCode === 0 ? new Response(stdout) : new Response("", { status: exitCode === CURL_UNTRUSTED ? 526 : 525 });
}

/** Returns the error of the first order, if it fails. */
async function deployAndOrder(host: string): Promise<string | undefined> {
  const stack = new LabStack(cluster, host.replace(/\..*/, ""));
  await stack.mustDeploy({ web: { image: stack.image("v1"), "x-davit": { ingress: [{ host, port: 8080 }] } } });
  const find = async () =>
    (await cluster.coordinator.get<CertificateView[]>("/v1/certificates")).find(({ name }) => name === host);
  await waitUntil("the order has ended", 60_000, async () =>
    ["valid", "failing"].includes((await find())?.state ?? ""),
  );
  return (await find())?.trouble;
}

async function untilTrusted(host: string): Promise<void> {
  await waitUntil(`${host} has Pebble's certificate`, 60_000, async () =>
    (await callNode(new URL(`https://${host}`), true)).stdout.includes("version=v1"),
  );
}

beforeAll(async () => {
  const { ca, cert, key } = gatewayTlsOf(lab);
  cluster = await startCluster({ lab, nodes: 1, up: ["--acme-directory", pebbleDirectoryOf(lab), "--acme-ca", ca] });
  pebble = await startPebble(lab, { [DIRECT]: lab.ip("n1"), [FULL]: lab.gateway, [STRICT]: lab.gateway });
  proxies = [
    Bun.serve({ hostname: lab.gateway, port: 80, fetch: proxy }),
    Bun.serve({ hostname: lab.gateway, port: 443, fetch: proxy, tls: { cert: Bun.file(cert), key: Bun.file(key) } }),
  ];
});
afterAll(async () => {
  for (const server of proxies) await server.stop(true);
  await cluster.down();
  pebble.stop();
});

test.each([DIRECT, FULL])("%s gets its certificate with the first order", async (host) => {
  expect(await deployAndOrder(host)).toBeUndefined();
  await untilTrusted(host);
});

test("behind a proxy that verifies the node's certificate, the order fails, and the remedy helps", async () => {
  expect(await deployAndOrder(STRICT)).toContain("526");
  expect((await cluster.coordinator.cli(["status"])).stdout).toMatch(/exempt\s+\/\.well-known/);

  isChallengeExempt = true;
  await cluster.coordinator.must(["certificate", "renew", STRICT]);

  await untilTrusted(STRICT);
});

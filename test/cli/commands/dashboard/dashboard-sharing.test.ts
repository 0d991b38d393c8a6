// Tests the commands that enable the dashboard at a host name and invite colleagues, and that no service can take that
// host name.

import { expect, test } from "vitest";
import { RoutesBuilder } from "#coordinator/documents/routes-documents.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { neededCertificates } from "#core/ingress/plan-certificates.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import { createHasher } from "#system/hasher.ts";
import { deploy, refusal, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";

const HOST = "davit.test";

const shopAt = (host: string, more: Partial<IngressSpec> = {}) =>
  stackOf("shop", [{ ...serviceOf("shop", "web"), ingress: [{ host, path: "/", port: 80, tls: "off", ...more }] }]);

async function setUp() {
  const serving = await serve();
  const { model } = serving.backend;
  const nodes = [model.node("n1"), model.node("n2")];
  model.state.certificate.set(HOST, { id: HOST, index: 1, source: "internal", hosts: [HOST], encryptedPem: "x" });
  const run = async (...argv: readonly string[]) => {
    const cli = new Harness({ client: serving.client });
    return { code: await cli.run("dashboard", ...argv), stdout: cli.stdout, stderr: cli.stderr };
  };
  return { ...serving, model, nodes, run };
}

test("the dashboard is disabled by default, and one command enables or disables it", async () => {
  const { run, model } = await setUp();
  expect((await run("status")).stdout).toContain("is disabled");
  expect(await run("enable", HOST)).toMatchObject({ code: 0, stdout: `the dashboard is at https://${HOST}\n` });
  expect([...neededCertificates(model.state).keys()]).toEqual([HOST]);
  expect((await run("status")).stdout).toMatch(/n1 +serving/);
  for (let round = 0; round < 2; round++) expect((await run("disable")).code).toBe(0);
  expect(neededCertificates(model.state).size).toBe(0);
});

test("`davit dashboard enable` names the nodes that do not serve the dashboard, and fails if no node serves it or no certificate is issued", async () => {
  const { run, backend, nodes, model } = await setUp();
  const tooOld = { state: "unavailable", reason: "its agent is too old" } as const;
  backend.dashboardStatusOn = (id) => (id === nodes[0] ? { state: "serving" } : tooOld);
  expect((await run("enable", HOST)).stderr).toContain("warning: n2 does not serve it: its agent is too old");
  backend.dashboardStatusOn = () => tooOld;
  expect(await run("enable", HOST)).toMatchObject({ code: 5, stdout: "" });
  model.state.certificate.set(HOST, { id: HOST, index: 1, source: "acme", hosts: [HOST], lastError: "no address" });
  expect((await run("enable", HOST)).stderr).toContain("it has no certificate: no address");
});

test.each([
  [["https://davit.test"], "is a URL"],
  [["*.davit.test"], "is a wildcard"],
  [[HOST, "--certificate", "mine"], "there is no certificate 'mine'"],
  [[HOST, "--certificate", "mine", "--tls", "auto"], "either --tls or --certificate"],
])("davit dashboard enable %j is refused", async (argv, reason) => {
  const { run, client } = await setUp();
  expect((await run("enable", ...argv)).stderr).toContain(reason);
  expect((await client("GET /v1/dashboard")).enabled).toBe(false);
});

test("a service and the dashboard cannot share a host name or the ports of the ingress, in either order", async () => {
  const { run, client } = await setUp();
  await deploy(client, shopAt(HOST, { path: "/session" }));
  expect((await run("enable", HOST)).stderr).toContain(`shop_web has a route at ${HOST}`);
  await deploy(client, shopAt("shop.test"));
  expect((await run("enable", HOST)).code).toBe(0);
  const ports = [{ target: 80, published: { from: 443, to: 443 }, protocol: "tcp", mode: "ingress" }] as const;
  for (const change of [
    () => deploy(client, shopAt(HOST, { path: "/session" })),
    () => deploy(client, shopAt(HOST, { protocol: "tcp" })),
    () => deploy(client, stackOf("shop", [serviceOf("shop", "web", { template: { ports } })])),
    () => client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} }),
  ])
    expect((await refusal(change())).message).toContain("the dashboard");
});

test("nodes receive no service's ingress route for the dashboard's host name, even if the cluster state contains such a route", async () => {
  const { client, model } = await setUp();
  await deploy(client, shopAt(HOST, { path: "/session" }));
  const documents = new RoutesBuilder(createHasher(), model.state, (encrypted) => encrypted);
  const routes = () =>
    Object.values(documents.sections(model.state)).flatMap(({ content }) =>
      content.kind === "ingress" ? content.routes.map(({ path }) => `${content.name} ${path}`) : [],
    );
  expect(routes()).toEqual(["shop_web /session"]);
  const record = { ...clusterOf(model.state), dashboard: { host: HOST, tls: "auto" } } as const;
  model.state.cluster.set(record.id, record);
  documents.trackChanges([{ op: "put", kind: "cluster", record }], model.state);
  expect(routes()).toEqual(["-dashboard /"]);
});

test("davit dashboard invite creates a token or uses the existing one, but never one with other rights than requested", async () => {
  const { run, client } = await setUp();
  expect((await run("invite", "ann")).stderr).toContain("the dashboard is disabled");
  await run("enable", HOST);
  expect((await run("invite", "ann", "--link-expires", "31d")).stderr).toContain("within 30 days");
  expect(await client("GET /v1/tokens")).toEqual([]);
  const flags = ["--role", "deployer", "--stack", "shop"];
  expect((await run("invite", "ann", ...flags)).stdout).toMatch(/^https:\/\/davit\.test\/#invitation=\w{48}\n$/);
  for (const same of [[], flags])
    expect((await run("invite", "ann", ...same)).stderr).toContain("using the existing token ann (deployer of shop)");
  expect((await run("invite", "ann")).stderr).toContain("can become root");
  for (const other of [["--role", "viewer"], flags.slice(0, 2), ["--expires", "1h"]])
    expect((await run("invite", "ann", ...other)).stderr).toContain("there is already a token ann (deployer of shop)");
});

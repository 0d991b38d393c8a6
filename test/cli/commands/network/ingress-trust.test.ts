// Tests `davit ingress trust`, from the command line to the routes that nodes get.

import { expect, test } from "vitest";
import { buildMeshSection } from "#core/routes/cluster-routes.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

async function setUp() {
  const { backend, client, clientOf } = await serve();
  const trust = async (argv: readonly string[], as = client): Promise<string> => {
    const cli = new Harness({ client: as });
    await cli.run("ingress", "trust", ...argv);
    return cli.stdout + cli.stderr;
  };
  return { backend, clientOf, trust, inRoutes: () => buildMeshSection(backend.world().state)?.trustedProxies };
}

test("only an admin replaces or empties the trusted list, and the nodes' routes follow", async () => {
  const { trust, clientOf, inRoutes } = await setUp();
  expect(await trust(["10.0.0.2"], await clientOf("deployer"))).toContain("permission denied");
  await trust(["10.0.0.2", "2001:db8::/64", "--proxy-protocol"]);
  expect(await trust([])).toContain("the PROXY protocol from 10.0.0.2, 2001:db8::/64");
  expect(await trust(["10.0.0.3/32"])).toMatch(
    /no longer trust 10.0.0.2, 2001:db8::.64, and no longer accept the PROXY.*::.64 10.0.0.3.32 --proxy-protocol/s,
  );
  expect(inRoutes()?.proxyProtocol).toBe(true);
  await trust(["10.0.0.3/32", "--yes"]);
  expect(inRoutes()).toEqual({ addresses: ["10.0.0.3/32"], proxyProtocol: false });
  expect([await trust(["--none"]), inRoutes()]).toEqual([expect.stringContaining("no load balancer"), undefined]);
});

test("a trusted network leaves out a node, unless the node's own address is listed", async () => {
  const { backend, trust, inRoutes } = await setUp();
  const id = backend.model.node("inside");
  const host = backend.world().state.node.get(id)?.address.host ?? "";
  await trust(["10.0.0.0/24"]);
  expect(inRoutes()?.except).toContain(host);
  await trust(["10.0.0.0/24", host]);
  expect(inRoutes()?.except ?? []).not.toContain(host);
});

test.each([
  [["0.0.0.0/0"], "every client could choose its address"],
  [["::/0"], "every client could choose its address"],
  [["::/1"], "a large part of the internet"],
  [["2000::/3"], "a large part of the internet"],
  [["128.0.0.0/1"], "a large part of the internet"],
  [["::ffff:10.0.0.7"], "would also match IPv4 clients"],
  [["10.0.0.0/8"], "containers have addresses in"],
  [["lb.example.com"], "is not an IP address"],
  [["--proxy-protocol"], "needs 1 to 200 addresses"],
  [["--none", "10.0.0.2"], "--none takes no addresses"],
])("`davit ingress trust` refuses %j", async (argv, message) => {
  const { trust, inRoutes } = await setUp();
  expect([await trust(argv), inRoutes()]).toEqual([expect.stringContaining(message), undefined]);
});

test("the networks of a CDN, and large private ones, can be trusted", async () => {
  const { trust } = await setUp();
  expect(await trust(["104.64.0.0/10", "2a06:98c0::/29", "fc00::/7"])).toMatch(/^the ingress trusts/);
});

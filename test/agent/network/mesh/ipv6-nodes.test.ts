// Tests how a node with an IPv6 address appears in the routes, and in the mesh and the packet rules of each node.

import { expect, test } from "vitest";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { buildMeshSection } from "#core/routes/cluster-routes.ts";
import { serve } from "#test/api/serving.ts";
import { planFirewall } from "#workers/agent/network/firewall/plan-firewall.ts";
import { planMesh } from "#workers/agent/network/mesh/plan-mesh.ts";
import { chooseAddress, usableEndpoints } from "#workers/agent/network/mesh/underlay.ts";
import type { RunHostCommand } from "#workers/agent/os/run-command.ts";
import { viewOf } from "../firewall/views.ts";
import { meshOf, meshWithSites } from "../network-fixtures.ts";

const ENDPOINTS = new Map([
  ["n1", "192.0.2.1"],
  ["n2", "2001:db8::2"],
  ["n3", "2001:db8::3"],
]);

test("a node's IPv6 address is sent in brackets, and is refused in a cluster without encryption", async () => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  const setHost = (host: string) => client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { meshEndpoint: { host } } });
  await setHost("2001:db8::1");
  const { state } = backend.model;
  const cluster = clusterOf(state);
  expect(buildMeshSection(state)?.nodes[0]?.endpoint.host).toBe("[2001:db8::1]");
  state.cluster.set(cluster.id, { ...cluster, encryption: "off" });
  await expect(setHost("2001:db8::2")).rejects.toThrow("nodes without encryption connect to each other with IPv4");
});

test("WireGuard gets a peer's IPv6 address, and the IPv4 packet rules do not", () => {
  const plan = planMesh(meshOf(3), "n1", { smallestMtu: 1_500, endpoints: ENDPOINTS, reversePathFilter: 0 });
  expect(plan?.wireguard?.peers[0]?.endpoint).toBe("[2001:db8::2]:51820");
  const underlay = planFirewall(viewOf([]), { underlayAddresses: ENDPOINTS }).sets.get("underlay");
  expect([...(underlay?.elements.keys() ?? [])]).toEqual(["192.0.2.1"]);
});

test.each([
  { nodeId: "n1", routesTo: /\./, encryption: "wireguard", expected: ["n1"] },
  { nodeId: "n1", routesTo: /./, encryption: "wireguard", expected: ["n1", "n2", "n3"] },
  { nodeId: "n1", routesTo: /./, encryption: "off", expected: ["n1"] },
  { nodeId: "n2", routesTo: /:/, encryption: "wireguard", expected: ["n2", "n3"] },
] as const)(
  "node $nodeId with routes to $routesTo and the encryption $encryption uses the endpoints of $expected",
  async ({ nodeId, routesTo, encryption, expected }) => {
    const run: RunHostCommand = (argv) =>
      Promise.resolve({ exitCode: routesTo.test(argv.at(-1) ?? "") ? 0 : 2, stdout: "", stderr: "" });
    const usable = await usableEndpoints(run, ENDPOINTS, { ...meshOf(3), encryption }, nodeId);
    expect([...usable.keys()]).toEqual(expected);
  },
);

test("an edge node keeps a gateway's address while it has no route there", async () => {
  const endpoints = new Map([...ENDPOINTS, ["n6", "192.168.1.6"]]);
  const run: RunHostCommand = () => Promise.resolve({ exitCode: 2, stdout: "", stderr: "" });
  expect((await usableEndpoints(run, endpoints, meshWithSites(), "n6")).get("n2")).toBe("2001:db8::2");
});

test.each([
  { records: ["192.0.2.1", "2001:db8::1"], routesTo: /./, expected: "192.0.2.1" },
  { records: ["192.0.2.1", "2001:db8::1"], routesTo: /:/, expected: "2001:db8::1" },
  { records: ["192.0.2.1", "2001:db8::1"], routesTo: /none/, expected: "192.0.2.1" },
  { records: ["2001:db8::1"], routesTo: /none/, expected: "2001:db8::1" },
  { records: [], routesTo: /./, expected: undefined },
])(
  "a host with routes to $routesTo resolves a name with $records to $expected",
  async ({ records, routesTo, expected }) => {
    const addressOf = async (family: 4 | 6) =>
      records.find((address) => address.includes(":") === (family === 6)) ?? Promise.reject(new Error("not found"));
    expect(await chooseAddress(addressOf, async (address) => routesTo.test(address))).toBe(expected);
  },
);

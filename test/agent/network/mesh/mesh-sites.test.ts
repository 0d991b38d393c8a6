// Tests the mesh of a cluster with edge nodes: which nodes are WireGuard peers, and how the others reach each other.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { isMissedLink, nextHopOf } from "#core/mesh/paths.ts";
import type { MeshNode, MeshRoutes } from "#core/model/network/routes.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { MeshController } from "#workers/agent/network/mesh/mesh-controller.ts";
import { type MeshPlan, planMesh, renderWireguardConfig } from "#workers/agent/network/mesh/plan-mesh.ts";
import { parseRoutes } from "#workers/agent/network/mesh/read-state.ts";
import { EndpointResolver } from "#workers/agent/network/mesh/underlay.ts";
import { NetworkStages } from "#workers/agent/network/network-driver.ts";
import { meshNode, meshWithSites } from "../network-fixtures.ts";

function planOf(nodeId: string, mesh = meshWithSites()): MeshPlan {
  const endpoints = new Map(mesh.nodes.map((node) => [node.nodeId, `192.0.2.${node.number}`]));
  return planMesh(mesh, nodeId, { endpoints, smallestMtu: 1_500, reversePathFilter: 0 }) ?? expect.fail("no plan");
}

/** Returns, for each peer, the numbers of the nodes whose packets it carries. */
function carriedNodes(nodeId: string, mesh = meshWithSites()): Record<string, string> {
  const numbers = (allowedIps: readonly string[]): string =>
    allowedIps.flatMap((range) => /^10\.210\.(\d+)\.0\/24$/.exec(range)?.[1] ?? []).join(" ");
  const peers = planOf(nodeId, mesh).wireguard?.peers ?? [];
  return Object.fromEntries(peers.map(({ publicKey, allowedIps }) => [publicKey, numbers(allowedIps)]));
}

function configOf(nodeId: string): string {
  return renderWireguardConfig(planOf(nodeId).wireguard ?? expect.fail("no WireGuard"), "secret=");
}

test("nodes are peers within a site and with gateways, and reach all other nodes through the relay", () => {
  expect(carriedNodes("n4")).toEqual({ "key1=": "1 3 6", "key2=": "2", "key5=": "5" });
  expect(carriedNodes("n3")).toEqual({ "key1=": "1 4 5 6", "key2=": "2" });
  expect(carriedNodes("n2")).toEqual({ "key1=": "1", "key3=": "3", "key4=": "4", "key5=": "5", "key6=": "6" });
});

test("both ends of a relayed connection follow a change of the relay", () => {
  const mesh = meshWithSites({ relay: asId<"node">("n2") });
  expect(carriedNodes("n6", mesh)).toEqual({ "key1=": "1", "key2=": "2 3 4 5" });
  expect(carriedNodes("n3", mesh)).toEqual({ "key1=": "1", "key2=": "2 4 5 6" });
});

/** Returns the mesh in which n4 reaches only the gateway n1, and n6 only n2. */
function meshWithMissedGateways(): MeshRoutes {
  const only: Record<string, string> = { n4: "n1", n6: "n2" };
  const nodes = meshWithSites().nodes.map((node) =>
    node.name in only ? { ...node, onlyGateways: [asId<"node">(only[node.name] ?? "")] } : node,
  );
  return meshWithSites({ nodes });
}

test("an edge node and a gateway that it does not reach use another gateway, until they have a handshake", () => {
  const mesh = meshWithMissedGateways();
  expect(carriedNodes("n6", mesh)).toEqual({ "key1=": "", "key2=": "1 2 3 4 5" });
  expect(carriedNodes("n1", mesh)).toEqual({ "key2=": "2 6", "key3=": "3", "key4=": "4", "key5=": "5", "key6=": "" });
  const underlay = { endpoints: new Map(), smallestMtu: 1_500, reversePathFilter: 0, workingLinks: ["n1"] };
  expect(planMesh(mesh, "n6", underlay)?.wireguard?.peers[0]?.allowedIps).toEqual(["10.210.0.1/32", "10.210.1.0/24"]);
});

test("whichever gateways the edge nodes reach, each pair of nodes has one working way for both directions", async () => {
  const gateways = [1, 2, 3].map((number) => meshNode(number, { gateway: { host: "vps", port: 51_820 } }));
  const ids = gateways.map(({ nodeId }) => nodeId);
  const reached = fc.array(fc.subarray(ids, { minLength: 1 }), { minLength: 3, maxLength: 3 });
  const check = (lists: readonly (typeof ids)[], relay: (typeof ids)[number]): void => {
    const devices = lists.map((onlyGateways, at) => meshNode(5 + at, { site: at === 0 ? "a" : "b", onlyGateways }));
    const mesh = meshWithSites({ relay, nodes: [...gateways, meshNode(4), ...devices] });
    const wayBetween = (from: MeshNode, to: MeshNode): readonly string[] => {
      if (from === to) return [to.name];
      const hop = nextHopOf(mesh, from, to) ?? expect.fail("no next hop");
      expect(isMissedLink(from, hop)).toBe(false);
      return [from.name, ...wayBetween(hop, to)];
    };
    for (const a of mesh.nodes)
      for (const b of mesh.nodes) expect(wayBetween(a, b)).toEqual(wayBetween(b, a).toReversed());
  };
  await fc.assert(fc.property(reached, fc.constantFrom(...ids), check), { seed: 1 });
});

test("an edge node sends keep-alives to a gateway's public port, and the gateway has no address for it and sends none", () => {
  expect(configOf("n6")).toContain("Endpoint = 192.0.2.1:4500\nPersistentKeepalive = 10\n");
  expect(configOf("n1")).toContain("AllowedIPs = 10.210.0.6/32, 10.210.6.0/24\nPersistentKeepalive = 0\n");
});

test("routes to other sites have an MTU of 1280, also with the tunnel's header", () => {
  const plan = planOf("n4");
  const listed = { dst: "10.210.3.0/24", dev: "davit-wg", prefsrc: "10.210.0.4", metrics: [{ mtu: 1_280 }] };
  expect(plan.routes.filter((route) => route.startsWith("10.210.3.0"))).toEqual([
    ...parseRoutes(JSON.stringify([listed])),
    "10.210.3.0/24 via 10.210.0.3 dev davit-vx mtu 1230 table 7300",
  ]);
  expect(plan.routes).toContain("10.210.5.0/24 dev davit-wg src 10.210.0.4 table 254");
});

test("a name whose address is to be kept is looked up only once", async () => {
  let lookups = 0;
  const resolver = new EndpointResolver(() => Promise.resolve(`192.0.2.${++lookups}`), silentLog);
  const nodes = [meshNode(1, { endpoint: { host: "one.example", port: 51_820 } })];
  const resolve = async (keeps: boolean) => (await resolver.resolveAll(nodes, () => keeps)).get("n1");
  expect([await resolve(true), await resolve(true), await resolve(false)]).toEqual([
    "192.0.2.1",
    "192.0.2.1",
    "192.0.2.2",
  ]);
});

test("an edge node leaves its mesh as it is, and reports a problem, if its routes name no gateway", async () => {
  const controller = new MeshController({
    run: (argv) => expect.fail(`it ran ${argv.join(" ")}`),
    clock: new FakeClock(),
    lookup: () => Promise.resolve(undefined),
    log: silentLog,
    keyPath: "/nowhere/mesh.key",
    directory: "/nowhere/mesh",
    wireguardDirectory: "/nowhere/wireguard",
    isCoordinatorConnected: () => true,
    unitDirectory: "/nowhere",
    recheckIntervalMs: 25_000,
  });
  await controller.applyMeshOnly(meshWithSites({ nodes: [meshNode(1), meshNode(4, { site: "shop" })] }), "n4");
  expect(controller.reportedProblem).toContain("the cluster has no gateway");
});

test("an edge node without assignments sets up its mesh, and tries again after a failure", async () => {
  const clock = new FakeClock();
  let attempts = 0;
  const stages = new NetworkStages({
    controllers: [
      {
        name: "mesh",
        apply: () => expect.fail("there is no view"),
        applyMeshOnly: () => (++attempts === 1 ? Promise.reject(new Error("no uplink")) : Promise.resolve()),
        remove: () => Promise.resolve(),
      },
    ],
    clock,
    log: silentLog,
    input: () => undefined,
    edgeMesh: () => ({ mesh: meshWithSites(), nodeId: "n4" }),
    onChange: () => undefined,
    onControllerApplied: () => undefined,
  });
  stages.wake();
  await clock.advance(1);
  expect(stages.problem).toBe("mesh: no uplink");
  await clock.advance(1_000);
  expect([attempts, stages.problem, stages.appliedVersion]).toEqual([2, undefined, undefined]);
});

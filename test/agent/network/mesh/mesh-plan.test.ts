// Tests the kernel configuration that is planned for the mesh: golden files for the first setup, and the changes from
// an existing state.

import { describe, expect, test } from "vitest";
import { planMeshCommands, planMeshRemoval, wireguardDiffersFromPlan } from "#workers/agent/network/mesh/changes.ts";
import { renderPacketRules } from "#workers/agent/network/mesh/packet-rules.ts";
import {
  type MeshPlan,
  planMesh,
  renderWireguardConfig,
  type Underlay,
} from "#workers/agent/network/mesh/plan-mesh.ts";
import { EMPTY_STATE, type MeshState } from "#workers/agent/network/mesh/read-state.ts";
import { renderSetupFiles, renderUnit } from "#workers/agent/network/mesh/wireguard-unit.ts";
import { meshNode, meshOf } from "../network-fixtures.ts";

const underlay: Underlay = {
  smallestMtu: 1_500,
  endpoints: new Map([
    ["n1", "192.0.2.1"],
    ["n2", "192.0.2.2"],
    ["n3", "192.0.2.3"],
  ]),
  reversePathFilter: 0,
};

function planned(mesh = meshOf(3), below: Underlay = underlay): MeshPlan {
  const plan = planMesh(mesh, "n1", below);
  if (plan === undefined) throw new Error("nothing planned");
  return plan;
}

/** Returns the kernel state after the plan has been applied. */
function stateOf(plan: MeshPlan): MeshState {
  const link = (mtu: number, address: string): MeshState["wireguardLink"] => ({ mtu, address, isUp: true });
  return {
    wireguardLink: plan.wireguard === undefined ? undefined : link(plan.wireguard.mtu, ""),
    vxlanLink: link(plan.tunnel.mtu, plan.tunnel.macAddress),
    wireguard: undefined,
    addresses: new Set(plan.addresses),
    routes: new Set(plan.routes),
    rules: new Set(plan.rules),
    neighbours: new Set(plan.neighbours),
    fdbEntries: new Set(plan.fdbEntries),
  };
}

describe("the mesh with encryption", () => {
  test("the commands that set up an encrypted mesh from scratch match their golden file", async () => {
    const changes = planMeshCommands(planned(), EMPTY_STATE);
    await expect(`${changes.ip.join("\n")}\n---\n${changes.bridge.join("\n")}\n`).toMatchFileSnapshot(
      "../../../golden/mesh-wireguard.txt",
    );
  });

  test("the WireGuard config for wg syncconf lists every other node as a peer", () => {
    const wireguard = planned().wireguard;
    expect(wireguard === undefined ? "" : renderWireguardConfig(wireguard, "secret=")).toBe(
      "[Interface]\nPrivateKey = secret=\nListenPort = 51820\n\n" +
        "[Peer]\nPublicKey = key2=\nAllowedIPs = 10.210.0.2/32, 10.210.2.0/24\nEndpoint = 192.0.2.2:51820\nPersistentKeepalive = 25\n\n" +
        "[Peer]\nPublicKey = key3=\nAllowedIPs = 10.210.0.3/32, 10.210.3.0/24\nEndpoint = 192.0.2.3:51820\nPersistentKeepalive = 25\n",
    );
  });

  test("the WireGuard config omits a node without a key, and lists a node without an endpoint if its name does not resolve", () => {
    const { meshKey: _, ...keyless } = meshNode(2);
    const mesh = meshOf(3, { nodes: [meshNode(1), keyless, meshNode(3)] });
    const endpoints = new Map([["n1", "192.0.2.1"]]);
    expect(planned(mesh, { ...underlay, endpoints }).wireguard?.peers).toEqual([
      { publicKey: "key3=", path: "site", allowedIps: ["10.210.0.3/32", "10.210.3.0/24"] },
    ]);
  });

  test("the mesh MTUs follow the host link: 1420 and 1370 on Ethernet, more with jumbo frames, and at least 1280 for WireGuard", () => {
    const sizes = (smallestMtu: number): unknown => {
      const plan = planned(meshOf(2), { ...underlay, smallestMtu });
      return [plan.wireguard?.mtu, plan.tunnel.mtu];
    };
    expect(sizes(1_500)).toEqual([1_420, 1_370]);
    expect(sizes(9_000)).toEqual([8_920, 8_870]);
    expect(sizes(1_300)).toEqual([1_280, 1_230]);
  });
});

describe("the mesh without encryption", () => {
  test("the commands that set up an unencrypted mesh from scratch match their golden file", async () => {
    const changes = planMeshCommands(planned(meshOf(3, { encryption: "off" })), EMPTY_STATE);
    await expect(`${changes.ip.join("\n")}\n---\n${changes.bridge.join("\n")}\n`).toMatchFileSnapshot(
      "../../../golden/mesh-off.txt",
    );
  });

  test("an unencrypted mesh omits a node whose name does not resolve", () => {
    const endpoints = new Map([["n3", "192.0.2.3"]]);
    const plan = planned(meshOf(3, { encryption: "off" }), { ...underlay, endpoints });
    expect(plan.fdbEntries).toEqual(["02:64:76:00:00:03 dst 192.0.2.3"]);
    expect(plan.routes.some((route) => route.includes("10.210.2.0"))).toBe(false);
  });
});

describe("changes to an existing mesh", () => {
  test("no mesh changes are planned when the kernel's network state already matches the desired state", () => {
    for (const encryption of ["wireguard", "off"] as const) {
      const plan = planned(meshOf(3, { encryption }));
      expect(planMeshCommands(plan, stateOf(plan))).toEqual({ ip: [], bridge: [] });
    }
  });

  test("removing a node from the mesh deletes its routes, rules and addresses and leaves those of other nodes alone", () => {
    const changes = planMeshCommands(planned(meshOf(2)), stateOf(planned()));
    expect([...changes.ip, ...changes.bridge].every((line) => / del /.test(line) && !line.includes("10.210.2."))).toBe(
      true,
    );
    expect(changes.ip).toHaveLength(6);
    expect(changes.bridge).toEqual(["fdb del 02:64:76:00:00:03 dst 10.210.0.3 dev davit-vx self"]);
  });

  test("a changed mesh route is replaced atomically instead of being deleted and added", () => {
    const plan = planned();
    const old = new Set([...plan.routes].map((route) => route.replace("src 10.210.0.1", "src 10.210.0.9")));
    const lines = planMeshCommands(plan, { ...stateOf(plan), routes: old }).ip;
    expect(lines.every((line) => line.startsWith("route replace"))).toBe(true);
    expect(lines.length).toBeGreaterThan(0);
  });

  test("an MTU change does not set the tunnel's MAC address again, which would drop its neighbour entries", () => {
    const smaller = planned(meshOf(3), { ...underlay, smallestMtu: 1_400 });
    expect(planMeshCommands(smaller, stateOf(planned())).ip).toEqual([
      "link set davit-vx mtu 1270 up",
      "link set davit-wg mtu 1320 up",
    ]);
  });

  test("when the tunnel's MAC address changes, the agent adds the neighbour entries again and does not try to delete those the kernel has dropped", () => {
    const vxlanLink = { mtu: 1_370, address: "02:00:00:00:00:09", isUp: true };
    const lines = planMeshCommands(planned(meshOf(2)), { ...stateOf(planned()), vxlanLink }).ip;
    expect(lines.filter((line) => /^(link|neigh) /.test(line))).toEqual([
      "link set davit-vx address 02:64:76:00:00:01 mtu 1370 up",
      "neigh replace 10.210.0.2 lladdr 02:64:76:00:00:02 dev davit-vx nud permanent",
    ]);
  });

  test("turning on mesh encryption keeps the tunnel's address, so its routes stay", () => {
    const off = planned(meshOf(3, { encryption: "off" }));
    const lines = planMeshCommands(planned(), stateOf(off)).ip;
    expect(lines.some((line) => line.startsWith("addr del"))).toBe(false);
  });

  test("removing the mesh deletes all of davit's rules, routes and links", () => {
    const lines = planMeshRemoval(stateOf(planned()));
    expect(lines.slice(-2)).toEqual(["link del davit-vx", "link del davit-wg"]);
    expect(lines.filter((line) => line.startsWith("rule del"))).toHaveLength(4);
  });

  test("WireGuard counts as out of date when its key, port or peers differ from the desired ones, but not when a peer's endpoint has roamed", () => {
    const wireguard = planned().wireguard;
    if (wireguard === undefined) throw new Error("no wireguard");
    const peers = new Map(
      wireguard.peers.map(({ publicKey, allowedIps }) => [
        publicKey,
        {
          allowedIps: allowedIps.toSorted(),
          endpoint: "203.0.113.9:4000",
          handshakeAt: 0,
          receivedBytes: 0,
          sentBytes: 0,
        },
      ]),
    );
    const there = { publicKey: "own=", port: 51_820, peers };
    expect(wireguardDiffersFromPlan(wireguard, "own=", there)).toBe(false);
    expect(wireguardDiffersFromPlan(wireguard, "other=", there)).toBe(true);
    expect(wireguardDiffersFromPlan(wireguard, "own=", { ...there, port: 1 })).toBe(true);
    expect(wireguardDiffersFromPlan(wireguard, "own=", { ...there, peers: new Map([...peers].slice(1)) })).toBe(true);
    expect(wireguardDiffersFromPlan(wireguard, "own=", undefined)).toBe(true);
  });
});

test("rp_filter on davit's links is loose when the host's filter is strict, and off otherwise", () => {
  const path = "net/ipv4/conf/davit-vx/rp_filter";
  expect(planned().sysctls[path]).toBe("0");
  expect(planned(meshOf(2), { ...underlay, reversePathFilter: 1 }).sysctls[path]).toBe("2");
});

test("a node that is not in the mesh yet gets no mesh plan", () => {
  expect(planMesh(meshOf(2), "n9", underlay)).toBeUndefined();
});

test("the mesh's packet rules, systemd unit and setup script match their golden file", async () => {
  const changes = planMeshCommands(planned(meshOf(2)), EMPTY_STATE);
  const texts = [
    renderPacketRules(meshOf(3), "n1", underlay),
    renderPacketRules(meshOf(3, { encryption: "off" }), "n1", underlay),
    renderPacketRules(meshOf(1, { encryption: "off" }), "n1", underlay),
    renderUnit("/var/lib/davit/mesh", "/var/lib/davit/mesh/wireguard.conf"),
    renderSetupFiles(changes)["ip.batch"],
    renderSetupFiles(changes)["bridge.batch"],
  ];
  await expect(texts.join("\n=====\n")).toMatchFileSnapshot("../../../golden/mesh-texts.txt");
});

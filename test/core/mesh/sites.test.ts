// Tests what the coordinator decides about the mesh between sites: the relay, and who is at fault for a broken link.

import { expect, test } from "vitest";
import type { NodeId } from "#core/base/ids.ts";
import { findMeshFaults } from "#core/mesh/mesh-faults.ts";
import type { NodeStatus } from "#core/model/records.ts";
import { buildMeshSection } from "#core/routes/cluster-routes.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

function cluster() {
  const model = new WorldModel();
  const report = (id: NodeId, changes: Partial<NodeStatus>) =>
    model.state.nodeStatus.set(id, { ...(model.state.nodeStatus.get(id) ?? expect.fail("no status")), ...changes });
  const gateway = (name: string) => {
    const id = model.node(name);
    model.state.node.set(id, { ...(model.state.node.get(id) ?? expect.fail("no node")), gateway: { host: name } });
    report(id, { meshKey: `key of ${name}` });
    return id;
  };
  const [one, two, device] = [gateway("one"), gateway("two"), model.edgeNode("pi", "shop")];
  const lose = (id: NodeId) => {
    model.run(1_000);
    model.lose(id);
  };
  return { model, one, two, device, report, lose, relay: () => buildMeshSection(model.state)?.relay };
}

test("the relay changes when it is lost, and not when another gateway comes back or all are lost", () => {
  const { model, one, two, lose, relay } = cluster();
  expect(relay()).toBe(one);
  lose(one);
  expect(relay()).toBe(two);
  model.reconnect(one);
  expect(relay()).toBe(two);
  lose(one);
  lose(two);
  expect(relay()).toBe(two);
  model.reconnect(one);
  expect(relay()).toBe(one);
});

test("a gateway is not the relay if edge nodes reach only another one, or if its mesh is broken", () => {
  const { one, two, device, report, relay } = cluster();
  report(device, { reachedGateways: [{ nodeId: two, endpoint: { host: "two", port: 51_820 } }] });
  expect(relay()).toBe(two);
  report(two, { meshCheck: { hasSetupFailed: true, unreachablePeers: [] } });
  expect(relay()).toBe(one);
});

test("an edge node keeps the mesh key of its join, whatever it reports", () => {
  const { model, device, report } = cluster();
  report(device, { meshKey: "key of one" });
  expect(buildMeshSection(model.state)?.nodes.find(({ nodeId }) => nodeId === device)?.meshKey).toBe("key of pi");
});

test("a broken link between sites is no node's fault, and one inside a site is", () => {
  const { model, one, two, device, report } = cluster();
  report(device, { meshCheck: { hasSetupFailed: false, unreachablePeers: [one] } });
  report(two, { meshCheck: { hasSetupFailed: false, unreachablePeers: [] } });
  report(one, { meshCheck: { hasSetupFailed: false, unreachablePeers: [device, two] } });
  expect([...findMeshFaults(model.world()).keys()]).toEqual([two]);
});

test("the mesh names an edge node's gateways only if it has reached some, but not all, of those that work", () => {
  const { model, one, two, device, report, lose } = cluster();
  const onlyGateways = () => buildMeshSection(model.state)?.nodes.find(({ site }) => site)?.onlyGateways;
  expect(onlyGateways()).toBeUndefined();
  report(device, { reachedGateways: [{ nodeId: two, endpoint: { host: "two", port: 51_820 } }] });
  expect(onlyGateways()).toEqual([two]);
  lose(two);
  expect(onlyGateways()).toBeUndefined();
  model.reconnect(two);
  lose(one);
  expect(onlyGateways()).toBeUndefined();
});

test("a broken link to a node with an IPv6 address is reported with the node that may lack IPv6", () => {
  const { model, one, two, report } = cluster();
  model.state.node.set(two, {
    ...(model.state.node.get(two) ?? expect.fail("no node")),
    meshEndpoint: { host: "fd00::2" },
  });
  report(two, { meshCheck: { hasSetupFailed: false, unreachablePeers: [] } });
  report(one, { meshCheck: { hasSetupFailed: false, unreachablePeers: [two] } });
  expect(findMeshFaults(model.world()).get(two)).toContain("check that IPv6 works on one");
});

test("a broken link inside an edge site is reported with the advice to check the site", () => {
  const { model, device, report } = cluster();
  const other = model.edgeNode("pi2", "shop");
  report(other, { meshCheck: { hasSetupFailed: false, unreachablePeers: [] } });
  report(device, { meshCheck: { hasSetupFailed: false, unreachablePeers: [other] } });
  expect(findMeshFaults(model.world()).get(other)).toContain("nodes of site shop are in one local network");
});

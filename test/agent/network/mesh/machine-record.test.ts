// Tests how the agent tells a clone of its node from the node itself after a change of address or hardware.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { detectClone, type Machine } from "#workers/agent/network/mesh/machine-record.ts";

const ORIGINAL = { firmwareId: "uuid-1" as string | undefined, mac: "02:00:00:00:00:01", address: "192.0.2.1" };
const NEW_HARDWARE = { firmwareId: "uuid-2", mac: "02:00:00:00:00:02" };
const NEW_ADDRESS = { address: "192.0.2.2" };
type Changes = Partial<typeof ORIGINAL>;

function machine(changes: Changes): Machine {
  const { firmwareId, mac, address } = { ...ORIGINAL, ...changes };
  const links = new Map([
    ["eth0", { address: mac, addresses: [`${address}/24`] }],
    ["docker0", { address: "02:42:00:00:00:01", addresses: ["172.17.0.1/16"] }],
  ]);
  return { firmwareId, links, uplinks: ["eth0"] };
}

/** Returns a function that boots the node's disk on a changed machine, and tells whether it joins the mesh. */
async function joinedNode(base: Changes = {}) {
  const directory = mkdtempSync(join(tmpdir(), "davit-machine-"));
  const joinsMesh = async (changes: Changes, isCoordinatorConnected = false): Promise<boolean> =>
    (await detectClone(directory, machine({ ...base, ...changes }), isCoordinatorConnected)) === undefined;
  await joinsMesh({}, true);
  return joinsMesh;
}

test.each([
  ["a restored disk", {}],
  ["a new address", NEW_ADDRESS],
  ["a new network card and a new address", { mac: NEW_HARDWARE.mac, ...NEW_ADDRESS }],
  ["new hardware at its old address", NEW_HARDWARE],
])("a node with %s joins the mesh network without waiting for the coordinator", async (_, changes) => {
  expect(await (await joinedNode())(changes)).toBe(true);
});

test("a node's clone on another machine with a different address stays out of the mesh, even if it has the same MAC address", async () => {
  const joinsMesh = await joinedNode();
  expect(await joinsMesh({ ...NEW_HARDWARE, ...NEW_ADDRESS })).toBe(false);
  expect(await joinsMesh({ firmwareId: "uuid-2", ...NEW_ADDRESS })).toBe(false);
});

test("on a machine without a firmware ID, the agent uses the MAC address to distinguish a clone from a node whose address has changed", async () => {
  const joinsMesh = await joinedNode({ firmwareId: undefined });
  expect(await joinsMesh(NEW_ADDRESS)).toBe(true);
  expect(await joinsMesh({ mac: NEW_HARDWARE.mac, ...NEW_ADDRESS })).toBe(false);
});

test("a node's clone that first boots with the original's address leaves the mesh once the clone gets its own address", async () => {
  const joinsMesh = await joinedNode();
  await joinsMesh(NEW_HARDWARE);
  expect(await joinsMesh({ ...NEW_HARDWARE, ...NEW_ADDRESS })).toBe(false);
});

test("once the coordinator has connected to a node's agent on a different machine, that machine counts as the node and not as a clone", async () => {
  const joinsMesh = await joinedNode();
  expect(await joinsMesh({ ...NEW_HARDWARE, ...NEW_ADDRESS }, true)).toBe(true);
  expect(await joinsMesh({ ...NEW_HARDWARE, ...NEW_ADDRESS })).toBe(true);
});

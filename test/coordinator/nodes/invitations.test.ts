// Tests invitations from the coordinator's side: who can be invited, which device may use a token, and how its
// requests arrive through a gateway.

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { duplexPair } from "node:stream";
import { expect, test } from "vitest";
import { answerDevice } from "#coordinator/nodes/device-requests.ts";
import { InvitationController } from "#coordinator/nodes/invitation-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { revokeInvitation } from "#core/commands/nodes/invitations.ts";
import { removeNode } from "#core/commands/nodes/nodes.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { INVITATION_LIFETIME_MS, MAX_INVITATIONS } from "#core/model/nodes/node-invitation.ts";
import type { Node } from "#core/model/records.ts";
import { Tunnel } from "#core/protocol/tunnel.ts";
import {
  type JoinCall,
  type JoinCalls,
  signMessage,
  UNKNOWN_INVITATION_LINE,
  verifyMessage,
} from "#ssh/invitation/messages.ts";
import { decodeToken, loginKeyOf } from "#ssh/invitation/token.ts";
import { createSystemRandom } from "#system/random.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

function newDevice(host = "192.168.1.5"): JoinCalls["register"]["request"] {
  const keys = {
    hostKey: `ssh-ed25519 ${randomBytes(51).toString("base64")}`,
    agentKey: JSON.stringify({ kty: "OKP", x: randomBytes(32).toString("base64url") }),
    meshKey: randomBytes(32).toString("base64"),
  };
  return { keys, address: { host, port: 22 }, volumes: [], hasVolumesOfOtherCluster: false };
}

/** Creates a cluster with the gateway n1 and the ordinary node n2. */
function cluster() {
  const [clock, model] = [new FakeClock(), new WorldModel()];
  for (const name of ["n1", "n2"]) model.node(name);
  const nodeNamed = (name: string): Node =>
    [...model.state.node.values()].find((node) => node.name === name) ?? expect.fail(`no node ${name}`);
  const change = (name: string, fields: Partial<Node>): void =>
    void model.state.node.set(nodeNamed(name).id, { ...nodeNamed(name), ...fields });
  change("n1", { gateway: { host: "vps.example.com" }, hostKey: "ssh-ed25519 AAAA" });
  const context = controllerContext(clock, model);
  const gateway = { keys: "", allowsForwarding: true, isBroken: false, tunnel: undefined as Tunnel | undefined };
  const input = {
    ...context,
    random: createSystemRandom(),
    commandContext: () => commandContext(clock.nowMs()),
    encrypt: (text: string) => `encrypted ${text}`,
    decrypt: (text: string) => text.replace("encrypted ", ""),
    issuerKeys: () => [],
    clusterKey: { publicKey: "cluster key" },
    connections: {
      isConnected: (id: string) => model.presence.has(asId(id)),
      connectionStatusOf: (id: string) => ({ sessionCount: 0, isReadyWithRoutes: model.presence.has(asId(id)) }),
      statusMessageOf: () => "no gateway reaches it",
      dialNow: () => undefined,
    },
  };
  const start = (): InvitationController => {
    const started = new InvitationController(context, {
      ...input,
      allowsForwarding: async () => gateway.allowsForwarding,
      answer: (line) => answerDevice(input, line),
      openTunnel: async (_node, keys) => {
        if (gateway.isBroken) throw new Error("the disk is full");
        const [near, far] = duplexPair();
        near.once("close", () => gateway.keys === keys && (gateway.keys = ""));
        Object.assign(gateway, { keys, tunnel: new Tunnel(far) });
        return near;
      },
    });
    started.start();
    return started;
  };
  const controller = start();
  const invite = async (name: string, site?: string, waitMs = 100): Promise<string> => {
    const pending = controller.invite({ name, ...(site && { site }) }, "ann");
    await Promise.allSettled([pending, clock.advance(waitMs)]);
    return (await pending).token;
  };
  const call = async <Call extends JoinCall>(token: string, name: Call, body: JoinCalls[Call]["request"]) => {
    const { secret } = decodeToken(token);
    const line = await answerDevice(input, signMessage(secret, "request", { nonce: "1", call: name, body }));
    const reply = verifyMessage(secret, "reply", line) ?? expect.fail(line);
    if ("error" in reply) throw new DavitError(reply.error.code, reply.error.message);
    return reply.body as JoinCalls[Call]["reply"];
  };
  return { clock, model, context, gateway, controller, start, invite, call, nodeNamed, change };
}

test("an invited device becomes a node of its site, and the mesh in the reply has its key", async () => {
  const { invite, call, nodeNamed } = cluster();
  const token = await invite("pi1", "shop");
  expect(decodeToken(token).gateways).toEqual([{ host: "vps.example.com", port: 22, hostKey: "ssh-ed25519 AAAA" }]);
  const { nodeId } = await call(token, "hello", {});
  const device = newDevice();
  const { mesh } = await call(token, "register", device);
  expect(nodeNamed("pi1")).toMatchObject({ id: nodeId, address: device.address, edge: { site: "shop" } });
  expect(mesh.nodes.find(({ name }) => name === "pi1")?.meshKey).toBe(device.keys.meshKey);
});

test("only the device that has used a token can use it again", async () => {
  const { invite, call, nodeNamed } = cluster();
  const [token, device] = [await invite("pi1"), newDevice()];
  await call(token, "register", device);
  const { id, subnet } = nodeNamed("pi1");
  await call(token, "register", device);
  expect(nodeNamed("pi1")).toMatchObject({ id, subnet, edge: { site: "pi1" } });
  await expect(call(token, "hello", {})).rejects.toThrow("another device has already used this token");
  await expect(call(token, "register", newDevice())).rejects.toThrow("already used this token");
  const withOtherMeshKey = { ...device, keys: { ...newDevice().keys, agentKey: device.keys.agentKey } };
  await expect(call(token, "register", withOtherMeshKey)).rejects.toThrow("already used this token");
});

test("a device that is invited again keeps its ID and settings, and no other device can take its place", async () => {
  const { invite, call, nodeNamed, change } = cluster();
  const [first, device] = [await invite("pi1", "shop"), newDevice()];
  await call(first, "register", device);
  change("pi1", { labels: { a: "b" }, edge: { site: "shop", meshKey: device.keys.meshKey, leaseMs: 300_000 } });
  const before = nodeNamed("pi1");
  const second = await invite("pi1");
  await expect(call(first, "hello", {})).rejects.toThrow(UNKNOWN_INVITATION_LINE);
  await expect(call(second, "hello", {})).rejects.toThrow("another device is that node");
  expect(await call(second, "hello", device.keys)).toMatchObject({ nodeId: before.id, isMember: true, site: "shop" });
  const address = { host: "10.1.1.1", port: 2222 };
  await call(second, "register", { ...device, address });
  expect(nodeNamed("pi1")).toEqual({ ...before, index: before.index + 1, address });
  await expect(call(await invite("pi2"), "hello", device.keys)).rejects.toThrow("this device is already node pi1");
});

test("a new node takes the lease and bandwidth of its site, and may have the address of a node elsewhere", async () => {
  const { model, invite, call, nodeNamed } = cluster();
  model.edgeNode("pi1", "shop", { leaseMs: 300_000, bitsPerSecond: 2e6 });
  await call(await invite("pi2", "shop"), "register", newDevice());
  const { notes } = await call(await invite("pi3", "lab"), "register", newDevice());
  expect(nodeNamed("pi2").edge).toMatchObject({ leaseMs: 300_000, bitsPerSecond: 2e6 });
  expect(Object.keys(nodeNamed("pi3").edge ?? {})).toEqual(["site", "meshKey"]);
  expect(notes).toEqual([]);
});

test("a device at another node's address is told to remove that node only if it is not connected", async () => {
  const { model, invite, call, nodeNamed } = cluster();
  await call(await invite("pi1", "shop"), "register", newDevice());
  const [token, device] = [await invite("pi2", "shop"), newDevice()];
  expect((await call(token, "register", device)).notes).toEqual([expect.stringContaining("node rm --force pi1")]);
  model.presence.set(nodeNamed("pi1").id, "ready");
  expect((await call(token, "register", device)).notes).toEqual([expect.stringContaining("node update pi2 --site")]);
});

test("a token ends after an hour, and when its node is removed", async () => {
  const { clock, context, gateway, invite, call, nodeNamed } = cluster();
  const [used, unused] = [await invite("pi1"), await invite("pi2")];
  await call(used, "register", newDevice());
  await context.queue.commit((state) => removeNode(nodeNamed("pi1").id)(state, commandContext(clock.nowMs())));
  await expect(call(used, "hello", {})).rejects.toThrow(UNKNOWN_INVITATION_LINE);
  await clock.advance(1);
  expect(`ssh-ed25519 ${gateway.keys}`).toBe(loginKeyOf(decodeToken(unused).secret).publicKey);
  await clock.advance(INVITATION_LIFETIME_MS);
  await expect(call(unused, "hello", {})).rejects.toThrow(UNKNOWN_INVITATION_LINE);
  await expect.poll(() => gateway.keys).toBe("");
});

test("a device's request reaches a coordinator that has restarted since the invitation", async () => {
  const { clock, gateway, controller, start, invite } = cluster();
  const { secret } = decodeToken(await invite("pi1"));
  controller.stop();
  start();
  await clock.advance(1);
  const [device, socket] = duplexPair();
  gateway.tunnel?.forward(socket);
  device.write(`${signMessage(secret, "request", { nonce: "7", call: "hello", body: {} })}\n`);
  const [line] = (await once(device, "data")) as [Buffer];
  expect(verifyMessage(secret, "reply", line.toString().trimEnd())).toMatchObject({ body: { nodeName: "pi1" } });
});

test.each([
  ["address.host", { address: { host: "1.2.3.4\nEndpoint = x", port: 22 } }],
  ["keys.meshKey", { keys: { ...newDevice().keys, meshKey: "x\n[Peer]" } }],
  ["keys.hostKey", { keys: { ...newDevice().keys, hostKey: "ssh-ed25519 A\npeer B" } }],
  ["keys.agentKey", { keys: { ...newDevice().keys, agentKey: "{}" } }],
])("a device with an invalid %s is refused", async (field, fields) => {
  const { invite, call } = cluster();
  await expect(call(await invite("pi1"), "register", { ...newDevice(), ...fields })).rejects.toThrow(`'${field}'`);
});

test("a device with another node's WireGuard key is refused", async () => {
  const { invite, call } = cluster();
  const [first, second] = [newDevice(), newDevice()];
  await call(await invite("pi1"), "register", first);
  const copy = { ...second, keys: { ...second.keys, meshKey: first.keys.meshKey } };
  await expect(call(await invite("pi2"), "register", copy)).rejects.toThrow("has the WireGuard key of pi1");
});

test("a device that waits for its first session learns why it has none", async () => {
  const { clock, invite, call } = cluster();
  const status = call(await invite("pi1"), "status", {});
  await clock.advance(15_000);
  expect(await status).toEqual({ isReady: false, reason: "no gateway reaches it" });
});

test.each([
  ["pi1", "main", "'main' is the site of the nodes that are not edge nodes"],
  ["main", undefined, "its site would be named 'main' too"],
  ["Pi 1", undefined, "not a valid name for a node"],
  ["pi1", "Shop!", "not a site name"],
  ["n2", undefined, "a node of the main site has that name"],
])("the invitation of %s to site %s is refused", async (name, site, message) => {
  await expect(cluster().invite(name, site)).rejects.toThrow(message);
});

test("an invitation is refused until the cluster can take an edge node", async () => {
  const { model, gateway, invite, nodeNamed } = cluster();
  gateway.isBroken = true;
  await expect(invite("pi1", "shop", 16_000)).rejects.toMatchObject({ details: [{ message: "the disk is full" }] });
  gateway.allowsForwarding = false;
  await expect(invite("pi1")).rejects.toThrow("the SSH server of the gateway n1 does not forward TCP");
  model.lose(asId("n1"));
  await expect(invite("pi1")).rejects.toThrow("no gateway is connected");
  const { gateway: _address, ...ordinaryNode } = nodeNamed("n1");
  model.state.node.set("n1", ordinaryNode);
  await expect(invite("pi1")).rejects.toThrow("the cluster has no gateway");
  const record = clusterOf(model.state);
  model.state.cluster.set(record.id, { ...record, encryption: "off" });
  await expect(invite("pi1")).rejects.toThrow("--encryption off");
});

test("the number of open invitations is limited", async () => {
  const { invite } = cluster();
  for (let number = 0; number < MAX_INVITATIONS; number++) await invite(`pi${number}`);
  await expect(invite("one-more")).rejects.toThrow("100 devices were invited within the last hour");
});

test("a revoked token stops working, and one that a device has used cannot be revoked", async () => {
  const { clock, context, invite, call } = cluster();
  const revoke = (name: string) =>
    context.queue.commit((state) => revokeInvitation(name)(state, commandContext(clock.nowMs())));
  const [first, second] = [await invite("pi1"), await invite("pi2")];
  await revoke("pi1");
  await expect(call(first, "register", newDevice())).rejects.toThrow(UNKNOWN_INVITATION_LINE);
  await call(second, "register", newDevice());
  await expect(revoke("pi2")).rejects.toThrow("a device has already used it");
});

test("a node whose agent a join has replaced gets the coordinator's version once it is ready", async () => {
  const { model, invite, call, nodeNamed } = cluster();
  const token = await invite("pi1");
  await call(token, "register", newDevice());
  model.presence.set(nodeNamed("pi1").id, "ready");
  await call(token, "status", {});
  expect(nodeNamed("pi1").edge?.upgrade).toBeUndefined();
  await call(token, "status", { hasReplacedAgent: true });
  expect(nodeNamed("pi1").edge?.upgrade).toEqual({});
});

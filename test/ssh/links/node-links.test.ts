// Tests which of the coordinator's streams to a node need an SSH login. The node is an SSH server on loopback.

import { PassThrough } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { CONTROL_SOCKET, HTTP_SOCKET } from "#ssh/base/paths.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { ConnectionPool } from "#ssh/links/connection-pool.ts";
import { NodeLinks, type NodeLinksInput } from "#ssh/links/node-links.ts";
import { OWN_NODE } from "#ssh/links/own-node.ts";
import { closeFakeHosts, makeKey, startFakeHost } from "../fake-host.ts";

const { publicKey, privateKey } = makeKey();

function linksWith(input: Partial<NodeLinksInput> = {}) {
  const links = new NodeLinks({ privateKey, dialPolicy: new DialPolicy(), ...input });
  onTestFinished(() => links.close());
  return links;
}

async function startNode() {
  const options = {
    authorized: [publicKey],
    allowsSocketForwarding: false,
    ignoresSocketRequests: false,
    onInput: (input: string) => input,
  };
  const host = await startFakeHost(options);
  onTestFinished(() => host.close());
  const address = { host: host.target.host, port: host.target.port };
  const node = { id: asId<"node">("n2"), name: "n2", address, hostKey: host.hostKey, jump: [] };
  // A login first asks whether the key would do, and then signs with it.
  return { node, options, loginCount: () => host.keysTried.length / 2 };
}

test("streams that follow each other need one login for each purpose, also from two users of a pool", async () => {
  const { node, loginCount } = await startNode();
  const pool = new ConnectionPool();
  for (const links of [linksWith({ pool }), linksWith({ pool })]) {
    (await links.openControlStream(node)).close("done");
    (await links.openMemberStream(node)).close();
    (await links.openBulkMemberStream(node)).close();
  }
  expect(loginCount()).toBe(3);
});

test("a host that refuses further connections gets all streams on the open one", async () => {
  const { node } = await startNode();
  const links = linksWith();
  await links.openControlStream(node);
  closeFakeHosts();
  for (const stream of [await links.dialAgentHttp(node), (await links.openMemberStream(node)).duplex]) {
    stream.write("hello");
    expect(String(await new Promise((resolve) => stream.once("data", resolve)))).toBe("hello");
  }
  await expect(links.dialAgentHttp({ ...node, hostKey: publicKey })).rejects.toMatchObject({
    failure: { kind: "port_closed" },
  });
});

test("a kept connection that no longer answers is replaced by a new login", async () => {
  const { node, options, loginCount } = await startNode();
  const links = linksWith();
  (await links.openControlStream(node)).close("done");
  Object.defineProperty(options, "ignoresSocketRequests", { get: () => loginCount() === 1 });
  await links.openControlStream(node);
  expect(loginCount()).toBe(2);
});

test("a node that does not accept the cluster's key has a failure of its own", async () => {
  const { node } = await startNode();
  await expect(linksWith({ privateKey: makeKey().privateKey }).openControlStream(node)).rejects.toMatchObject({
    failure: { kind: "login_refused" },
  });
});

test("the coordinator's own node needs no login", async () => {
  const { node, loginCount } = await startNode();
  const paths: string[] = [];
  const links = linksWith({
    ownNode: { ...OWN_NODE, id: () => node.id, dial: async (path) => (paths.push(path), new PassThrough()) },
  });
  await links.openControlStream(node);
  await links.dialAgentHttp(node);
  await links.openShell(node);
  expect([paths, loginCount()]).toEqual([[CONTROL_SOCKET, HTTP_SOCKET], 0]);
});

test("a kept connection does not keep the streams in memory that have ended", async () => {
  const { node, options } = await startNode();
  Object.assign(options, { onInput: undefined, onCommand: () => "" });
  const links = linksWith();
  const streams: WeakRef<object>[] = [];
  for (let count = 0; count < 20; count++) {
    const stream = await links.openControlStream(node);
    await new Promise((resolve) => (stream.onFrame(resolve), stream.onClose(resolve)));
    streams.push(new WeakRef(stream));
  }
  Bun.gc(true);
  expect(streams.filter((stream) => stream.deref() !== undefined).length).toBeLessThan(10);
});

test("a stream gets a new connection if the kept one has no free session", async () => {
  const { node, options, loginCount } = await startNode();
  Object.assign(options, { maxSessions: 2 });
  const links = linksWith();
  for (let count = 0; count < 3; count++) await links.openControlStream(node);
  expect(loginCount()).toBe(2);
});

test("two streams between coordinators never share a connection, and the next stream uses one that is free", async () => {
  const { node, loginCount } = await startNode();
  const links = linksWith();
  const [first] = await Promise.all([links.openMemberStream(node), links.openMemberStream(node)]);
  await new Promise((resolve) => (first.duplex.once("close", resolve), first.close()));
  await links.openMemberStream(node);
  expect(loginCount()).toBe(2);
});

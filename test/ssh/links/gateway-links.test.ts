// Tests the connections to edge nodes. Gateways and the node are SSH servers on loopback.

import { once } from "node:events";
import { PassThrough } from "node:stream";
import { afterEach, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { wrapChannel } from "#ssh/connection/wrap-channel.ts";
import { BandwidthLimit } from "#ssh/links/bandwidth-limit.ts";
import { edgeKeepAliveOf, edgeTimeoutsOf, type Gateway } from "#ssh/links/gateway-links.ts";
import { NodeLinks } from "#ssh/links/node-links.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { closeFakeHosts, type FakeHost, makeKey, startFakeHost } from "../fake-host.ts";

const clusterKey = makeKey();
const opened: NodeLinks[] = [];

afterEach(() => {
  for (const links of opened.splice(0)) links.close();
  closeFakeHosts();
});

function startHost(allowsTcpForwarding = true, onCommand = () => "hello"): Promise<FakeHost> {
  return startFakeHost({
    authorized: [clusterKey.publicKey],
    allowsTcpForwarding,
    onCommand,
    allowsSocketForwarding: false,
  });
}

function targetOf(name: string, { target, hostKey }: FakeHost): Gateway {
  return { id: asId(name), name, address: { host: target.host, port: target.port }, hostKey, jump: [] };
}

/** The edge node's own address does not resolve, so only its mesh address leads to it. */
async function edgeNodeBehind(gateways: readonly Gateway[], onCommand?: () => string) {
  const device = await startHost(true, onCommand);
  const node = { ...targetOf("pi1", device), address: { host: "", port: device.target.port } };
  const route = { meshAddress: "127.0.0.1", gateways, leaseMs: 60_000 };
  const links = new NodeLinks({
    privateKey: clusterKey.privateKey,
    dialPolicy: new DialPolicy(),
    edge: { routeOf: (id) => (id === "pi1" ? route : undefined), clock: new FakeClock() },
  });
  opened.push(links);
  return { links, node, device };
}

test("an edge node is reached through the second gateway when the first does not forward", async () => {
  const gateways = [targetOf("n1", await startHost(false)), targetOf("n2", await startHost())];
  const { links, node, device } = await edgeNodeBehind(gateways);
  await (await links.openShell(node)).exec(["true"]);
  expect(device.commands).toEqual(["true"]);
});

test("when a gateway dies, the connection to an edge node closes and the next one uses another gateway", async () => {
  const first = await startHost();
  const { links, node } = await edgeNodeBehind([targetOf("n1", first), targetOf("n2", await startHost())]);
  const shell = await links.openShell(node);
  await first.close();
  await shell.closed;
  expect((await (await links.openShell(node)).exec(["true"])).stdout).toBe("hello");
});

test("connections through a node close when it is no longer a gateway", async () => {
  const { links, node } = await edgeNodeBehind([targetOf("n1", await startHost())]);
  const shell = await links.openShell(node);
  links.keepGateways([]);
  await expect(shell.closed).resolves.toBeTypeOf("string");
});

test("control and bulk connections to an edge node use one login each on the gateway", async () => {
  const gateway = await startHost();
  const { links, node } = await edgeNodeBehind([targetOf("n1", gateway)]);
  await links.openShell(node);
  const attemptsPerLogin = gateway.keysTried.length;
  await links.readHostKeys(node);
  expect(gateway.keysTried).toHaveLength(attemptsPerLogin);
  await links.openControlStream(node);
  await links.openControlStream(node);
  expect(gateway.keysTried).toHaveLength(2 * attemptsPerLogin);
});

test("a control stream replaces the bulk connection to an edge node only if the agent answers", async () => {
  const agent = { output: "" };
  const { links, node } = await edgeNodeBehind([targetOf("n1", await startHost())], () => agent.output);
  const readControlStream = async (): Promise<void> => {
    const stream = await links.openControlStream(node);
    await new Promise((resolve) => (stream.onFrame(resolve), stream.onClose(resolve)));
  };
  const shell = await links.openShell(node);
  await readControlStream();
  expect((await shell.exec(["true"])).exitCode).toBe(0);
  agent.output = "hello";
  await readControlStream();
  await expect(shell.closed).resolves.toBeTypeOf("string");
});

test("an edge node with another host key is refused, although the gateway is trusted", async () => {
  const { links, node } = await edgeNodeBehind([targetOf("n1", await startHost())]);
  await expect(links.openShell({ ...node, hostKey: makeKey().publicKey })).rejects.toThrow("the host key changed");
});

test("the error about an unreachable edge node has the reason for each gateway", async () => {
  const dead = await startHost();
  await dead.close();
  const { links, node } = await edgeNodeBehind([targetOf("n1", dead), targetOf("n2", await startHost(false))]);
  await expect(links.openShell(node)).rejects.toThrow(
    /^cannot reach pi1 through n1: the gateway is not available: .*connection refused.*; through n2: /,
  );
  const alone = await edgeNodeBehind([]);
  await expect(alone.links.openShell(alone.node)).rejects.toThrow("because the cluster has no gateway");
});

test("an edge node never serves as the way to another node", async () => {
  const gateway = targetOf("n1", await startHost());
  const { links, node } = await edgeNodeBehind([gateway]);
  await expect(links.openControlStream(gateway, node)).rejects.toThrow("it is an edge node");
});

test.each([15_000, 60_000, 3_600_000])(
  "the connection to an edge node outlasts an outage of its lease of %i ms",
  (ms) => {
    const { intervalMs, maxMissed } = edgeKeepAliveOf(ms, "control");
    expect(intervalMs * maxMissed).toBeGreaterThanOrEqual(ms);
    expect(edgeTimeoutsOf(ms).handshakeTimeoutMs).toBeLessThanOrEqual(120_000);
  },
);

test("a wrapped channel closes at once, even if the channel never does", async () => {
  const channel = new PassThrough({ destroy: () => undefined });
  const stream = wrapChannel(channel);
  await expect(once(stream.destroy(), "close")).resolves.toEqual([]);
});

test("streams share a node's bandwidth, and a short one does not wait for a long one", async () => {
  let nowMs = 0;
  const sleepers: { readonly atMs: number; readonly wake: () => void }[] = [];
  const sleep = (delayMs: number): Promise<void> =>
    new Promise((wake) => void sleepers.push({ atMs: nowMs + delayMs, wake }));
  const limit = new BandwidthLimit({ bootMs: () => nowMs, sleep }, () => 80_000);
  const send = (bytes: number): Promise<number> =>
    new Promise((resolve) =>
      limit
        .wrap(new PassThrough())
        .resume()
        .write(Buffer.alloc(bytes), () => resolve(nowMs)),
    );
  const endsMs: number[] = [];
  for (const bytes of [100_000, 1_000]) void send(bytes).then((atMs) => endsMs.push(atMs));
  while (endsMs.length < 2) {
    await new Promise((resolve) => setImmediate(resolve));
    const next = sleepers.shift();
    nowMs = next?.atMs ?? nowMs;
    next?.wake();
  }
  expect(endsMs).toEqual([100, 10_000]);
});

// Tests the relay that lets published ports answer over IPv6, with real sockets on the loopback interface. Servers at
// the relay's IPv4 address stand in for the packet rules and the tasks.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import type { PublishedPort } from "#core/model/network/published-port.ts";
import type { Log } from "#ports/log.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { parseIpv6Addresses } from "#workers/agent/host/ipv6-addresses.ts";
import { RELAY_ADDRESS, relayedPorts, relaySourceOf } from "#workers/agent/network/base/ipv6-relay-plan.ts";
import { planFirewall } from "#workers/agent/network/firewall/plan-firewall.ts";
import { Ipv6RelayController } from "#workers/agent/network/ipv6/relay-controller.ts";
import { TcpRelay } from "#workers/agent/network/ipv6/tcp-relay.ts";
import { FLOW_TIMEOUT_MS, UdpRelay } from "#workers/agent/network/ipv6/udp-relay.ts";
import { listenOnUdp } from "#workers/agent/os/udp-server.ts";
import { FACTS, service, taskAt, viewOf } from "../firewall/views.ts";

const SILENT = { warn: () => undefined } as unknown as Log;
const tcp = (published: number): PublishedPort => ({ published, target: 80, protocol: "tcp" });

function viewWith(ports: readonly PublishedPort[], isIpv6On = true): NetworkView {
  const view = viewOf([service(1, "web", [], { ports })]);
  return isIpv6On ? { ...view, mesh: { ...view.mesh, ipv6: true } } : view;
}

test("only ports without a host address answer over IPv6, and only if the cluster has IPv6 on", () => {
  const ports = [tcp(1), ...["127.0.0.1", "0.0.0.0", "192.0.2.1"].map((hostIp, at) => ({ ...tcp(2 + at), hostIp }))];
  expect(relayedPorts(viewWith(ports))).toEqual([tcp(1)]);
  expect(relayedPorts(viewWith(ports, false))).toEqual([]);
  expect(relayedPorts({ ...viewWith(ports), tasks: [taskAt("10.210.1.10", { hostPorts: [tcp(1)] })] })).toEqual([]);
});

test("a node has packet rules for the relay only while a port answers over IPv6", () => {
  const chainsOf = (view: NetworkView) => [...planFirewall(view, FACTS).chains.keys()].filter((n) => /relayed/.test(n));
  expect(chainsOf(viewWith([tcp(1)]))).toEqual(["route_relayed", "guard_relayed", "leave_relayed"]);
  expect([...chainsOf(viewWith([tcp(1)], false)), ...chainsOf(viewWith([]))]).toEqual([]);
});

test("loopback, link-local and tentative IPv6 addresses do not count as reachable", () => {
  const table = `00000000000000000000000000000001 01 80 10 80       lo
fe800000000000000000000000000001 02 40 20 80     eth0
20010db8000000000000000000000001 02 40 00 80     eth0
20010db8000000000000000000000002 02 40 00 c0     eth0
`;
  const reachable = parseIpv6Addresses(table).filter(({ isReachable }) => isReachable);
  expect(reachable.map(({ address }) => address)).toEqual(["2001:0db8:0000:0000:0000:0000:0000:0001"]);
});

async function listen(host: string, port: number, onConnection: (socket: Socket) => void) {
  const server = createServer({ allowHalfOpen: true }, (socket) => onConnection(socket.on("error", () => undefined)));
  await once(server.listen({ host, port }), "listening");
  onTestFinished(() => void server.close());
  return { server, port: (server.address() as AddressInfo).port };
}

/** Starts a server that answers, once the client has ended its half, with the client's address and its number of bytes. */
function startCounter() {
  return listen(RELAY_ADDRESS, 0, (socket) => {
    let count = 0;
    socket
      .on("data", (bytes) => (count += bytes.length))
      .on("end", () => socket.end(`${socket.remoteAddress} ${count}`));
  });
}

/** Returns the answer, or the error's code. */
function ask(port: number, bytes = Buffer.from("x")): Promise<string> {
  return new Promise((resolve) => {
    let answer = "";
    const socket = connect({ host: "::1", port, allowHalfOpen: true }, () => void socket.end(bytes));
    socket.on("data", (part) => (answer += String(part))).on("close", () => resolve(answer));
    socket.on("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? ""));
  });
}

function newController(isReachable = true): Ipv6RelayController {
  const readAddresses = () => [{ address: "::1", isReachable }];
  const controller = new Ipv6RelayController({ clock: new FakeClock(), log: SILENT, readAddresses });
  onTestFinished(() => controller.remove());
  return controller;
}

describe("the sockets of the IPv6 relay", () => {
  test("the relay passes on a large request and its answer from the client's own source address, until IPv6 is off", async () => {
    const [{ port }, controller] = [await startCounter(), newController()];
    await controller.apply(viewWith([tcp(port)]));
    expect(controller.openPorts).toEqual([`${port}/tcp`]);
    expect(await ask(port, Buffer.alloc(20_000_000))).toBe(`${relaySourceOf("::1")} 20000000`);
    await controller.apply(viewWith([tcp(port)], false));
    expect([await ask(port), controller.openPorts]).toEqual(["ECONNREFUSED", []]);
  });

  test("the relay ends a client's connection when no task takes it", async () => {
    const [{ port, server }, controller] = [await startCounter(), newController()];
    await controller.apply(viewWith([tcp(port)]));
    server.close();
    expect(["", "ECONNRESET", "EPIPE"]).toContain(await ask(port));
  });

  test("a host without a reachable IPv6 address opens no port", async () => {
    const controller = newController(false);
    await controller.apply(viewWith([tcp(8_080)]));
    expect([controller.openPorts, controller.reportedProblem]).toEqual([[], undefined]);
  });

  test("a port that another program has on IPv6 is reported, and opened once it is free", async () => {
    const [{ port, server }, controller] = [await listen("::1", 0, () => undefined), newController()];
    await controller.apply(viewWith([tcp(port)]));
    expect(controller.reportedProblem).toContain(`port ${port}/tcp does not answer over IPv6: another program`);
    await once(server.close(), "close");
    await controller.apply(viewWith([tcp(port)]));
    expect([controller.openPorts, controller.reportedProblem]).toEqual([[`${port}/tcp`], undefined]);
  });

  test("the relay refuses connections beyond its limit, and open ones continue", async () => {
    const { port, server } = await startCounter();
    const listener = await new TcpRelay(SILENT, 1).listen(port);
    onTestFinished(() => listener.close());
    const first = connect({ host: "::1", port, allowHalfOpen: true });
    await once(server, "connection");
    expect(["", "ECONNRESET", "EPIPE"]).toContain(await ask(port));
    expect(String(await once(first.end("ab"), "data"))).toMatch(/ 2$/);
  });

  test("each UDP client keeps its own flow, until it has been silent for long or newer flows need its place", async () => {
    const task = await listenOnUdp(RELAY_ADDRESS, 0, (_bytes, from, reply, port) =>
      reply(Buffer.from(`${from}:${port}`)),
    );
    const clock = new FakeClock();
    const listener = await new UdpRelay(clock, 2).listen("::1", task.port);
    onTestFinished(() => [task, listener].forEach((socket) => socket.close()));
    const [a, b, c] = [await udpClient(task.port), await udpClient(task.port), await udpClient(task.port)];
    const [flowOfA, flowOfB] = [await a(), await b()];
    expect(flowOfA).toContain(`${relaySourceOf("::1")}:`);
    expect(flowOfB).not.toBe(flowOfA);
    expect(await a()).toBe(flowOfA);
    await c();
    expect([await isFree(flowOfA), await isFree(flowOfB)]).toEqual([false, true]);
    await clock.advance(FLOW_TIMEOUT_MS);
    expect(await isFree(flowOfA)).toBe(true);
  });
});

/** Returns a function that sends a packet and resolves with the answer. */
async function udpClient(port: number): Promise<() => Promise<string>> {
  let answer = Promise.withResolvers<string>();
  const data = (_socket: unknown, bytes: Buffer): void => answer.resolve(String(bytes));
  const socket = await Bun.udpSocket({ hostname: "::1", socket: { data } });
  onTestFinished(() => socket.close());
  return () => {
    answer = Promise.withResolvers();
    socket.send("?", port, "::1");
    return answer.promise;
  };
}

/** Whether no socket is bound to "ADDRESS:PORT". */
async function isFree(endpoint: string): Promise<boolean> {
  const [address = "", port] = endpoint.split(":");
  try {
    (await listenOnUdp(address, Number(port), () => undefined)).close();
    return true;
  } catch {
    return false;
  }
}

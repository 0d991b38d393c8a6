// Tests the activator over real local sockets. It holds connections to a sleeping service, wakes the service, and
// forwards the connections gradually so that they do not overload it. Also covers timeouts and connections that must
// not wake the service.

import { connect, createServer, type Server, type Socket } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import type { ServiceId } from "#core/base/ids.ts";
import type { Log } from "#ports/log.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { Activator } from "#workers/agent/network/activator/activator.ts";
import { endpoint, service, viewOf } from "../firewall/views.ts";

const SILENT = {
  warn: () => undefined,
  info: () => undefined,
  debug: () => undefined,
  error: () => undefined,
} as unknown as Log;
const cleanups: (() => void)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
});

/** Plays the service: listens on its own port and echoes its input in upper case. */
class EchoServer {
  readonly sockets = new Set<Socket>();
  /** Whether the server replies to its input. */
  isAnswering = true;
  readonly #server: Server;

  private constructor() {
    this.#server = createServer({ allowHalfOpen: true }, (socket) => {
      this.sockets.add(socket);
      socket.on("data", (data) => this.isAnswering && socket.write(data.toString().toUpperCase()));
      socket.on("end", () => socket.end());
      socket.on("error", () => socket.destroy());
    });
  }

  static async start(): Promise<EchoServer> {
    const program = new EchoServer();
    await new Promise<void>((resolve) => program.#server.listen({ host: "127.0.0.1", port: 0 }, resolve));
    cleanups.push(
      () => program.#server.close(),
      () => program.sockets.forEach((socket) => socket.destroy()),
    );
    return program;
  }

  get port(): number {
    const address = this.#server.address();
    return typeof address === "object" ? (address?.port ?? 0) : 0;
  }
}

/** Starts an activator for one sleeping service on a local port. The loopback network plays the node's bridge. */
async function startActivator(port: number): Promise<{
  readonly clock: FakeClock;
  readonly waiting: (readonly ServiceId[])[];
  readonly activator: Activator;
  readonly follow: (endpoints: readonly string[]) => void;
  readonly at: number;
}> {
  const clock = new FakeClock();
  const activator = new Activator({ clock, log: SILENT });
  cleanups.push(() => activator.stop());
  const waiting: (readonly ServiceId[])[] = [];
  const follow = (addresses: readonly string[]) => {
    const sleeper = service(
      1,
      "web",
      addresses.map((address) => endpoint(address)),
      { waking: [port] },
    );
    const view = viewOf([sleeper]);
    return activator.update({ ...view, node: { ...view.node, subnet: "127.0.0.0/24" } });
  };
  const opened = new Promise<void>((resolve) =>
    activator.start({ onListenersChanged: resolve, onWaiting: (services) => waiting.push(services) }),
  );
  follow([]);
  await opened;
  const at = [...follow([]).values()][0]?.ports.get(port) ?? 0;
  return { clock, waiting, activator, follow: (endpoints) => void follow(endpoints), at };
}

/**
 * Connects a client. `heard` resolves with the received text when the other side closes the connection, or with "cut"
 * on a reset.
 */
async function connectClient(
  at: number,
  says: string | undefined,
): Promise<{ readonly socket: Socket; readonly heard: Promise<string> }> {
  const socket = connect({ host: "127.0.0.1", port: at, allowHalfOpen: true });
  cleanups.push(() => socket.destroy());
  await new Promise((resolve) => socket.once("connect", resolve));
  let text = "";
  socket.on("data", (data) => (text += data.toString()));
  const heard = new Promise<string>((resolve) => {
    socket.once("end", () => resolve(text));
    socket.once("error", () => resolve("cut"));
    socket.once("close", () => resolve(text));
  });
  if (says !== undefined) socket.end(says);
  return { socket, heard };
}

async function until(isSo: () => boolean): Promise<void> {
  for (let looks = 0; looks < 400 && !isSo(); looks++) await new Promise((resolve) => setTimeout(resolve, 5));
  expect(isSo()).toBe(true);
}

describe("connections to a sleeping service", () => {
  test("a connection to a service that is scaled to zero waits, is reported, and is then forwarded to an endpoint with all its buffered data", async () => {
    const program = await EchoServer.start();
    const { follow, waiting, at, activator } = await startActivator(program.port);
    const { heard } = await connectClient(at, "hello");
    await until(() => waiting.length > 0);
    expect(waiting[0]).toEqual(["s1"]);
    expect(activator.activeServices).toEqual(["s1"]);
    follow(["127.0.0.1"]);
    expect(await heard).toBe("HELLO");
  });

  test("while a connection waits for a service to scale up from zero, the agent reports that connection every second", async () => {
    const program = await EchoServer.start();
    const { follow, waiting, at, clock } = await startActivator(program.port);
    const { heard } = await connectClient(at, "hello");
    await until(() => waiting.length === 1);
    await clock.advance(2_500);
    expect(waiting).toHaveLength(3);
    follow(["127.0.0.1"]);
    await heard;
    await clock.advance(5_000);
    expect(waiting).toHaveLength(3);
  });

  test("a service that is scaled to zero is woken by a connection that stays open, but not by one that closes immediately without data", async () => {
    const { waiting, at, clock } = await startActivator(1);
    const { heard } = await connectClient(at, "");
    await heard;
    await clock.advance(10_000);
    expect(waiting).toEqual([]);
    await connectClient(at, undefined);
    await new Promise((resolve) => setTimeout(resolve, 20));
    await clock.advance(101);
    expect(waiting).toEqual([["s1"]]);
  });

  test("a connection that waits for a service to scale up from zero is reset if no endpoint appears within a minute", async () => {
    const { at, waiting, clock } = await startActivator(1);
    const { heard } = await connectClient(at, "hello");
    await until(() => waiting.length > 0);
    await clock.advance(60_001);
    expect(await heard).toBe("cut");
  });

  test("a connection that waited for a service to scale up from zero is forwarded to another endpoint if the first one refuses it", async () => {
    const program = await EchoServer.start();
    const { follow, waiting, at } = await startActivator(program.port);
    const { heard } = await connectClient(at, "hello");
    await until(() => waiting.length > 0);
    follow(["127.0.0.2", "127.0.0.1"]);
    expect(await heard).toBe("HELLO");
  });
});

test("when 50 connections wait for a service to scale up from zero, 32 are forwarded first, and the rest a second later if none is answered", async () => {
  const program = await EchoServer.start();
  program.isAnswering = false;
  const { follow, waiting, at, clock } = await startActivator(program.port);
  const calls = await Promise.all(Array.from({ length: 50 }, () => connectClient(at, undefined)));
  for (const { socket } of calls) socket.write("hello");
  await until(() => waiting.length > 0);
  await new Promise((resolve) => setTimeout(resolve, 50));
  follow(["127.0.0.1"]);
  await until(() => program.sockets.size === 32);
  await new Promise((resolve) => setTimeout(resolve, 50));
  expect(program.sockets.size).toBe(32);
  await clock.advance(1_001);
  await until(() => program.sockets.size === 50);
  expect(calls).toHaveLength(50);
});

test("when scale to zero is turned off for a service, the agent stops listening for connections that would wake it", async () => {
  const { at, activator } = await startActivator(1);
  const view = viewOf([service(1, "web", [])]);
  expect(activator.update({ ...view, node: { ...view.node, subnet: "127.0.0.0/24" } }).size).toBe(0);
  const socket = connect({ host: "127.0.0.1", port: at });
  expect(
    await new Promise((resolve) => socket.once("error", (error: NodeJS.ErrnoException) => resolve(error.code))),
  ).toBe("ECONNREFUSED");
});

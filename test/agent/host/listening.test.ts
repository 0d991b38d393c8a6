// Tests reading the listening ports from the kernel's socket tables, which davit uses to detect conflicts with
// published ports.

import { describe, expect, test } from "vitest";
import { ListenerReader, parseListeners } from "#workers/agent/host/listening.ts";

const HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";

describe("the kernel's socket tables", () => {
  test("listening TCP sockets are parsed with address, port and inode, and established connections are skipped", () => {
    const table = [
      HEAD,
      "   0: 00000000:0016 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0 100 0 0 10 0",
      "   1: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4712 1 0 100 0 0 10 0",
      "   2: 0B00520A:0016 0100520A:C350 01 00000000:00000000 00:00000000 00000000     0        0 4713 1 0 100 0 0 10 0",
      "",
    ].join("\n");
    expect(parseListeners(table, "tcp")).toEqual([
      { port: "22/tcp", address: "any", inode: "4711" },
      { port: "8080/tcp", address: "127.0.0.1", inode: "4712" },
    ]);
  });

  test("a socket on the IPv6 wildcard address is reported as listening on any address", () => {
    const zeros = "0".repeat(32);
    const line = `   0: ${zeros}:0050 ${zeros}:0000 0A 00000000:00000000 00:00000000 00000000     0        0 9 1`;
    expect(parseListeners(`${HEAD}\n${line}\n`, "tcp")).toEqual([{ port: "80/tcp", address: "any", inode: "9" }]);
  });

  test("an IPv4-mapped IPv6 address is reported as an IPv4 address", () => {
    const line = `   0: 0000000000000000FFFF00000100007F:0050 ${"0".repeat(32)}:0000 0A 0:0 0:0 0 0 0 9 1`;
    expect(parseListeners(`${HEAD}\n${line}\n`, "tcp")).toEqual([{ port: "80/tcp", address: "127.0.0.1", inode: "9" }]);
  });

  test("the agent reports its host's listening sockets with their processes, except for davit's own ports", async () => {
    const server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => undefined } });
    try {
      const own = { protocol: "tcp", port: server.port, address: "127.0.0.1" };
      // A process that another test is starting has this socket too, until it runs its program.
      await expect
        .poll(() => new ListenerReader().read(new Set()).find(({ port }) => port === server.port), { timeout: 20_000 })
        .toMatchObject({ ...own, process: expect.stringContaining(`(pid ${process.pid})`) });
      const others = new ListenerReader().read(new Set([`${server.port}/tcp`]));
      expect(others.some(({ port }) => port === server.port)).toBe(false);
    } finally {
      server.stop(true);
    }
  });

  test("an unconnected UDP socket counts as listening", () => {
    const line = "  10: 00000000:0035 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 12 2";
    expect(parseListeners(`${HEAD}\n${line}\n`, "udp")).toEqual([{ port: "53/udp", address: "any", inode: "12" }]);
  });
});

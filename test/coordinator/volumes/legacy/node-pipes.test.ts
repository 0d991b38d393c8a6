// Tests whether data between two nodes flows directly or through the coordinator, and that no program is left waiting
// when the other one fails.

import { once } from "node:events";
import { expect, test } from "vitest";
import type { HostStream } from "#coordinator/agent-client/host-stream.ts";
import { RELAY_AFTER_FAILURE_MS, createNodePipe } from "#coordinator/volumes/legacy/node-pipes.ts";
import type { Node } from "#core/model/records.ts";
import { createKeyPair } from "#ssh/base/key-pair.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";

const [first, second] = [...new Shop().world.state.node.values()] as [Node, Node];
const LINE = Buffer.from("\n");

/** Two fake hosts with the programs "ask", "echo" and "fail", and a direct connection between them. */
class Hosts {
  readonly clock = new FakeClock();
  readonly heard: string[] = [];
  way: "open" | "closed" | "breaks" = "open";
  logins = 0;
  running = 0;
  readonly #pipe = createNodePipe({
    stream: (...call) => this.#run(...call),
    clock: this.clock,
    log: silentLog,
    newKey: () => createKeyPair(""),
  });

  async copy(server = "echo"): Promise<void> {
    const from = { node: first, argv: ["ask"], stdinPrefix: Buffer.from("head ") };
    try {
      await this.#pipe(from, { node: second, argv: [server] });
    } finally {
      await this.clock.advance(0);
    }
  }

  async *#run(...[node, argv, input = [], signal]: Parameters<HostStream>): ReturnType<HostStream> {
    this.running++;
    try {
      if (argv[0] === "fail") throw new Error("disk full");
      if (argv[0] === "echo") yield* input;
      else if (argv[0] === "ask") yield* this.#ask(input);
      else if (node === first) yield* this.#connect();
      else {
        yield LINE;
        if (this.way !== "open") await once(signal ?? new EventTarget(), "abort");
      }
    } finally {
      this.running--;
    }
  }

  async *#ask(input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): ReturnType<HostStream> {
    yield Buffer.from("data");
    let text = "";
    for await (const bytes of input) {
      text += Buffer.from(bytes).toString();
      if (text.endsWith("data")) break;
    }
    this.heard.push(text);
  }

  *#connect(): Generator<Uint8Array> {
    this.logins++;
    if (this.way !== "closed") yield LINE;
    if (this.way !== "open") throw new Error("no connection");
  }
}

test("when two nodes cannot reach each other, a volume transfer goes through the coordinator at once, and the direct connection is retried later", async () => {
  const hosts = new Hosts();
  hosts.way = "closed";
  await hosts.copy();
  hosts.way = "open";
  await hosts.copy();
  expect(hosts).toMatchObject({ logins: 1, running: 0, heard: ["head data", "head data"] });
  await hosts.clock.advance(RELAY_AFTER_FAILURE_MS);
  await hosts.copy();
  expect([hosts.logins, hosts.heard.length]).toEqual([2, 2]);
});

test("when the direct connection between two nodes breaks, a volume transfer fails instead of running twice, and the next attempt goes through the coordinator", async () => {
  const hosts = new Hosts();
  hosts.way = "breaks";
  await expect(hosts.copy()).rejects.toThrow("no connection");
  expect(hosts).toMatchObject({ running: 0, heard: [] });
  await hosts.copy();
  expect(hosts.heard).toEqual(["head data"]);
});

test("when the receiving node of a volume transfer fails, the transfer reports that node's error", async () => {
  const hosts = new Hosts();
  hosts.way = "closed";
  await expect(hosts.copy("fail")).rejects.toThrow("disk full");
});

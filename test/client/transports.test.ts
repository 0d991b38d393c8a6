// Tests the client's transports to the coordinator (a Unix socket or a dialled stream), and the errors when the
// coordinator does not answer.

import { connect } from "node:net";
import { Duplex, PassThrough } from "node:stream";
import { describe, expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import type { EventView } from "#contract/cluster/system.ts";
import { encodeExecFrame, EXEC_FRAME } from "#core/protocol/exec-frames.ts";
import { collect, deploy, serve, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";

const SHOP = stackOf("shop", [serviceOf("shop", "web")]);

describe("client transports", () => {
  test("the API client supports requests, event streams and exec over a stream opened by a custom dial function", async () => {
    const { backend, socketPath, client } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    backend.run(3_000);
    const dialled = createClient({
      kind: "dial",
      displayAddress: "ssh://root@host",
      dial: async () => connect(socketPath),
    });
    expect((await dialled("GET /v1/services")).length).toBe(1);
    const stop = new AbortController();
    const { got } = collect<EventView>(dialled.events({ since: 0 }, stop.signal));
    await until(() => got.length > 0);
    stop.abort();
    const echo = new PassThrough();
    backend.execOf = () => echo;
    const exec = await dialled.exec("shop_web.1", { argv: ["cat"], tty: false });
    echo.write(encodeExecFrame(EXEC_FRAME.exit, Buffer.from('{"exitCode":0}')));
    expect(await exec.exited).toBe(0);
  });

  test("when the coordinator is unreachable, the client's error names the address and says how to start the coordinator", async () => {
    const nobody = createClient({ kind: "socket", socketPath: "/tmp/davit-nobody/davit.sock" });
    await expect(nobody("GET /v1/version")).rejects.toMatchObject({
      code: "unavailable",
      message: expect.stringContaining("does not answer at /tmp/davit-nobody/davit.sock") as string,
      hint: "start the coordinator: `sudo systemctl start davit` if it is installed as a service, or else `davit up`; if it runs on another machine, set DAVIT_HOST. To set up a cluster: `davit init USER@HOST`",
    });
    const refusing = createClient({
      kind: "dial",
      displayAddress: "ssh://h",
      dial: () => Promise.reject(new Error("no route")),
    });
    await expect(refusing("GET /v1/version")).rejects.toMatchObject({
      code: "unavailable",
      message: "the coordinator does not answer at ssh://h: no route",
    });
  });

  test("a deployment whose answer is lost may have been accepted, and its error says so", async () => {
    const { socketPath, client } = await serve();
    const dial = async (): Promise<Duplex> => {
      const socket = connect(socketPath);
      const stream = new Duplex({
        read: () => undefined,
        write: (chunk: Buffer, _, done) => socket.write(chunk, done),
      });
      socket.once("data", () => [socket.destroy(), stream.destroy(new Error("connection reset"))]);
      return stream;
    };
    const cut = createClient({ kind: "dial", displayAddress: "ssh://h", dial });
    await expect(cut("PUT /v1/stacks/{name}", { name: "shop", body: SHOP })).rejects.toMatchObject({
      code: "unavailable",
      hint: expect.stringMatching(/may or may not have been accepted.*goes on in the cluster.*davit events/) as string,
    });
    expect(await client("GET /v1/services")).toHaveLength(1);
    for (const request of [
      () => cut("GET /v1/services"),
      () => cut("PUT /v1/stacks/{name}", { name: "shop", body: SHOP, dryRun: true }),
    ])
      await expect(request()).rejects.toMatchObject({ hint: expect.not.stringContaining("accepted") as string });
  });

  test("a deployment that reached no coordinator does not say that it may have been accepted", async () => {
    for (const nobody of [
      createClient({ kind: "socket", socketPath: "/tmp/davit-nobody/davit.sock" }),
      createClient({ kind: "dial", displayAddress: "ssh://h", dial: () => Promise.reject(new Error("no route")) }),
    ])
      await expect(nobody("PUT /v1/stacks/{name}", { name: "shop", body: SHOP })).rejects.toMatchObject({
        hint: expect.stringMatching(/^start the coordinator/) as string,
      });
  });

  test("a request that resolves image tags still gets its answer after an ordinary request has timed out", async () => {
    const streams: Duplex[] = [];
    const dial = async (): Promise<Duplex> => {
      const stream = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
      streams.push(stream);
      return stream;
    };
    const client = createClient({ kind: "dial", displayAddress: "ssh://h", dial }, { headersTimeoutMs: 20 });
    const checks = client("GET /v1/image-checks", {});
    await expect(client("GET /v1/version")).rejects.toMatchObject({ code: "timeout" });
    streams[0]?.push("HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n[]");
    expect(await checks).toEqual([]);
  });

  test("exec and logs say that they wait for a node, and other requests do not", async () => {
    const dial = async () => new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
    const notices: string[] = [];
    const client = createClient(
      { kind: "dial", displayAddress: "ssh://h", dial },
      { headersTimeoutMs: 20, nodeNoticeAfterMs: 0, onWait: (message) => notices.push(message) },
    );
    await Promise.allSettled([
      client("GET /v1/version"),
      client.exec("task", { argv: ["true"], tty: false }),
      Array.fromAsync(client.taskLogs("task")),
    ]);
    expect(notices).toEqual(Array.from({ length: 2 }, () => expect.stringContaining("for the node to answer")));
  });

  test("the client times out when the server accepts but never responds, or when the dial never completes", async () => {
    const silent = createClient(
      {
        kind: "dial",
        displayAddress: "ssh://h",
        dial: async () => new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() }),
      },
      { headersTimeoutMs: 20 },
    );
    await expect(silent("GET /v1/version")).rejects.toMatchObject({ code: "timeout" });
    await expect(silent.exec("task", { argv: ["true"], tty: false })).rejects.toMatchObject({
      message: expect.stringContaining("the task's node or the coordinator does not answer"),
    });
    const deaf = createClient(
      { kind: "dial", displayAddress: "ssh://h", dial: () => new Promise(() => undefined) },
      { headersTimeoutMs: 20 },
    );
    await expect(deaf("GET /v1/version")).rejects.toMatchObject({ code: "timeout" });
  });
});

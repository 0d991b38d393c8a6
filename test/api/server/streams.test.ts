// Tests the API's streams (events, progress, logs and exec) and their limits.

import { connect } from "node:net";
import { Duplex } from "node:stream";
import { describe, expect, test } from "vitest";
import type { EventView, ProgressView } from "#contract/cluster/system.ts";
import type { LogMessage } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import { encodeExecFrame, EXEC_FRAME, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { UNTIL_DONE } from "#test/fakes/world-model.ts";
import { collect, deploy, serve, until } from "../serving.ts";

const SHOP = stackOf("shop", [serviceOf("shop", "web")]);

describe("events", () => {
  test("an event stream sends past events after a sequence number, then new events, each once", async () => {
    const { client, backend } = await serve();
    await deploy(client, SHOP);
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
    const stop = new AbortController();
    const { got, ended } = collect<EventView>(client.events({ since: 0 }, stop.signal));
    await until(() => got.length === 2);
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 4 } });
    await until(() => got.length === 3);
    expect(got.map((event) => event.seq)).toEqual([1, 2, 3]);
    expect(got.map((event) => event.message)).toEqual([
      "service shop_web created: web:v1, 2 replicas",
      "service shop_web scaled: replicas 2 → 3",
      "service shop_web scaled: replicas 3 → 4",
    ]);
    stop.abort();
    expect(await ended).toBe("ended");
    expect(backend.history.length).toBe(3);
  });

  test("an event stream with a type filter sends only matching events", async () => {
    const { client } = await serve();
    await deploy(client, SHOP);
    const stop = new AbortController();
    const { got } = collect<EventView>(client.events({ type: "service.scaled" }, stop.signal));
    await until(() => true);
    await new Promise((resolve) => setTimeout(resolve, 50));
    await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "web:v2" } });
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 5 } });
    await until(() => got.length > 0);
    expect(got.map((event) => event.type)).toEqual(["service.scaled"]);
    stop.abort();
  });

  test("requesting events from a sequence number that is no longer kept, or does not exist yet, fails with an error", async () => {
    const { client, backend, socketPath } = await serve();
    for (let replicas = 1; replicas < 6; replicas++)
      await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas })]));
    backend.pruneEvents(3);
    const response = await fetch("http://localhost/v1/events", { unix: socketPath, headers: { "last-event-id": "1" } });
    expect(response.status).toBe(410);
    const { ended } = collect(client.events({ since: 1_000 }));
    expect(await ended).toMatchObject({ code: "out_of_sequence" });
  });

  test("a request for past events returns the kept events and then ends", async () => {
    const { client, backend } = await serve();
    for (let replicas = 1; replicas < 6; replicas++)
      await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas })]));
    const all = backend.history.map(({ seq }) => seq);
    expect((await Array.fromAsync(client.events({ past: true }))).map(({ seq }) => seq)).toEqual(all);
    backend.pruneEvents(3);
    expect((await Array.fromAsync(client.events({ past: true }))).map(({ seq }) => seq)).toEqual(all.slice(3));
    expect((await Array.fromAsync(client.events({ past: true, since: 4 }))).map(({ seq }) => seq)).toEqual(
      all.slice(4),
    );
    expect(await Array.fromAsync(client.events({ past: true, type: "node." }))).toEqual([]);
  });

  test("an idle event stream is kept alive with comment lines", async () => {
    const { socketPath } = await serve({ keepAliveMs: 10 });
    const response = await fetch("http://localhost/v1/events", { unix: socketPath });
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    let text = "";
    while (!text.includes(": alive\n\n: alive\n\n")) text += new TextDecoder().decode((await reader.read()).value);
    await reader.cancel();
    expect(text.startsWith(": open\n\n")).toBe(true);
  });

  test("an event stream is closed if its reader does not keep up", async () => {
    const { backend, socketPath, client } = await serve();
    await deploy(client, SHOP);
    const socket = connect(socketPath);
    socket.write("GET /v1/events HTTP/1.1\r\nhost: localhost\r\n\r\n");
    socket.pause();
    await new Promise((resolve) => setTimeout(resolve, 50));
    let isClosed = false;
    socket.on("close", () => (isClosed = true));
    const text = "x".repeat(64 * 1024);
    const subject = { kind: "test", id: "1", name: "1" };
    for (let at = 0; at < 64; at++)
      await backend.mutate(() => ({
        changes: [],
        preconditions: [],
        events: [{ type: "test", subject, message: text }],
        audit: [],
        result: undefined,
      }));
    await new Promise((resolve) => setTimeout(resolve, 50));
    socket.resume();
    await until(() => isClosed);
    expect(isClosed).toBe(true);
  });

  test("a caller may have 64 open streams, and the next one is refused", async () => {
    const { socketPath, client } = await serve();
    const stop = new AbortController();
    const open = Array.from({ length: 64 }, () =>
      fetch("http://localhost/v1/events", { unix: socketPath, signal: stop.signal }),
    );
    const answers = await Promise.all(open);
    expect(answers.every((answer) => answer.status === 200)).toBe(true);
    expect((await fetch("http://localhost/v1/events", { unix: socketPath })).status).toBe(429);
    expect((await client("GET /v1/health")).status).toBe("ok");
    stop.abort();
  });
});

describe("progress", () => {
  test("the progress stream of a deploy ends once every task is healthy, without waiting for the monitor period", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id]));
    await until(() => got.length > 0);
    expect(got[0]?.[0]).toMatchObject({
      service: "shop_web",
      state: "converging",
      done: false,
      message: "0 of 2 tasks are healthy",
    });
    backend.run(2_500);
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({
      state: "watching",
      done: true,
      ok: true,
      desired: 2,
      healthy: 2,
      updated: 2,
    });
  });

  test("the progress stream of a deploy waits up to 10 s for connected nodes to apply the new network configuration, and names those that have not", async () => {
    const { client, backend } = await serve();
    for (const name of ["n1", "n2"]) backend.model.node(name);
    backend.behind.add("n2");
    await deploy(client, SHOP);
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id]));
    backend.run(2_500);
    await until(() => got.at(-1)?.[0]?.state === "watching");
    expect(got.at(-1)?.[0]).toMatchObject({ done: false, healthy: 2 });
    backend.run(2_000);
    await until(() => got.at(-1)?.[0]?.message.endsWith("; waiting for n2 to apply the new routes") === true);
    backend.behind.delete("n2");
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({ done: true, ok: true });
    backend.behind.add("n2");
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
    const again = collect<readonly ProgressView[]>(client.watchProgress([id]));
    backend.run(1_500);
    await until(() => again.got.at(-1)?.[0]?.healthy === 3);
    backend.run(15_000);
    expect(await again.ended).toBe("ended");
    expect(again.got.at(-1)?.[0]).toMatchObject({
      done: true,
      ok: true,
      message: expect.stringContaining("; n2 did not apply the new routes within 10 s") as string,
    });
  });

  test("with waitMonitor, the progress stream of a deploy ends only after the monitor period", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id], { waitMonitor: true }));
    backend.run(2_500);
    await until(() => got.at(-1)?.[0]?.state === "watching");
    backend.run(6_000);
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({ state: "converged", done: true, ok: true });
  });

  test("when no node can run a service, its progress stream ends with the reason", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    const picky = serviceOf("shop", "web", {
      template: {
        placement: {
          constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }],
          spreadOver: [],
          maxPerNode: 0,
          platforms: [],
        },
      },
    });
    await deploy(client, stackOf("shop", [picky]));
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    backend.run(1_000);
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id]));
    await until(() => got.length > 0);
    expect(got[0]?.[0]).toMatchObject({ state: "unplaceable", done: false });
    backend.run(4_000);
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({ state: "unplaceable", done: true, ok: false });
    expect(got.at(-1)?.[0]?.message).toContain("disk");
  });

  test("the progress stream of an update reports an automatic rollback as a failure and a requested rollback as a success", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    const web = serviceOf("shop", "web");
    const withRollback = { ...web, update: { ...web.update, failureAction: "rollback" as const } };
    await deploy(client, stackOf("shop", [withRollback]));
    backend.run(10_000);
    backend.model.broken.add("web:bad");
    await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "web:bad" } });
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    backend.run(30_000);
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id]));
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({ state: "rolled_back", done: true, ok: false });
    await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "web:v3" } });
    backend.run(20_000);
    await client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} });
    backend.run(20_000);
    const asked = collect<readonly ProgressView[]>(client.watchProgress([id]));
    expect(await asked.ended).toBe("ended");
    expect(asked.got.at(-1)?.[0]).toMatchObject({ state: "rolled_back", done: true, ok: true });
  });

  test("the progress stream of a scale-down ends when the surplus tasks have stopped", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    backend.run(10_000);
    const { id } = await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 1 } });
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id]));
    await until(() => got.length > 0);
    expect(got[0]?.[0]).toMatchObject({
      state: "converging",
      done: false,
      message: expect.stringContaining("waiting for old tasks to stop") as string,
    });
    backend.run(20_000);
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({ state: "converged", ok: true, desired: 1, healthy: 1 });
  });

  test("a service counts as converged when its tasks have completed and its restart policy does not restart them", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(
      client,
      stackOf("shop", [serviceOf("shop", "web", { replicas: 1, template: { restart: UNTIL_DONE } })]),
    );
    backend.run(500);
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    for (const task of backend.model.live(id))
      backend.model.status(task.id, { state: "complete", exitCode: 0, exhausted: true, healthy: false });
    backend.run(2_000);
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id]));
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({ done: true, ok: true, updated: 1 });
  });

  test("the progress of a removed service can be followed by ID until its tasks have stopped", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    backend.run(5_000);
    const { id } = await client("DELETE /v1/services/{ref}", { ref: "shop_web" });
    const { got, ended } = collect<readonly ProgressView[]>(client.watchProgress([id]));
    await until(() => got.length > 0);
    expect(got[0]?.[0]).toMatchObject({ service: "shop_web", state: "removing", done: false });
    backend.run(20_000);
    expect(await ended).toBe("ended");
    expect(got.at(-1)?.[0]).toMatchObject({ state: "removed", done: true, ok: true });
  });
});

describe("logs and exec", () => {
  test("service logs contain a note for an unreachable node, along with the lines from the other nodes", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    backend.model.node("n2");
    await deploy(client, SHOP);
    backend.run(3_000);
    backend.logsOf = (id) => {
      const task = backend.model.state.task.get(id);
      if (task?.nodeId === "n2") return { lines: [], fails: "the agent of n2 does not answer" };
      return { lines: [{ stream: "stdout", at: "2026-01-01T00:00:00Z", text: "hello" }] };
    };
    const { got, ended } = collect<LogMessage>(client.serviceLogs("shop_web", { tail: 5 }));
    expect(await ended).toBe("ended");
    expect(got.filter((message) => message.kind === "line")).toMatchObject([
      { node: "n1", text: "hello", stream: "stdout" },
    ]);
    expect(got.filter((message) => message.kind === "note").map((message) => message.message)).toEqual([
      expect.stringMatching(/^logs of n2 are incomplete: the agent of n2 does not answer$/) as string,
    ]);
  });

  test("following a service's logs includes tasks that start later", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
    backend.run(3_000);
    backend.logsOf = (id) => ({
      lines: [{ stream: "stdout", at: "2026-01-01T00:00:00Z", text: `from ${backend.model.state.task.get(id)?.slot}` }],
    });
    const stop = new AbortController();
    const { got } = collect<LogMessage>(client.serviceLogs("shop_web", { follow: true }, stop.signal));
    await until(() => got.length === 1);
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 2 } });
    backend.run(3_000);
    await until(() => got.length === 2);
    expect(got.map((message) => (message.kind === "line" ? message.text : message.message))).toEqual([
      "from 1",
      "from 2",
    ]);
    stop.abort();
  });

  test("an exec session transfers input, output, terminal resizes and the exit code", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    backend.run(3_000);
    const resizes: string[] = [];
    backend.execOf = (options) => {
      const input = new ExecFrameDecoder();
      const reply = (type: number, text: string): void => void stream.push(encodeExecFrame(type, Buffer.from(text)));
      const take = (chunk: Buffer): void => {
        for (const { type, payload } of input.push(chunk)) {
          const text = Buffer.from(payload).toString();
          if (type === EXEC_FRAME.resize) resizes.push(text);
          else if (text !== "") reply(EXEC_FRAME.stdout, `${options.argv.join(" ")}: ${text}`);
          else {
            reply(EXEC_FRAME.stderr, "bye");
            reply(EXEC_FRAME.exit, JSON.stringify({ exitCode: 3 }));
            stream.push(null);
          }
        }
      };
      const stream = new Duplex({
        read: () => undefined,
        write: (chunk: Buffer, _encoding, done) => {
          take(chunk);
          done();
        },
      });
      return stream;
    };
    const exec = await client.exec("shop_web.1", { argv: ["sh", "-c", "cat"], tty: true, cols: 80, rows: 24 });
    const output: string[] = [];
    exec.onOutput((stream, bytes) => output.push(`${stream} ${Buffer.from(bytes).toString()}`));
    exec.resize(100, 40);
    exec.write(Buffer.from("hé"));
    await until(() => output.length === 1);
    exec.end();
    expect(await exec.exited).toBe(3);
    expect(output).toEqual(["stdout sh -c cat: hé", "stderr bye"]);
    expect(resizes).toEqual(['{"cols":100,"rows":40}']);
    expect(backend.entries.at(-1)).toMatchObject({ action: "task.exec", subject: "shop_web.1" });
  });

  test("an exec that the node refuses fails with an ordinary API error", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    await deploy(client, SHOP);
    backend.run(3_000);
    backend.execOf = () => {
      throw new DavitError("unavailable", "the agent of n1 does not answer");
    };
    await expect(client.exec("shop_web.1", { argv: ["sh"], tty: false })).rejects.toMatchObject({
      code: "unavailable",
      message: "the agent of n1 does not answer",
    });
    await expect(client.exec("shop_web.1", { argv: [], tty: false })).rejects.toMatchObject({ code: "invalid_input" });
  });
});

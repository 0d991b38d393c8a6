// Tests that each kind of server in a function gets the same limits, client address, error responses and shutdown.

import { once } from "node:events";
import { connect } from "node:net";
import { expect, test } from "vitest";
import { type RunningFunction, start, stopFunctionsAfterEach } from "./running.ts";

stopFunctionsAfterEach();

const FETCH_HANDLER = `async (request, server) => {
  const { pathname, protocol } = new URL(request.url);
  if (pathname === "/socket") return void server.upgrade(request);
  if (pathname === "/throw") throw new Error("no stock");
  if (pathname === "/hang") await new Promise(() => {});
  while (pathname === "/loop");
  if (pathname === "/stop") await untilStopped();
  if (request.method === "POST") return new Response(String((await request.bytes()).length));
  return new Response(protocol + server.requestIP(request).address);
}`;
const WEBSOCKET = "{ open: (socket) => socket.send(socket.remoteAddress), message() {} }";
/** Resolves a little after SIGTERM, when a server that does not wait for requests has ended. */
const UNTIL_STOPPED = `const untilStopped = () => new Promise((resolve) => {
  process.once("SIGTERM", () => setTimeout(resolve, 50));
  console.log("waiting");
});`;
const SERVERS = [
  ["a default export", `${UNTIL_STOPPED} export default { fetch: ${FETCH_HANDLER}, websocket: ${WEBSOCKET} };`],
  [
    "Bun.serve",
    `${UNTIL_STOPPED} const server = Bun.serve({ port: 0, routes: { "/*": ${FETCH_HANDLER} }, websocket: ${WEBSOCKET} });
    process.on("SIGTERM", () => server.stop().then(() => process.exit(0)));`,
  ],
  [
    "Deno.serve",
    `${UNTIL_STOPPED} const handler = ${FETCH_HANDLER};
    Deno.serve({ port: 0 }, (request, { remoteAddr }) => {
      if (!request.headers.has("upgrade")) return handler(request, { requestIP: () => ({ address: remoteAddr.hostname }) });
      const { socket, response } = Deno.upgradeWebSocket(request);
      socket.onopen = () => socket.send(remoteAddr.hostname);
      return response;
    });`,
  ],
  [
    "node:http",
    `import { createServer } from "node:http"; import { WebSocketServer } from "ws"; ${UNTIL_STOPPED}
    const server = createServer(async (req, res) => {
      if (req.url === "/throw") throw new Error("no stock");
      if (req.url === "/hang") return;
      while (req.url === "/loop");
      if (req.url === "/stop") await untilStopped();
      if (req.method === "POST") return res.end(String(Buffer.concat(await Array.fromAsync(req)).length));
      res.end((req.socket.encrypted ? "https:" : "http:") + req.socket.remoteAddress);
    }).listen(0);
    new WebSocketServer({ server }).on("connection", (socket, req) => socket.send(req.socket.remoteAddress));
    process.on("SIGTERM", () => server.close(() => process.exit(0)));`,
  ],
] as const;

function from(address: string): { readonly headers: Record<string, string> } {
  return { headers: { "x-forwarded-for": address, "x-forwarded-proto": "https" } };
}

function post(running: RunningFunction, bytes: number, isStreamed: boolean): Promise<string> {
  const body = new Uint8Array(bytes);
  async function* parts(): AsyncGenerator<Uint8Array> {
    yield body.slice(0, 500);
    yield body.slice(500);
  }
  return running.ask("/upload", { method: "POST", body: isStreamed ? parts() : body, keepalive: false });
}

test.each(SERVERS)(
  "a function with %s sees its client, limits bodies, reports errors, and closes WebSockets before it stops",
  async (_, program) => {
    const running = await start(program, { maxBody: "1k" });
    expect(await running.ask("/", from("203.0.113.9"))).toBe("200 https:203.0.113.9");
    expect(await running.ask("/")).toBe("200 http:127.0.0.1");
    for (const isStreamed of [false, true]) {
      expect(await post(running, 1_024, isStreamed)).toBe("200 1024");
      expect(await post(running, 1_025, isStreamed)).toBe("413 The request's body is larger than 1024 bytes.");
    }
    await running.untilLogged("POST /upload: 413, the body is larger than 1024 bytes. Raise the limit with --max-body");
    expect(await running.ask("/throw")).toBe("500 The function failed.");
    await running.untilLogged("no stock");

    const socket = new WebSocket(`ws://127.0.0.1:${running.port}/socket`, from("203.0.113.7"));
    expect(((await once(socket, "message"))[0] as MessageEvent).data).toBe("203.0.113.7");
    const [closed, lastAnswer] = [once(socket, "close"), running.ask("/stop")];
    await running.untilLogged("waiting");
    running.child.kill("SIGTERM");
    expect(((await closed)[0] as CloseEvent).code).toBe(1_001);
    expect(await lastAnswer).toBe("200 http:127.0.0.1");
    expect(await running.child.exited).toBe(0);
  },
);

test.each([
  // On a very busy machine the watchdog may be first.
  ["does not answer", "/hang", /GET \/hang: 504, the server did not answer within 1 s|has blocked its thread/],
  ["blocks its thread", "/loop", /has blocked its thread/],
])("the client of a node:http server that %s gets 504 at the timeout", async (_, path, line) => {
  const running = await start(SERVERS[3][1], { requestTimeout: "1s" });
  expect(await running.ask(path)).toBe("504 The function did not answer in time.");
  await running.untilLogged(" 1 s");
  expect(running.log).toMatch(line);
});

test.each([
  ["Transfer-Encoding: chunked", `800\r\n${"x".repeat(0x800)}\r\n`],
  ["Content-Length: 1000000", "x".repeat(0x800)],
])("an upload with %s that a node:http server refused does not delay its stop", async (header, part) => {
  const running = await start(SERVERS[3][1], { maxBody: "1k", requestTimeout: "10m" });
  const socket = connect({ host: "127.0.0.1", port: running.port, allowHalfOpen: true });
  socket.write(`POST /upload HTTP/1.1\r\nHost: a\r\n${header}\r\n\r\n${part}`);
  expect(String((await once(socket, "data"))[0])).toContain("413");
  socket.on("error", () => undefined).end(part.repeat(200));
  running.child.kill("SIGTERM");
  expect(await running.child.exited).toBe(0);
});

test.each([SERVERS[0], SERVERS[1]])(
  "when a function with %s blocks its thread, its only client gets 504",
  async (_, program) => {
    const running = await start(program, { requestTimeout: "500ms" });
    expect(await running.ask("/loop")).toBe("504 The function did not answer in time.");
  },
);

test("the 504 for a blocked thread is not written into another client's stream", async () => {
  const program = `export default { fetch({ url }) {
    while (url.endsWith("/loop"));
    return new Response(new ReadableStream({ start: (stream) => stream.enqueue("first") }));
  } };`;
  const running = await start(program, { requestTimeout: "1s" });
  const socket = connect({ host: "127.0.0.1", port: running.port });
  let received = "";
  socket.on("data", (bytes) => (received += String(bytes))).write("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
  await once(socket, "data");
  const [answer] = await Promise.all([running.ask("/loop"), once(socket, "close")]);
  expect(answer).toMatch(/^504/);
  expect(received).toMatch(/first\r\n$/);
});

test("a function behind the ingress learns that its client has gone", async () => {
  const running = await start(`export default { fetch: ({ signal }) => new Promise(() => {
    signal.onabort = () => console.log("gone");
    console.log("waiting");
  }) };`);
  const client = new AbortController();
  const answer = running.ask("/", { ...from("203.0.113.9"), signal: client.signal });
  await running.untilLogged("waiting");
  client.abort();
  await expect(answer).rejects.toThrow("aborted");
  await running.untilLogged("gone");
});

test("a function may ignore a large upload, or pass it on with its length", async () => {
  const running = await start(`export default { async fetch(request) {
    if (request.url.endsWith("/ignore")) return new Response("ignored");
    if (request.url.endsWith("/pass")) return fetch(new URL("/", request.url), request);
    return new Response(request.headers.get("content-length") + " " + (await request.bytes()).length);
  } };`);
  const upload = { method: "POST", body: new Uint8Array(2_000_000) };
  expect(await running.ask("/ignore", upload)).toBe("200 ignored");
  expect(await running.ask("/pass", upload)).toBe("200 2000000 2000000");
  expect(running.log).toBe("");
});

test("work after a response of node:http keeps its own client, although the next one uses the same connection", async () => {
  const running = await start(`import { createServer } from "node:http";
    const requests = [];
    createServer((req, res) => { requests.push(req); res.end(requests.map(({ socket }) => socket.remoteAddress).join()); }).listen(0);`);
  await running.ask("/", from("203.0.113.1"));
  expect(await running.ask("/", from("203.0.113.2"))).toBe("200 203.0.113.1,203.0.113.2");
});

test("a program's own SIGTERM listener may finish its work after the last request", async () => {
  const running = await start(`Bun.serve({ port: 0, fetch: () => new Response("") });
    process.on("SIGTERM", () => setTimeout(() => { console.log("saved"); process.exit(7); }, 50));`);
  running.child.kill("SIGTERM");
  expect(await running.child.exited).toBe(7);
});

test("if a program exports its app and starts a server for it later, that server's WebSockets work", async () => {
  const running = await start(`import { createServer } from "node:http"; import { WebSocketServer } from "ws";
    const server = createServer(app);
    new WebSocketServer({ server }).on("connection", (socket) => socket.send("hello"));
    export default function app(req, res) { server.listen(0, () => res.end("started")); }`);
  expect(await running.ask()).toBe("200 started");
  const socket = new WebSocket(`ws://127.0.0.1:${running.port}/`);
  expect(((await once(socket, "message"))[0] as MessageEvent).data).toBe("hello");
  socket.close();
});

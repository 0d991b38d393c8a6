// Runs programs as they are written for Node.js, Bun, Deno, Cloudflare, Vercel and Netlify, and checks their answers.

import { expect, test } from "vitest";
import { launch, start, stopFunctionsAfterEach } from "./running.ts";

stopFunctionsAfterEach();

/** A WebAssembly module that exports add(a, b). */
const ADD_WASM = Buffer.from(
  "0061736d0100000001070160027f7f017f030201000707010361646400000a09010700200020016a0b",
  "hex",
);
const PAGE = '<!doctype html><link rel="stylesheet" href="./page.css"><h1>page</h1>';

test.each([
  [
    "CommonJS that listens late, on the loopback address, and only as the main module",
    {
      "server.js": `const server = require("http").createServer((req, res) => res.end("hello"));
        if (require.main === module) setTimeout(() => server.listen(0, "localhost"), 1);
        module.exports = { server };`,
    },
  ],
  [
    "Deno.serve in the main module, with a package from npm: and a wait for its end",
    {
      "main.ts": `import { Hono } from "npm:hono@5"; import { cors } from "npm:hono@^5.0/cors";
        const app = new Hono().use(cors()).get("/", (c) => c.text(Deno.env.get("WORD")));
        if (import.meta.main) await Deno.serve({ port: 0 }, app.fetch).finished;`,
    },
  ],
  ["an exported function", `export default async (request: Request, context) => new Response("hello");`],
  ["an exported listener of node:http", { "index.js": `module.exports = (req, res) => res.end("hello");` }],
  ["an exported server of Bun", `export default Bun.serve({ port: 0, routes: { "/": new Response("hello") } });`],
  ["exported routes", `export const routes = { "/": () => new Response("hello") };`],
  [
    "a router that is a Proxy with every property",
    `export default { __proto__: new Proxy({}, { get: () => () => {} }), routes: [], fetch: () => new Response("hello") };`,
  ],
  [
    "a class that extends WorkerEntrypoint, with env of cloudflare:workers",
    `import { env, WorkerEntrypoint } from "cloudflare:workers";
      const word = env.WORD;
      export default class extends WorkerEntrypoint { fetch() { return new Response(word === this.env.WORD && word); } }`,
  ],
])("a function answers if it is %s", async (_, program) => {
  const running = await start(program, { env: ["WORD=hello"] });
  expect(await running.ask()).toBe("200 hello");
});

const EXPRESS_APP = `const app = express().use(express.json()).set("view engine", "ejs");
  app.post("/", (req, res) => res.json([req.ip, req.protocol, req.body]));
  app.get("/", (req, res) => res.render("page"));`;
const POST_FROM_INGRESS = {
  method: "POST",
  body: '{"kg":2}',
  headers: { "content-type": "application/json", "x-forwarded-for": "203.0.113.9", "x-forwarded-proto": "https" },
};

test.each([
  ["listens", `import express from "express"; ${EXPRESS_APP} app.listen(process.env.PORT);`],
  ["is exported", `const express = require("express"); ${EXPRESS_APP} module.exports = app;`],
])("an app of Express that %s reads JSON, sees its client and renders a view", async (_, source) => {
  const running = await start({ "server.js": source, "views/page.ejs": "<%= 1 + 2 %>" });
  expect(await running.ask("/", POST_FROM_INGRESS)).toBe('200 ["203.0.113.9","https",{"kg":2}]');
  expect(await running.ask()).toBe("200 3");
});

test("a (req, res) function gets Vercel's helpers for the query, cookies, the body and the answer", async () => {
  const running = await start(`export default function handler(req, res: VercelResponse) {
      if (req.query.to) return res.redirect(req.query.to);
      if (req.method === "PUT") return res.send("<p>" + req.body.length);
      res.status(201).json([req.query, req.cookies, req.body]);
    }`);
  const post = (type: string, body: string, method = "POST") => ({
    method,
    body,
    headers: { "content-type": type, cookie: "a=b%20c" },
  });
  expect(await running.ask("/?x=1&x=2", post("application/json", '{"kg":2}'))).toBe(
    '201 [{"x":["1","2"]},{"a":"b c"},{"kg":2}]',
  );
  expect(await running.ask("/", post("application/json", ""))).toBe('201 [{},{"a":"b c"},{}]');
  expect(await running.ask("/", post("application/x-www-form-urlencoded", "kg=2"))).toContain('{"kg":"2"}');
  expect(await running.ask("/", post("application/json", "{"))).toMatch(/^500/);
  const large = await running.fetch("/", post("text/plain", "x".repeat(900_000), "PUT"));
  expect([large.headers.get("content-type"), await large.text()]).toEqual(["text/html; charset=utf-8", "<p>900000"]);
  const moved = await running.fetch("/?to=/new", { redirect: "manual" });
  expect([moved.status, moved.headers.get("location")]).toEqual([307, "/new"]);
});

test.each([
  [
    "with events",
    `(req, res) => { let text = ""; req.on("data", (part) => (text += part)).on("end", () => res.end(text)); }`,
  ],
  ["with a loop", `async (req, res) => { let text = ""; for await (const part of req) text += part; res.end(text); }`],
  [
    "through Express",
    `(req, res) => require("express")().use(require("express").text({ type: "*/*" }), (q, s) => s.send(q.body))(req, res)`,
  ],
])("a (req, res) function can still read the body's stream %s", async (_, listener) => {
  const running = await start({ "index.js": `module.exports = ${listener};` });
  expect(await running.ask("/", POST_FROM_INGRESS)).toBe('200 {"kg":2}');
  expect(await running.ask("/", { ...POST_FROM_INGRESS, body: "" })).toBe("200 ");
});

test("an app of Elysia that listens and is exported checks bodies and sees its client", async () => {
  const running = await start(`import { Elysia, t } from "elysia";
    const handler = ({ server, request, body }) => [server.requestIP(request).address, body];
    export default new Elysia().post("/", handler, { body: t.Object({ kg: t.Number() }) }).listen(0);`);
  expect(await running.ask("/", POST_FROM_INGRESS)).toBe('200 ["203.0.113.9",{"kg":2}]');
  expect(await running.ask("/", { ...POST_FROM_INGRESS, body: "{}" })).toMatch(/^422/);
});

test("Bun.serve answers with its routes, cookies, error handler and reloaded routes, also behind HTTPS", async () => {
  const running = await start(`import { serve } from "bun";
    const routes = {
      "/": new Response("home"),
      "/u/:id": { GET: (request) => { request.cookies.set("seen", "1"); return Response.json([request.params, request.url]); } },
      "/throw": () => { throw new Error("no stock"); },
      "/self": () => fetch(server.url),
      "/reload": () => { server.reload({ routes: { "/new": new Response("new") } }); return new Response("done"); },
    };
    const server = serve({ port: 0, routes, error: (error) => new Response(error.message, { status: 418 }) });`);
  const answer = await running.fetch("/u/7", { headers: { host: "a.test", "x-forwarded-proto": "https" } });
  expect(await answer.json()).toEqual([{ id: "7" }, "https://a.test/u/7"]);
  expect(answer.headers.get("set-cookie")).toContain("seen=1");
  const answers = [];
  for (const path of ["/", "/throw", "/self", "/new", "/reload", "/new"]) answers.push(await running.ask(path));
  expect(answers).toEqual(["200 home", "418 no stock", "200 home", "404 ", "200 done", "200 new"]);
});

test("the routes of a default export answer before its fetch handler", async () => {
  const running = await start(
    `export default { routes: { "/": new Response("home") }, fetch: () => new Response("other", { status: 404 }) };`,
  );
  expect([await running.ask("/"), await running.ask("/a")]).toEqual(["200 home", "404 other"]);
});

test("exports named GET and POST answer their methods, and other methods get 405", async () => {
  const running = await start(`export function GET() { return new Response("got"); }
    export const POST = async (request) => new Response(await request.text());`);
  expect(await running.ask()).toBe("200 got");
  expect(await running.ask("/", { method: "POST", body: "card" })).toBe("200 card");
  const refused = await running.fetch("/", { method: "PUT" });
  expect([refused.status, refused.headers.get("allow")]).toEqual([405, "GET, HEAD, POST"]);
});

test("a program with a default fetch handler keeps its meaning beside its other servers, exports and main code", async () => {
  const running = await start(`const other = Bun.serve({ port: 0, fetch: () => new Response("other") });
    if (import.meta.main) process.exit(1);
    export const routes = { "/": () => new Response("a named export") };
    export default { fetch: async () => new Response([await (await fetch(other.url)).text(), typeof Deno, typeof caches].join()) };`);
  expect(await running.ask()).toBe("200 other,undefined,undefined");
  await running.untilLogged("requests go to the exported handler, not to the server on port 0");
});

test("of two servers the one on PORT gets the requests, and the log names the other", async () => {
  const running = await start(
    `import { createServer } from "node:http";
    createServer((req, res) => res.end("metrics")).listen(0);
    createServer((req, res) => res.end("shop")).listen(process.env.PORT);`,
    { env: ["PORT=8080"] },
  );
  expect(await running.ask()).toBe("200 shop");
  await running.untilLogged("requests go to the server on port 8080, not to the one on port 0");
});

test("a program that ends without a handler or a server fails with an example of a handler", async () => {
  const running = await launch("export default { fetsh() {} };");
  expect(await running.isListening).toBe(false);
  expect(await running.child.exited).toBe(1);
  expect(running.log).toContain("it exports no handler and starts no HTTP server. Write export default");
});

test("a compressed answer of another server can be passed on, decoded or as it is", async () => {
  const running = await start(`const encoders = { gzip: Bun.gzipSync, zstd: Bun.zstdCompressSync };
    export default { async fetch(request) {
      const { origin, pathname, search } = new URL(request.url);
      const encoding = search.slice(1);
      if (pathname === "/origin") return new Response(encoders[encoding]("some text"), { headers: { "content-encoding": encoding } });
      const answer = await fetch(origin + "/origin" + search, { decompress: pathname !== "/raw" });
      return pathname === "/copy" ? new Response(answer.body, answer) : answer;
    } };`);
  for (const path of ["/?gzip", "/?zstd", "/copy?gzip", "/raw?gzip"])
    expect(await running.ask(path)).toBe("200 some text");
});

test("an imported .wasm file works as a module, as a URL and as a path", async () => {
  const running = await start({
    "add.wasm": ADD_WASM,
    "index.ts": `import wasm from './add.wasm'; import suffixed from './add.wasm?module';
      const instances = [
        await WebAssembly.instantiate(wasm),
        new WebAssembly.Instance(new WebAssembly.Module(suffixed)),
        (await WebAssembly.instantiateStreaming(fetch(wasm))).instance,
        (await WebAssembly.instantiate(await Bun.file(wasm).bytes())).instance,
      ];
      export default () => Response.json(instances.map((it) => it instanceof WebAssembly.Instance && it.exports.add(2, 3)));`,
  });
  expect(await running.ask()).toBe("200 [5,5,5,5]");
});

test("an imported HTML file is its text, but as a route it is a page with its styles", async () => {
  const running = await start({
    "text.html": PAGE,
    "pages/index.html": PAGE,
    "pages/page.css": "h1{color:red}",
    "index.ts": `import text from './text.html'; import page from './pages/index.html';
      Bun.serve({ port: 0, routes: { "/": page, "/text": () => new Response(text) } });`,
  });
  expect(await running.ask("/text")).toBe(`200 ${PAGE}`);
  const page = await running.ask("/");
  expect(page).toContain("<h1>page</h1>");
  expect(await running.ask(/href="\.?([^"]+)"/.exec(page)?.[1])).toContain("color: red");
});

test("a page at a nested route finds its script", async () => {
  const running = await start({
    "pages/index.html": '<script type="module" src="./app.ts"></script>',
    "pages/app.ts": 'document.title = "orders";',
    "index.ts": `import page from './pages/index.html'; Bun.serve({ port: 0, routes: { "/shop/*": page } });`,
  });
  const script = /src="([^"]+)"/.exec(await running.ask("/shop/orders/7"))?.[1] ?? "";
  expect(await running.ask(new URL(script, "http://shop/shop/orders/7").pathname)).toContain('title = "orders"');
});

test("a Worker gets the vars of its Wrangler file with their types, its imports, a cache and the client's address", async () => {
  const running = await start(
    {
      "wrangler.jsonc": `{ "main": "src/worker.ts", // comment
        "vars": { "WORD": "hello", "LIMITS": { "kg": 2 }, "COUNT": 1 }, }`,
      "src/query.sql": "select 1",
      "src/data.bin": "abc",
      "src/worker.ts": `import query from "./query.sql"; import data from './data.bin';
        export default { fetch: async (request, env) => Response.json([env.WORD, env.LIMITS.kg, env.COUNT, query,
          data.byteLength, await caches.default.match(request), request.headers.get("cf-connecting-ip")]) };`,
    },
    { env: ["COUNT=many"] },
  );
  const headers = { "x-forwarded-for": "203.0.113.9", "cf-connecting-ip": "198.51.100.1" };
  expect(await running.ask("/", { headers })).toBe('200 ["hello",2,"many","select 1",3,null,"203.0.113.9"]');
});

test("the log of a handler's error has the user's stack frames, and none of the runtime's", async () => {
  const running = await start('export default { fetch() { throw new Error("no stock"); } };');
  expect((await running.fetch()).status).toBe(500);
  await running.untilLogged("no stock");
  expect(running.log.match(/^ +at .*/gm)).toEqual([expect.stringContaining("index.ts")]);
});

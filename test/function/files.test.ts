// Runs programs that read and serve files, with the files that `function dev` and the cluster give them.

import { expect, test } from "vitest";
import { load, start, stopFunctionsAfterEach } from "./running.ts";

stopFunctionsAfterEach();

const TIMEOUT_MS = 120_000;

test(
  "a program finds public/ from its working directory and a page from its own folder, and no other file",
  async () => {
    const running = await start({
      "src/index.ts": `import { Hono } from "hono";
      import { serveStatic } from "@hono/bun";
      import { readdirSync } from "node:fs";
      export default new Hono()
        .get("/page", () => new Response(Bun.file(new URL("./page.html", import.meta.url))))
        .get("/list", (c) => c.text(readdirSync(__dirname).join()))
        .use("/*", serveStatic({ root: "./public" }));`,
      "src/page.html": "page",
      "src/other.html": "other",
      "public/a.css": "style",
      "public/.env": "A=1",
    });
    const answers = await Promise.all(["/page", "/list", "/a.css", "/.env"].map((path) => running.ask(path)));
    expect(answers).toEqual(["200 page", "200 page.html", "200 style", "404 404 Not Found"]);
  },
  TIMEOUT_MS,
);

test(
  "a folder with index.html is a static site, which does not serve its Compose file",
  async () => {
    const running = await start(
      { "index.html": "home", "app.js": "alert(1)", "compose.yaml": "" },
      { fallback: "index.html" },
    );
    const answers = await Promise.all(["/", "/app.js", "/orders/7", "/compose.yaml"].map((path) => running.ask(path)));
    expect(answers).toEqual(["200 home", "200 alert(1)", "200 home", "404 Not found"]);
  },
  TIMEOUT_MS,
);

test(
  "a Worker gets the assets of its Wrangler file, before its own code and through env.ASSETS",
  async () => {
    const running = await start({
      "wrangler.toml":
        'main = "a.ts"\n[assets]\ndirectory = "dist"\nbinding = "ASSETS"\nnot_found_handling = "single-page-application"',
      "a.ts":
        'export default { fetch: (request, env) => request.url.includes("/api") ? new Response("api") : env.ASSETS.fetch(request) };',
      "dist/index.html": "home",
      "dist/api.txt": "file",
    });
    expect(await Promise.all(["/api", "/api.txt", "/orders"].map((path) => running.ask(path)))).toEqual([
      "200 api",
      "200 file",
      "200 home",
    ]);
  },
  TIMEOUT_MS,
);

test(
  "assets are served before a server of node:http, with ranges",
  async () => {
    const server = 'require("node:http").createServer((_, response) => response.end("app")).listen(0);';
    const running = await start({ "server.js": server, "public/a.txt": "0123" }, { assets: "public" });
    const answers = [
      running.ask("/"),
      running.ask("/a.txt"),
      running.ask("/a.txt", { headers: { range: "bytes=1-2" } }),
    ];
    expect(await Promise.all(answers)).toEqual(["200 app", "200 0123", "206 12"]);
  },
  TIMEOUT_MS,
);

test.each([
  [{ "index.html": '<script type="module" src="/src/main.tsx"></script>' }, "its index.html is not built yet"],
  [
    { "wrangler.toml": '[assets]\ndirectory = "."\nrun_worker_first = true' },
    "run_worker_first = true, which is not supported",
  ],
  [{ "wrangler.toml": '[assets]\ndirectory = "."', ".assetsignore": "" }, "has the file .assetsignore"],
  [{ "wrangler.toml": '[assets]\nbinding = "ASSETS"' }, "needs 'directory'"],
])("the site %j is refused", async (files, message) => {
  await expect(load(files, ".")).rejects.toThrow(message);
});

// Tests how a function's assets are served, over a real connection, because Bun's server adds behaviour of its own.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { listFiles, StaticFiles } from "#workers/function/static-files.ts";

const SCRIPT = "console.log(1);\n".repeat(100);
const FILES = {
  "site/index.html": "home",
  "site/about.html": "about",
  "site/docs/index.html": "docs",
  "site/404.html": "lost",
  "site/ä b.js": SCRIPT,
  "site/film.mp4": "0123456789",
  secret: "secret",
};
const folder = mkdtempSync(join(tmpdir(), "function-static-"));
for (const [path, text] of Object.entries(FILES)) {
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(join(folder, path), text);
}
const site = new StaticFiles(listFiles(join(folder, "site")), undefined);
const app = new StaticFiles(listFiles(join(folder, "site")), "index.html");
const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: (request) => site.fetch(request) });
afterAll(async () => {
  await server.stop(true);
  rmSync(folder, { recursive: true });
});

function get(path: string, headers: Record<string, string> = {}, method = "GET"): Promise<Response> {
  return fetch(`${server.url.origin}${path}`, { headers, method, redirect: "manual" });
}

async function summary(answer: Promise<Response> | Response | undefined, header = ""): Promise<string> {
  const response = await answer;
  return [response?.status, header && response?.headers.get(header), await response?.text()].filter(Boolean).join(" ");
}

test.each([
  ["/", "200 home"],
  ["/about", "200 about"],
  ["/docs/", "200 docs"],
  ["/docs?a=1", "307 /docs/?a=1"],
  ["/missing", "404 lost"],
  ["/..%2Fsecret", "404 lost"],
  ["/%ff", "404 lost"],
])("a static site answers %s with %s", async (path, expected) => {
  expect(await summary(get(path), "location")).toBe(expected);
});

test("a file has its type and an ETag, HEAD gives its length, and other methods are refused", async () => {
  const { headers } = await get("/film.mp4", {}, "HEAD");
  expect([headers.get("content-type"), headers.get("content-length")]).toEqual(["video/mp4", "10"]);
  expect(await summary(get("/film.mp4", { "if-none-match": `"other", ${headers.get("etag")}` }))).toBe("304");
  expect(await summary(get("/", { "if-none-match": headers.get("etag") ?? "" }))).toBe("200 home");
  expect((await get("/", {}, "POST")).status).toBe(405);
});

test.each([
  [{ range: "bytes=2-4" }, "206 bytes 2-4/10 234"],
  [{ range: "bytes=8-99" }, "206 bytes 8-9/10 89"],
  [{ range: "bytes=-3" }, "206 bytes 7-9/10 789"],
  [{ range: "bytes=10-" }, "416 bytes */10"],
  [{ range: "bytes=0-1,4-5" }, "200 0123456789"],
  [{ range: "bytes=2-4", "if-range": '"older"' }, "200 0123456789"],
])("a request with %j gets %s", async (headers, expected) => {
  expect(await summary(get("/film.mp4", headers), "content-range")).toBe(expected);
});

test.each([
  ["gzip, br", "br"],
  ["gzip, br;q=0", "gzip"],
  ["identity", null],
])("a client that accepts %s gets a script with the encoding %s", async (accepted, encoding) => {
  const answer = await get("/ä b.js", { "accept-encoding": accepted });
  expect([answer.headers.get("content-encoding"), answer.headers.get("vary"), await answer.text()]).toEqual([
    encoding,
    "accept-encoding",
    SCRIPT,
  ]);
});

test("the fallback page replaces missing pages but no missing scripts, and only navigations get it before the function", async () => {
  const request = (path: string, headers = {}): Request => new Request(`http://a.test${path}`, { headers });
  expect(await summary(app.fetch(request("/orders/7")))).toBe("200 home");
  expect(await summary(app.fetch(request("/old.js")))).toBe("404 lost");
  expect(await summary(app.answer(request("/orders/7", { "sec-fetch-mode": "navigate" })))).toBe("200 home");
  expect(app.answer(request("/api/orders"))).toBeUndefined();
});

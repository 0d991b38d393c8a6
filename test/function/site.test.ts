// Tests a static site's _redirects and _headers, and the hashed assets of its other versions.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { findHeaders, findRedirect, parseHeaders, parseRedirects } from "#core/model/functions/site-rules.ts";
import { findImmutable, findLasting } from "#workers/function/hashed-names.ts";
import { OtherVersions } from "#workers/function/other-versions.ts";
import { listFiles, StaticFiles } from "#workers/function/static-files.ts";

const SITE = {
  "index.html": "home",
  "kept.html": "kept",
  "hidden.html": "hidden",
  _redirects: `\uFEFF# moved\r
/old / # for good\r
/kept /
/hidden / 302!
/blog/:year/* /news/:splat?year=:year 308
/strip/* /:splat
/über /größe#top
https://www.a.test/* https://a.test/:splat 301!
http://a.test/* https://a.test/:splat 301!
/gone /kept 410
/* /index.html 200`,
  _headers: "/*\n  X-A: 1\n  Cache-Control: max-age=9\n/kept\n  X-A: 2\n/old\n  ! X-A",
};

function folderWith(files: Readonly<Record<string, string>>): string {
  const folder = mkdtempSync(join(tmpdir(), "function-site-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

function request(url: string): Request {
  return new Request(new URL(url, "http://a.test").href);
}

test.each([
  ["/old/?a=1", "301 /?a=1"],
  ["/kept", "200 kept"],
  ["/hidden", "302 /"],
  ["/blog/2020/a%20b/c", "308 /news/a%20b/c?year=2020"],
  ["/strip//other.test", "301 /other.test"],
  ["/über?a", "301 /gr%C3%B6%C3%9Fe?a#top"],
  ["http://www.a.test/kept", "301 https://a.test/kept"],
  ["/gone", "410 kept"],
  ["/_redirects", "200 home"],
  ["/missing.js", "404 Not found\n"],
])("a site with _redirects answers %s with %s", async (url, expected) => {
  const answer = await new StaticFiles(listFiles(folderWith(SITE)), undefined).fetch(request(url));
  expect(`${answer.status} ${answer.headers.get("location") ?? (await answer.text())}`).toBe(expected);
});

test("_headers joins and removes headers, caches no error, and a rewrite leaves a function its requests", async () => {
  const site = new StaticFiles(listFiles(folderWith(SITE)), undefined);
  const answers = await Promise.all(["/kept", "/old", "/missing.js"].map((url) => site.fetch(request(url))));
  expect(answers.map(({ headers }) => headers.get("x-a"))).toEqual(["1, 2", null, "1"]);
  expect(answers.map(({ headers }) => headers.get("cache-control"))).toEqual(["max-age=9", "max-age=9", null]);
  expect(site.answer(request("/api/orders"))).toBeUndefined();
});

test("rules that davit cannot apply are skipped with their line", () => {
  const redirects = ["a /b", "/*/* /b", "/a", "/a id=:id /b", "/a /b 302 Role=x", "/a /b 500", "/a /.netlify/f 200"];
  expect(parseRedirects(redirects.join("\n")).skipped).toHaveLength(redirects.length);
  const { rules, skipped } = parseHeaders("A: 1\n/*\n Basic-Auth: a:b\n B\n Content-Length: 1");
  expect([rules, skipped.map(({ line }) => line)]).toEqual([[], [1, 3, 4, 5]]);
});

test("whatever the rules and the path contain, the resulting headers are valid", async () => {
  const text = fc.string({ unit: fc.constantFrom("/", "*", ":a", ":splat", "(", "\\", "ü", "%", "\n", " ", "a") });
  await fc.assert(
    fc.property(text, text, text, (from, to, path) => {
      const address = { host: "a.test", path: `/${path}` };
      const redirect = findRedirect(parseRedirects(`/${from} /${to}\n/* /:splat${to}`).rules, address, false);
      const headers = findHeaders(parseHeaders(`/${from}\nA: ${to}\n/*\nB: :splat`).rules, address);
      expect([redirect?.to, ...headers.values()].join()).toMatch(/^[ -~]*$/);
    }),
  );
});

test.each([
  [["/assets/index-BxK3_a9Z.js", "/assets/logo-abcdefgh.svg"], 2],
  [["/static/js/main.8e3f1a2b.js", "/_app/immutable/chunks/a.js"], 2],
  [["/assets/index-BxK3_a9Z.js", "/assets/logo-original.png", "/assets/a.png"], 0],
  [["/a/user-settings.js", "/b/app-jQueryUI.js", "/c/app-20240101.js", "/d/a-IMG_1234.jpg", "/_nuxt/builds/a.json"], 0],
])("of %j, %d files may be cached for good", (paths, count) => {
  expect(findImmutable(paths).size).toBe(count);
});

test("a bundler's scripts outlast an update, but no file that only looks hashed", () => {
  const built = ["/main-5INURTSO.js", "/chunk-abcdefgh.js", "/assets/index-abcdefgh.js"];
  expect(findLasting([...built, "/index.html", "/team-portrait.jpg", "/api/user-settings.js"])).toEqual(built);
});

test.each([undefined, "/_next/static/"])(
  "old and new tasks both have the scripts of both versions (%s)",
  async (urlPath) => {
    const old = folderWith({ "js/a-AAAA1111.js": "old", "report-20240101.pdf": "deleted" });
    const peers: string[] = [];
    for (const currentFolder of [old, folderWith({ "js/a-BBBB2222.js": "new" })]) {
      const versions = new OtherVersions({ currentFolder, previousFolder: old, urlPath, findPeers: async () => peers });
      const fetch = async (incoming: Request) => (await versions.answer(incoming)) ?? new Response("program");
      const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch });
      onTestFinished(() => server.stop(true));
      peers.push(server.url.host);
    }
    const ask = (path: string) =>
      Promise.all(peers.map(async (peer) => (await fetch(`http://${peer}${urlPath ?? "/"}${path}`)).text()));
    expect(await ask("js/a-AAAA1111.js")).toEqual(["program", "old"]);
    expect(await ask("js/a-BBBB2222.js")).toEqual(["new", "program"]);
    expect(await ask("js/a-CCCC3333.js")).toEqual(["program", "program"]);
    expect(await ask("report-20240101.pdf")).toEqual(["program", urlPath === undefined ? "program" : "deleted"]);
  },
);

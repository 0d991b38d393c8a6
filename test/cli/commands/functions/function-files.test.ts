// Tests which files come along with a function, how they reach the coordinator, and the rules for a function's data.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { FileRequest } from "#compose/x-davit/function-files.ts";
import { bundleFunction } from "#function-build/bundle.ts";
import { bundleWithFiles } from "#function-build/files-bundle.ts";
import { collectFiles, projectRootOf } from "#function-build/files.ts";
import { prepareFunction } from "#function-build/prepare.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

type Files = Readonly<Record<string, string | Uint8Array>>;

const HELLO = 'export default { fetch: () => new Response("hello") };\n';
const MIB = 1024 * 1024;
const scratch = realpathSync(mkdtempSync(join(tmpdir(), "function-files-")));
afterAll(() => rmSync(scratch, { recursive: true }));

function write(folder: string, files: Files): string {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  }
  return folder;
}

function project(files: Files): string {
  return write(join(mkdtempSync(join(scratch, "project-")), "shop"), files);
}

function collect(root: string, entry: string, request: Partial<FileRequest> = {}) {
  const sources = [join(root, entry)];
  const result = collectFiles({ root, sources }, { findsFiles: true, paths: [], hasData: false, ...request });
  return { ...result, files: result.entries.flatMap(({ kind, path }) => (kind === "file" ? path : [])).sort() };
}

async function cluster(files: Files) {
  const { client } = await serve();
  const cwd = project(files);
  const run = async (...argv: readonly string[]): Promise<string> => {
    const cli = new Harness({ client, cwd });
    return `${await cli.run(...argv)}: ${cli.screen}`;
  };
  const deploy = (...argv: readonly string[]): Promise<string> =>
    run("function", "deploy", ...argv, "--name", "a", "--publish", "8081", "--detach");
  const spec = async () => (await client("GET /v1/services/{ref}", { ref: "fn-a_a" })).spec;
  return { client, cwd, run, deploy, spec };
}

test.each([
  ['Bun.file(new URL("./page.html", import.meta.url))', ["src/page.html"]],
  ["// it's here\nreadFileSync('notes.txt')", ["notes.txt"]],
  ['join(__dirname, "..", "views")', ["views/a.ejs"]],
  ['app.set("view engine", "ejs")', ["views/a.ejs"]],
  ["Bun.file(`./views/${name}.ejs`)", ["views/a.ejs"]],
  ['send(__dirname + "/page.html")', ["src/page.html"]],
  ["send(`${import.meta.dir}/../notes.txt`)", ["notes.txt"]],
  ['require("../notes.txt"); app.get("/views", () => name.split("."))', []],
  ['readFileSync(".env"); readFileSync("../")', []],
])("the source %s brings public/ and %j", (source, files) => {
  const others = { "public/a.css": "", "src/page.html": "", "notes.txt": "", "views/a.ejs": "", ".env": "" };
  expect(collect(project({ ...others, "src/a.ts": source }), "src/a.ts").files).toEqual(
    [...files, "public/a.css"].sort(),
  );
});

test("hidden files, packages, Compose files, private keys and links to them or to outside the project are never sent", () => {
  const names = [".env", "prod.env", ".git/config", "a/.npmrc", "node_modules/a.js", "compose.yaml", "../outside"];
  const root = project({
    ...Object.fromEntries([...names, ".well-known/a", "public.pem"].map((name) => [name, ""])),
    "tls.pem": "-----BEGIN PRIVATE KEY-----",
    "a.js": "app.use(express.static(__dirname))",
  });
  for (const [link, to] of Object.entries({ settings: ".env", up: "../outside", same: "public.pem" }))
    symlinkSync(to, join(root, link));
  const { files, warnings } = collect(root, "a.js");
  expect(files).toEqual([".well-known/a", "a.js", "public.pem", "same"]);
  expect(warnings.map((warning) => warning.split(" ")[0])).toEqual(["settings", "tls.pem", "up"]);
  expect(collect(root, "a.js", { paths: [join(root, ".env")] }).problems.join()).toContain("is never sent");
});

test.each([
  ["api/hello.js", "export default (req, res) => res.json({ ok: true });"],
  ["api/users/[id].ts", "export async function GET() {}"],
  ["api/index.js", 'const app = require("express")();\nmodule.exports = app;'],
  ["api/index.py", "class handler(BaseHTTPRequestHandler):"],
  ["api/date.go", "func Handler(w http.ResponseWriter, r *http.Request) {}"],
  ["netlify/functions/hi.mjs", ""],
  ["netlify/edge-functions/hi.ts", ""],
  ["supabase/functions/hi/index.ts", ""],
  ["functions/[[path]].js", "export const onRequestPost = [check, save];"],
  ["functions/hi.js", "exports.handler = async () => ({ statusCode: 200 });"],
  ["_worker.js", "export { worker as default };"],
  ["_worker.js/chunks/a.mjs", ""],
  ["middleware.ts", "export default function middleware() {}"],
  ["forms/contact.php", "<?php $password = 'a';"],
])("a static site with the server code %s is refused, also by function dev", async (path, text) => {
  const { deploy, run } = await cluster({ "index.html": "", [path]: text });
  const refusal = `could read the server code in ${path}.`;
  expect(await deploy(".")).toContain(refusal);
  expect(await run("function", "dev", ".", "--port", "0")).toContain(refusal);
});

test("data, generated documentation and scripts for the browser are not server code", () => {
  const files = {
    "api/client.js": 'export default { list: () => fetch("/a").then((res) => res.json()) };',
    "api/data.json": "{}",
    "api/swagger-ui.js":
      '!function(e){"object"==typeof exports?module.exports=e():e()}(()=>new Response(process.env.A))',
    "functions/GET.html": "<pre>\nexport function GET() {}</pre>",
    "saved.php": "<h1>a</h1>",
    "sw.js": 'import "./a.js"; new Response("offline")',
  };
  const root = project(files);
  expect(
    collectFiles({ root, sources: [] }, { findsFiles: true, paths: [], hasData: false, assets: root }),
  ).toMatchObject({ problems: [], warnings: [expect.stringContaining("can read api/client.js, api/swagger-ui.js:")] });
});

test("server code, its modules and the entry file are left out of the assets with a warning, or published if listed", () => {
  const root = project({ "a.ts": HELLO, "api/hi.js": HELLO, "api/_lib/key.js": "", "api/data.json": "{}" });
  expect(collect(root, "a.ts", { assets: root, findsFiles: false })).toMatchObject({
    files: ["api/data.json"],
    warnings: [expect.stringContaining("a.ts, api/_lib/key.js, api/hi.js")],
  });
  const paths = [join(root, "api"), join(root, "a.ts")];
  expect(collect(root, "a.ts", { assets: root, paths }).files).toHaveLength(4);
});

test("a browser's script beside a handler can be published alone, and no hint leads to a refused flag", async () => {
  const { deploy, spec } = await cluster({ "index.html": "", "api/hello.js": HELLO, "api/client.js": "" });
  expect(await deploy(".", "--files", "api/client.js")).toMatch(/^0: .*left out of the static files: api\/hello.js\n/s);
  expect(await deploy(".", "--files", "index.html")).toMatch(/^2: .*Move it out/s);
  expect(await deploy(".", "--files", "none", "--files", "api/client.js")).toContain("leave out --files none");
  expect(await deploy(".", "--files", "none")).toContain("files that come along: the folder, except");
  // Deployed functions have this name in their specification.
  expect((await spec()).template.container.mounts).toContainEqual(
    expect.objectContaining({ name: "the whole folder" }),
  );
});

test("a local database is sent only if the user names it, and the folder data is left out if the function has data", () => {
  const root = project({
    "a.ts": 'new Database("notes.db"); Bun.file("data/a.json")',
    "notes.db": "",
    "data/a.json": "",
  });
  expect(collect(root, "a.ts")).toMatchObject({
    files: ["data/a.json"],
    warnings: [expect.stringContaining("add --data")],
  });
  expect(collect(root, "a.ts", { hasData: true, paths: [join(root, "notes.db")] })).toMatchObject({
    files: ["notes.db"],
    warnings: [],
  });
});

test("files of more than 200 MiB and a link to a folder above it are refused", () => {
  const root = project({ "a.ts": HELLO, "public/film": "" });
  symlinkSync(".", join(root, "public/again"));
  expect(collect(root, "a.ts").problems.join()).toContain("public/again leads to a folder that contains it");
  rmSync(join(root, "public/again"));
  truncateSync(join(root, "public/film"), 200 * MIB + 1);
  expect(collect(root, "a.ts").problems.join()).toContain("with public/film they have more than 200 MiB");
});

test("the project of an entry is above folders such as src and dist, and not above other folders", () => {
  const root = project({ "package.json": "{}" });
  const roots = ["a.ts", "src/a.ts", "dist/server/a.js", "hello/a.ts", "hello/src/a.ts"].map((entry) =>
    projectRootOf(join(root, entry)),
  );
  expect(roots).toEqual([root, root, root, join(root, "hello"), join(root, "hello")]);
});

test("with files each module knows its own folder, and without files the bundle is unchanged", async () => {
  const root = project({
    "a.ts": 'import { b } from "./lib/b.ts";\nexport default [__dirname, ...b, "import.meta.url"];',
    "lib/b.ts": 'export const b = [import.meta.dir, new URL("./c.txt", import.meta.url).pathname];',
  });
  const bundle = await bundleWithFiles(join(root, "a.ts"), root);
  expect(bundle.files).toEqual((await bundleFunction(join(root, "a.ts"), root)).files);
  bundle.project?.collect({ findsFiles: true, paths: [], hasData: false });
  const folder = project({
    "function.mjs": Bun.zstdDecompressSync(bundle.project?.collectedCode().get("function.mjs.zst") ?? ""),
  });
  const printed = Bun.spawnSync([process.execPath, "--print", 'require("./function.mjs").default.join()'], {
    cwd: folder,
  });
  expect(printed.stdout.toString().trim()).toBe(`${folder},${folder}/lib,${folder}/lib/c.txt,import.meta.url`);
});

test("a function that was deployed without files stays unchanged, with a warning, until a flag asks for them", async () => {
  const { cwd, deploy, spec } = await cluster({ "a.ts": HELLO });
  await deploy("a.ts");
  write(cwd, { "public/a.css": "a" });
  truncateSync(join(cwd, "public/a.css"), 201 * MIB);
  expect(await deploy("a.ts")).toMatch(/^0: .*its files are not sent.*nothing to change/s);
  write(cwd, { "public/a.css": "a" });
  expect(await deploy("a.ts")).toMatch(/^0: .*its files are not sent \(public\): add --files auto.*nothing to change/s);
  expect(await deploy("a.ts", "--files", "auto")).toContain("files that come along: public");
  expect(await deploy("a.ts")).toContain("nothing to change");
  expect((await spec()).template.container.mounts.map(({ target }) => target)).toContain("/function-files");
  expect(await deploy("a.ts", "--files", "none")).toContain("files changed");
});

test("in a Compose file, files come along only with a key that asks for them", async () => {
  const compose = (value: string): Files => ({ "compose.yaml": `services: {a: {x-davit: {function: ${value}}}}` });
  const { cwd, run } = await cluster({ "a.ts": HELLO, "public/a.css": "a", ...compose("./a.ts") });
  expect(await run("deploy", "--detach")).toContain("files: true");
  write(cwd, compose("{file: ./a.ts, files: false}"));
  expect(await run("deploy", "--detach")).toMatch(/^(?!.*warning).*nothing to change/s);
  write(cwd, compose("{file: ./a.ts, files: true}"));
  expect(await run("deploy", "--detach")).toContain("files changed");
});

test("a large site is uploaded once, a dry run uploads nothing, and an update sends only the changed file", async () => {
  const { client, cwd, deploy } = await cluster({ "index.html": "one", "film.bin": randomBytes(2 * MIB) });
  expect(await deploy(".", "--dry-run")).toMatch(/^0: /);
  expect(await client("GET /v1/images")).toEqual([]);
  expect(await deploy(".")).toMatch(/files of a: 2(\.0)? MiB, 2(\.0)? MiB sent/);
  expect(await deploy(".")).toMatch(/^(?!.* sent).*nothing to change/s);
  write(cwd, { "index.html": "two" });
  expect(await deploy(".")).toMatch(/MiB, \d+ B sent/);
  expect((await client("GET /v1/images")).map(({ services }) => services)).toEqual([["fn-a_a"], ["fn-a_a"]]);
});

test("a stack cannot mount the large folder of another stack, and no service can run a folder as its image", async () => {
  const compose = "services: {web: {image: web, volumes: ['./site:/site:ro']}}";
  const { client, cwd, run } = await cluster({ "compose.yaml": compose, "site/film": randomBytes(2 * MIB) });
  expect(await run("deploy", "--detach")).toMatch(/^0: /);
  const { spec } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
  const services = [{ ...spec, name: "other_web", stack: "other", template: { ...spec.template, networks: [] } }];
  const body = { name: "other", services, networks: [], volumes: [] };
  await expect(client("PUT /v1/stacks/{name}", { name: "other", body })).rejects.toThrow("was not sent for this stack");
  await run("service", "update", "shop_web", "--image", "files/shop/site", "--detach");
  expect((await client("GET /v1/services/{ref}", { ref: "shop_web" })).spec.template.container.image).toBe(
    "files/shop/site",
  );
  truncateSync(join(cwd, "site/film"), 100 * MIB + 1);
  expect(await run("deploy", "--detach")).toContain("'./site' has more than 100 MiB");
});

test("a function with --data gets a volume whose backups copy SQLite files, and cannot lose the flag or get a second task", async () => {
  const { deploy, run, spec } = await cluster({ "a.ts": HELLO });
  expect(await deploy("a.ts", "--data", "--backup", "/srv/backups")).toMatch(/^0: .*volume fn-a_data/s);
  expect(await run("volume", "inspect", "fn-a_data", "--json")).toContain("/srv/backups");
  expect((await spec()).update.order).toBe("stop-first");
  expect(await deploy("a.ts")).toContain("without --data it would no longer see its data");
  expect(await run("service", "scale", "fn-a_a=2", "--detach")).toContain("its data has one writer");
  expect(await run("function", "rm", "a", "--detach")).toContain("these volumes stay: fn-a_data");
});

test("a function with data can neither scale by load nor start its new task first", async () => {
  const { cwd, run } = await cluster({ "a.ts": HELLO });
  const keys = "function: {file: ./a.ts, data: notes}";
  for (const [service, message] of [
    [`x-davit: {${keys}, scale: {min: 1, max: 3, cpu: 0.7}}`, "it cannot have 3 replicas"],
    [`x-davit: {${keys}}, deploy: {update_config: {order: start-first}}`, "must stop the old task first"],
  ]) {
    write(cwd, { "compose.yaml": `services: {a: {${service}}}\nvolumes: {notes: {}}` });
    expect(await run("deploy", "--detach")).toContain(message);
  }
});

test.each([
  ["--data --replicas 2", "its data has one writer, so it cannot have 2 replicas"],
  ["--data --schedule @daily", "its data has one writer, so it cannot have a schedule"],
  ["--backup /srv", "--backup needs --data"],
  ["--data --backup nowhere", "--backup: 'nowhere' is not one of"],
  ["--data --backup-schedule @daily", "--backup-schedule needs --backup"],
  ["--assets missing", "missing does not exist"],
  ["--assets public --fallback app.html", "--fallback: 'app.html' is not a file in the folder of assets"],
  ["--fallback a.css", "'a.css' is not a file in the folder of assets"],
  ["--files missing", "missing does not exist"],
  ["--files ..", "is outside the project"],
  ["--files none --files public", "cannot be combined"],
])("`function deploy %s` is refused", async (flags, message) => {
  const { deploy } = await cluster({ "a.ts": HELLO, "public/a.css": "" });
  expect(await deploy("a.ts", ...flags.split(" "))).toContain(message);
});

test("a static site under a path gets a warning, unless its files are in a folder of that name", async () => {
  const said = async (files: Files) => {
    const { client } = await serve();
    const cli = new Harness({ client, cwd: project({ "index.html": "x", ...files }) });
    await cli.run("function", "deploy", ".", "--host", "web.test/docs", "--dry-run");
    return cli.stderr;
  };
  expect(await said({})).toContain("web.test/docs serves none of its assets");
  expect(await said({ "docs/index.html": "x" })).not.toContain("serves none");
});

test("any script in a site's api/ causes a warning, until --files names it", async () => {
  const handler = 'export default { async fetch(r) { return fetch("/a?key=1") } }';
  const { deploy } = await cluster({ "index.html": "", "api/a.js": handler });
  expect(await deploy(".")).toMatch(/^0: .*every visitor can read api\/a.js/s);
  expect(await deploy(".", "--files", "api")).not.toContain("every visitor");
});

async function sentFiles(root: string, ...listed: readonly string[]): Promise<string> {
  const { project: prepared } = await prepareFunction(root, root, "auto");
  const request = {
    findsFiles: true,
    hasData: false,
    assets: prepared?.assets?.folder,
  } as const;
  const { entries = [] } = prepared?.collect({ ...request, paths: listed.map((path) => join(root, path)) }) ?? {};
  return entries
    .flatMap(({ kind, path }) => (kind === "file" ? path : []))
    .sort()
    .join(" ");
}

const emptyFiles = (names: string): Files => Object.fromEntries(names.split(" ").map((name) => [name, ""]));

test("a site leaves out what Git ignores, unless it is committed, listed or loaded by a page", async () => {
  const root = project({
    ".gitignore": "\uFEFF*.sql\r\n!schema.sql\r\n/secrets.json\r\nnotes/\r\n*.css\r\n",
    "a/.gitignore": "draft*",
    "index.html": '<link href="/a/made.css?1">',
    ...emptyFiles(
      "dump.sql a/b.sql schema.sql secrets.json a/secrets.json notes/index.html a/draft a/made.css prod.env.bak",
    ),
  });
  expect(await sentFiles(root)).toBe("a/made.css a/secrets.json index.html schema.sql");
  execFileSync("sh", ["-c", "git init -q && git add -f a/b.sql"], { cwd: root, stdio: "ignore" });
  expect(await sentFiles(root, "notes")).toBe(
    "a/b.sql a/made.css a/secrets.json index.html notes/index.html schema.sql",
  );
});

test.each(["public", "/public/", "public/*", "public/**"])(
  "a built site is sent whole although Git ignores %s",
  async (rule) => {
    const root = project({ ".gitignore": `${rule}\n*.map`, ...emptyFiles("public/index.html public/a/b.js.map") });
    expect(await sentFiles(join(root, "public"))).toBe("a/b.js.map index.html");
  },
);

test("a file server gets its ignored build and what its code names, and a key store only if it is listed", async () => {
  const root = project({
    ".gitignore": "lib\ndist\ngenerated\n*.sql\nconfig.json\n*.p12",
    "package.json": '{ "scripts": { "start": "node lib/a.js" } }',
    "lib/a.js": `import "../generated/a.js"; Bun.file("config.json"); serveStatic(folder); ${HELLO}`,
    ...emptyFiles("lib/b.txt client/dist/a.js generated/a.js generated/engine config.json dump.sql tls/trust.p12"),
  });
  const files = "client/dist/a.js config.json generated/a.js generated/engine lib/a.js lib/b.txt package.json";
  expect(await sentFiles(root)).toBe(files);
  for (const path of ["tls/trust.p12", "tls"]) expect(await sentFiles(root, path)).toBe(`${files} tls/trust.p12`);
  expect(await sentFiles(root, ".")).not.toContain("trust.p12");
});

test("a site never publishes an ignored dump, and names it, also if an earlier release has created it", async () => {
  const compose = "name: fn-a\nservices: { a: { x-davit: { function: . } } }";
  const { run, deploy } = await cluster({
    ".gitignore": "*.sql",
    "compose.yaml": compose,
    ...emptyFiles("index.html dump.sql"),
  });
  for (const said of [await deploy("."), await deploy("."), await run("deploy", "-d")])
    expect(said).toContain("Git ignores are not sent: dump.sql.");
  for (const again of [() => run("deploy", "-d"), () => deploy(".")]) {
    await run("service", "update", "-d", "fn-a_a", "--env-rm", "DAVIT_FUNCTION_OMITS_IGNORED");
    expect(await again()).toContain("Git ignores are not sent: dump.sql.");
  }
});

const GENERATING_SERVER: Files = {
  ".gitignore": "*.gen.json\n*.sql",
  "compose.yaml": "name: fn-a\nservices: { a: { x-davit: { function: . } } }",
  "package.json": '{ "scripts": { "start": "node a.js" } }',
  "a.js": HELLO,
  ...emptyFiles("locales/de.gen.json public/dump.sql www/dump.sql prod.env.bak"),
};

test.each([
  ["", "prod.env.bak public/dump.sql"],
  ['app.use(express.static(join(__dirname, "www")));', "prod.env.bak public/dump.sql www/dump.sql"],
  ["app.use(express.static(__dirname));", "locales/de.gen.json prod.env.bak public/dump.sql www/dump.sql"],
])("a new server with the code %j lacks only these ignored files: %s", async (code, omitted) => {
  const { run, deploy } = await cluster({ ...GENERATING_SERVER, "a.js": `${code}\n${HELLO}` });
  for (const said of [await deploy("."), await deploy("."), await run("deploy", "-d"), await run("deploy", "-d")])
    expect(/Git ignores are not sent: (.*?)\. /.exec(said)?.[1]?.split(", ").sort().join(" ")).toBe(omitted);
});

test("a new server lacks the ignored files of a folder with a start page, however it serves them", async () => {
  const { deploy } = await cluster({ ...GENERATING_SERVER, "www/index.html": "hello" });
  expect(await deploy(".")).toMatch(/Git ignores are not sent: .*www\/dump.sql/);
});

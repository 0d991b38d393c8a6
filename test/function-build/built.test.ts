// Tests projects that are sent as they are: how they start, which files come along, and which stay bundled.

import { chmodSync, mkdirSync, symlinkSync, truncateSync, utimesSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { runBuildScript } from "#cli/commands/functions/build-script.ts";
import { FILE_VARIABLES, WORKING_DIRECTORY } from "#core/model/functions/function-files.ts";
import { prepareFunction } from "#function-build/prepare.ts";
import { parseCommand } from "#function-build/start-command.ts";
import { Harness } from "#test/cli/harness.ts";
import { type Files, load, start, stopFunctionsAfterEach, writeProject } from "#test/function/running.ts";
import { OtherVersions } from "#workers/function/other-versions.ts";

stopFunctionsAfterEach();

const serving = (answer: string): string => `Bun.serve({ port: 0, fetch: () => new Response(String(${answer})) });`;
const SERVER = serving("1");
const KEY = `-----BEGIN PRIVATE KEY-----\n${"A".repeat(64)}`;

function manifest(script: string | undefined, tool = "typescript", more: object = {}): Files {
  const scripts = { start: script, build: "build" };
  return { "package.json": JSON.stringify({ scripts, devDependencies: { [tool]: "1" }, ...more }) };
}

const PLAIN = { ...manifest("node server.js"), "server.js": SERVER };

async function collect(root: string) {
  const { project } = await prepareFunction(root, root, "auto");
  const { entries = [], warnings, problems } = project?.collect({ findsFiles: true, paths: [], hasData: false }) ?? {};
  return { paths: entries.flatMap(({ kind, path }) => (kind === "directory" ? [] : path)).sort(), warnings, problems };
}

test.each([
  ["cross-env A='b c' node a.js -q", { words: ["a.js", "-q"], variables: { A: "b c" }, ignored: [] }],
  ["migrate up&&node -r x a.js | tee", { words: ["a.js"], ignored: ["migrate up", "-r x", "| tee"] }],
  ["next start -p $PORT", { words: ["next", "start"], ignored: ["-p $PORT"] }],
  ["npm run serve -- -q", { words: ["b.js", "-q"] }],
  ["ts-node --project tsconfig.json a.ts", { words: ["a.ts"] }],
  ["nodemon --config nodemon.json --watch src a.js", { words: ["a.js"] }],
  ["node --watch a.js", { words: ["a.js"] }],
  ["node worker.js & node a.js", { words: ["a.js"], ignored: ["node worker.js"] }],
  ["node a.js > log 2>&1 &", { words: ["a.js"] }],
  ["dotenv -e vars -- node a.js", { words: ["a.js"], ignored: ["dotenv -e vars --"] }],
  ["npm run loop", { words: ["loop"] }],
])("the command %s is read without a shell", (text, command) => {
  expect(parseCommand(text, { serve: "bun run b.js", loop: "npm run loop" })).toMatchObject(command);
});

test("quoted arguments of a command arrive unchanged", async () => {
  await fc.assert(
    fc.property(fc.array(fc.string().filter((word) => !word.includes("'"))), (args) => {
      const text = `node a.js ${args.map((word) => `'${word}'`).join(" ")}`;
      expect(parseCommand(text, {}).words).toEqual(["a.js", ...args]);
    }),
  );
});

test.each<[string, Files]>([
  ["entry is bin/www", { ...manifest("node ./bin/www"), "bin/www": `#!/usr/bin/env node\n${SERVER}` }],
  ["entry is build/index.js", { ...manifest("vite dev", "@sveltejs/kit"), "build/index.js": SERVER }],
  ["entry is server.js", { ...manifest(undefined, "vite"), "dist/index.html": "", "server.js": SERVER }],
  ["site in dist", { ...manifest("vite", "vite"), "vite.config.js": "export default {}", "dist/index.html": "" }],
  ["site in _site", { ...manifest(undefined), ".eleventy.js": "module.exports = 1", "_site/index.html": "" }],
  ["site in dist", { ...manifest("webpack serve --config dev.js"), "dev.js": "", "dist/index.html": "" }],
  ["code in api does not run", { ...manifest("vite", "vite"), "api/a.js": "", "dist/index.html": "" }],
  ["'migrate' of the start command has no effect", { ...PLAIN, ...manifest("migrate && node server.js") }],
  ["sources are used, because the project is not built", { ...manifest("node dist/a.js"), "src/index.ts": SERVER }],
  ["entry is src/main.ts", { ...manifest("nest start", "@nestjs/core"), "src/main.ts": SERVER }],
])("the deployment of a project says: %s", async (text, files) => {
  expect((await load(files, ".")).said).toContain(text);
});

test.each<[string, Files, object]>([
  ["add --build", { ...manifest(undefined, "nuxt"), "nuxt.config.ts": "export default {}" }, {}],
  ["--start FILE", { ...manifest(undefined), "other.config.js": "export default {}" }, {}],
  ["cannot start 'sever.js'", PLAIN, { start: "sever.js" }],
  ["is never sent", { ...PLAIN, ".git/a.js": SERVER }, { start: ".git/a.js" }],
  ["Remove --files none", PLAIN, { start: "auto", files: ["none"] }],
  ["every visitor could read", PLAIN, { assets: "." }],
  ["Add --data", { ...PLAIN, "server.js": `writeFileSync("a.json");${SERVER}` }, {}],
  [
    "not installed: gone",
    { ...manifest(undefined, "astro", { dependencies: { gone: "1" } }), "dist/server/entry.mjs": "" },
    {},
  ],
])("a project that cannot run is refused with the words: %s", async (text, files, flags) => {
  await expect(load(files, ".", flags)).rejects.toThrow(text);
});

test("a package's program gets the script's arguments and variables, and any file of the project", async () => {
  const running = await start(
    {
      ...manifest("A=1 B=1 host page.txt", "typescript", { dependencies: { host: "1" } }),
      "node_modules/host/package.json": '{"bin":"cli.js"}',
      "node_modules/host/cli.js": serving('[require("fs").readFileSync(process.argv[2]), Bun.env.A, Bun.env.B]'),
      "page.txt": "page",
    },
    { env: ["B=2"] },
  );
  expect(await running.ask()).toBe("200 page,1,2");
});

test("with --data, a path from the module's own folder leads to the data", async () => {
  const source = `const fs = require("fs"); fs.writeFileSync(__dirname + "/data/a", "");${serving("fs.readdirSync(Bun.env.DATA_DIR)")}`;
  expect(await (await start({ ...PLAIN, "server.js": source }, { data: true })).ask()).toBe("200 a");
});

test("a hidden build is sent with its links, but without variables, keys, databases and caches", async () => {
  const names = [
    "server.js",
    ".env",
    ".git/config",
    "a.db",
    ".next/page.js",
    ".next/cache/a",
    "node_modules/.pnpm/a/a.js",
  ];
  const root = writeProject({
    ...manifest("next start", "next"),
    ...Object.fromEntries(names.map((name) => [`.next/standalone/${name}`, ""])),
    ".next/standalone/account.json": JSON.stringify({ key: KEY }),
    ".next/static/a.js": "",
    ".env": "",
  });
  symlinkSync(".pnpm/a", join(root, ".next/standalone/node_modules/a"));
  symlinkSync("../../.env", join(root, ".next/static/b.js"));
  const { paths, warnings } = await collect(root);
  expect(paths).toEqual([
    ".next/page.js",
    ".next/static/a.js",
    "node_modules/.pnpm/a/a.js",
    "node_modules/a",
    "server.js",
  ]);
  expect(warnings?.join()).toMatch(/not sent: a.db.*keys are not sent: account.json/);
});

test("a package of an npm workspace comes along without its private files, and a tool for development does not", async () => {
  const root = writeProject({
    "app/package.json": '{"dependencies":{"mail":"*"},"devDependencies":{"hono":"*"}}',
    "app/server.js": SERVER,
    ...Object.fromEntries(["a.html", ".env", "compose.yaml", "dkim.pem"].map((name) => [`mail/${name}`, KEY])),
  });
  mkdirSync(join(root, "node_modules"));
  symlinkSync("../mail", join(root, "node_modules/mail"));
  expect((await collect(join(root, "app"))).paths).toEqual(["node_modules/mail/a.html", "package.json", "server.js"]);
});

test("a project is bundled if a package of its workspace must be compiled", async () => {
  const root = writeProject({ ...PLAIN, "server.js": `import 'ui';${SERVER}`, "ui/index.tsx": "" });
  mkdirSync(join(root, "node_modules"));
  symlinkSync("../ui", join(root, "node_modules/ui"));
  const { problems, project } = await prepareFunction(root, root, "auto");
  expect([problems, project?.asIs]).toEqual([[], undefined]);
});

test("the file of --env-file is not sent, and package.json may start with a byte order mark", async () => {
  const files = { "package.json": "\uFEFF{}", "server.js": SERVER, "live.txt": "A=1" };
  const { bundle } = await load(files, ".", { envFile: ["live.txt"] });
  expect(
    bundle?.project
      ?.collectedEntries()
      .map(({ path }) => path)
      .sort(),
  ).toEqual([".", "package.json", "server.js"]);
});

test("an old static export does not hide a newer server", async () => {
  const root = writeProject({ ...manifest("next start", "next"), ".next/BUILD_ID": "", "out/index.html": "" });
  expect((await prepareFunction(root, root, "auto")).summary).toContain("site in out");
  utimesSync(join(root, "out/index.html"), 1, 1);
  expect((await prepareFunction(root, root, "auto")).problems[0]?.message).toContain("cannot start 'next'");
});

test("a site that its start script serves as a single page gets a fallback page", async () => {
  const { services } = await load({ ...manifest("serve -s dist"), "dist/index.html": "" }, ".");
  expect(services[0]?.template.container.env[FILE_VARIABLES.fallback]).toBe("index.html");
});

test("an addon that cannot run is refused if the code imports it, and is otherwise named", async () => {
  const files = {
    ...PLAIN,
    ...manifest("node server.js", "typescript", { dependencies: { fast: "1" } }),
    "node_modules/fast/binding.gyp": "",
  };
  expect((await load(files, ".")).said).toContain("none for Linux with Node-API: fast");
  await expect(load({ ...files, "server.js": 'import "fast";' }, ".")).rejects.toThrow("fast has no native addon");
});

test("a project may have 1 GB, and not much more", async () => {
  const root = writeProject({ ...PLAIN, film: "" });
  truncateSync(join(root, "film"), 1e9);
  expect((await collect(root)).problems).toEqual([]);
  truncateSync(join(root, "film"), 1.1e9);
  expect((await collect(root)).problems?.join()).toContain("with film they exceed 1 GiB");
});

test("a build that is older than a source is named", async () => {
  const root = writeProject({ ...manifest("node dist/a.js"), "a.ts": "", "dist/a.js": SERVER });
  expect((await prepareFunction(root, root, "auto")).warnings).toEqual([]);
  for (const name of ["dist/a.js", "package.json"]) utimesSync(join(root, name), 1, 1);
  expect((await prepareFunction(root, root, "auto")).warnings[0]?.message).toContain("older than a.ts");
});

test("--build uses the package manager of the lock file, and fails with it", async () => {
  const cwd = writeProject({ ...PLAIN, "pnpm-lock.yaml": "", pnpm: "#!/bin/sh\nexit 3\n" });
  const context = new Harness({ cwd, env: { PATH: cwd } }).context();
  await expect(runBuildScript(context, cwd)).rejects.toThrow("pnpm is not installed");
  chmodSync(join(cwd, "pnpm"), 0o755);
  await expect(runBuildScript(context, cwd)).rejects.toThrow("ended with status 3");
  await expect(runBuildScript(context, writeProject({}))).rejects.toThrow("no package.json with a build script");
});

test.each<[string, Files, object]>([
  ["was deployed as a bundle", PLAIN, { staysBundled: true }],
  ["gets no files", PLAIN, { files: ["none"] }],
  ["imports a page as text", { ...PLAIN, "server.js": `import a from './a.html';${serving("a")}`, "a.html": "" }, {}],
  [
    "has a path alias",
    {
      ...PLAIN,
      "server.js": `import '@/a';${SERVER}`,
      "a.ts": "",
      "tsconfig.json": '{"compilerOptions":{"paths":{"@/*":["./*"]}}}',
    },
    {},
  ],
])("a project that %s is bundled", async (_, files, flags) => {
  const { services } = await load(files, ".", flags);
  expect(services[0]?.template.container.env).not.toHaveProperty(FILE_VARIABLES.start);
  expect(services).toEqual((await load(files, ".", { ...flags, start: "bundle" })).services);
});

test("reading a project runs none of its macros", async () => {
  const root = writeProject({
    ...PLAIN,
    "server.js": `import { run } from './macro.js' with { type: "macro" }; run();${SERVER}`,
    "macro.js":
      'export const run = () => require("fs").closeSync(require("fs").openSync(import.meta.dir + "/ran", "w"));',
  });
  expect((await collect(root)).paths).toEqual(["macro.js", "package.json", "server.js"]);
});

test.each(["dotenv -- node index.js", "pm2-runtime index.js", "forever index.js"])(
  "a project that starts with `%s` is no static site",
  async (script) => {
    const files = { ...manifest(script, "vite"), "index.js": "import './a.js'", "a.js": SERVER, "dist/index.html": "" };
    expect((await load(files, ".")).said).toContain("entry is index.js");
  },
);

test.each<[string, Files]>([
  ["config", { ...PLAIN, "server.js": `console.log("./config");${SERVER}` }],
  ["public", PLAIN],
  ["dist", manifest("vite", "vite")],
])("keys and files of variables in %s are not sent", async (folder, project) => {
  const files = { "index.html": "", "prod.vars": "A=1", "c.p12": "", "sa.json": JSON.stringify({ key: KEY }) };
  const inFolder = Object.fromEntries(Object.entries(files).map(([name, text]) => [`${folder}/${name}`, text]));
  const { bundle, said } = await load({ ...project, ...inFolder }, ".", { envFile: [`${folder}/prod.vars`] });
  const names = bundle?.project?.collectedEntries().map(({ path }) => path.replace(`${folder}/`, ""));
  expect(names?.filter((name) => name in files)).toEqual(["index.html"]);
  expect(said).toContain("keys are not sent");
});

test("with --data, a project that imports from data/ is bundled, or refused if it cannot be", async () => {
  const files = { ...PLAIN, "server.js": `import a from './data/a.json';${serving("a")}`, "data/a.json": "[7]" };
  expect((await load(files, ".", { data: true })).services).toEqual(
    (await load(files, ".", { data: true, start: "bundle" })).services,
  );
  expect((await load(files, ".")).bundle?.project?.asIs).toBeDefined();
  await expect(load(files, ".", { data: true, start: "server.js" })).rejects.toThrow("imports data/a.json");
});

test("a build replaces the folder that davit 0.3.0 made for it on the volume, and written files are kept", async () => {
  const files = {
    ...manifest(undefined, "nuxt"),
    ".output/server/index.mjs": serving('[...new Bun.Glob(".output-old-*/*").scanSync({ dot: true })]'),
    [`data/${WORKING_DIRECTORY}/.output/upload`]: "",
  };
  expect(await (await start(files, { data: true })).ask()).toMatch(/^200 .output-old-\w+\/upload$/);
});

test.each([
  ["/assets/", ["form-Bic3ou8m.js", "logo-D7aCPs8C.png"], ["contract.pdf", "my-contract.pdf", "form-Bic3ou8m.js.map"]],
  [
    "/_next/static/",
    ["Lu6qNVFZOwY1XBc-mVbKz/_buildManifest.js", "chunks/445wbhkccohvw.js"],
    ["chunks/445wbhkccohvw.js.map"],
  ],
  ["/_nuxt/", ["k9q1dEVG.js", "builds/meta/ececa08b-8109-492b-a7b8-5c2150bfb7b2.json"], ["builds/latest.json"]],
  ["/_app/immutable/", ["chunks/Tajvzt7p.js"], ["chunks/Tajvzt7p.js.map.gz"]],
])("of the previous files in %s, only hashed assets stay public", async (urlPath, kept, gone) => {
  const previousFolder = writeProject(Object.fromEntries([...kept, ...gone].map((name) => [name, name])));
  const versions = new OtherVersions({
    currentFolder: writeProject({}),
    previousFolder,
    urlPath,
    findPeers: async () => [],
  });
  const ask = async (name: string) => (await versions.answer(new Request(`http://a.test${urlPath}${name}`)))?.text();
  expect((await Promise.all([...kept, ...gone].map(ask))).filter(Boolean)).toEqual(kept);
});

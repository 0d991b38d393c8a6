// Functions on the user's machine: bundles, messages about sources and flags, and what the export says.

import { existsSync, mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import fc from "fast-check";
import { expect, test } from "vitest";
import { prepareArguments } from "../../src/cli/arguments.ts";
import { bundleFunction } from "../../src/cli/function/bundle.ts";
import { nameOf } from "../../src/cli/function/flags.ts";
import { loadFunction } from "../../src/cli/function/load.ts";
import { shifted } from "../../src/cli/function/portable.ts";
import { MAX_BUNDLE_BYTES } from "../../src/core/model/function.ts";
import { Harness } from "./harness.ts";

const HELLO = 'export default {\n  fetch: () => new Response("héllo"),\n};\n';

function project(files: Readonly<Record<string, string | Uint8Array>>, name = "shop"): string {
  const folder = join(mkdtempSync(join(tmpdir(), "function-")), name);
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  }
  return folder;
}

async function textsOf(folder: string, file: string): Promise<Readonly<Record<string, string>>> {
  const { files, problems } = await bundleFunction(join(folder, file), folder);
  expect(problems).toEqual([]);
  return Object.fromEntries([...files].map(([name, bytes]) => [name, Bun.zstdDecompressSync(bytes).toString()]));
}

test.each(["other", "deep/er/my-shop.v2", "2024", "Läden und Co"])(
  "the same sources give the same bundle in the folder %s",
  async (name) => {
    const files = {
      "index.ts":
        'import where from "where";\nconst logo = require("./logo.png");\nexport default { fetch: () => new Response(where + logo) };\n',
      "logo.png": "picture",
      "node_modules/where/index.js": "module.exports = __dirname + __filename;",
    };
    expect(await textsOf(project(files, name), "index.ts")).toEqual(await textsOf(project(files), "index.ts"));
  },
);

test("a text that looks like a name of the bundler stays as it is", async () => {
  const texts = await textsOf(project({ "index.ts": HELLO.replace("héllo", "shop_default") }), "index.ts");
  expect(texts["function.mjs.zst"]).toContain('"shop_default"');
});

test("columns of a source map that are moved and moved back are as before", () => {
  const line = "AAEA,IAAe,iBAAE,OAAO";
  expect(shifted(line, [{ column: 4, by: 3 }])).toBe("AAEA,IAAe,oBAAE,OAAO");
  fc.assert(
    fc.property(fc.nat(40), fc.nat(1_000_000), (column, by) => {
      expect(shifted(shifted(line, [{ column, by }]), [{ column, by: -by }])).toBe(line);
    }),
  );
});

test("an index file keeps its tsconfig.json, and is bundled once though another file imports it", async () => {
  const folder = project({
    "tsconfig.json": JSON.stringify({
      compilerOptions: { jsx: "react-jsx", jsxImportSource: "tags", paths: { "@/*": ["./*"] } },
    }),
    "node_modules/tags/jsx-runtime.js": "export const jsx = (tag) => tag;",
    "index.tsx": 'import { fetch } from "@/lib/b";\nexport const page = <p>only once</p>;\nexport default { fetch };',
    "lib/b.ts": 'import { page } from "@/index";\nexport const fetch = () => new Response(page);',
  });
  const code = (await textsOf(folder, "index.tsx"))["function.mjs.zst"];
  expect(code?.match(/only once|shop/g)).toEqual(["only once"]);
});

test.each([
  ["a byte order mark and CRLF", `\uFEFF${HELLO.replaceAll("\n", "\r\n")}`],
  ["UTF-16", Buffer.from(`\uFEFF${HELLO}`, "utf16le")],
])("a source with %s gives the same code", async (_, content) => {
  const [odd, clean] = await Promise.all([content, HELLO].map((text) => textsOf(project({ "a.ts": text }), "a.ts")));
  expect(odd?.["function.mjs.zst"]).toBe(clean?.["function.mjs.zst"]);
});

test.each([
  [
    "a syntax error in an imported file",
    { "a.ts": `import "./lib/b.ts";\n${HELLO}`, "lib/b.ts": "\n\nconst = 1;" },
    "lib/b.ts:3:7",
  ],
  ["a missing package", { "a.ts": `import "not-installed";\n${HELLO}` }, "npm install"],
  ["a missing default export", { "a.ts": "export const a = 1;" }, "a.ts has no default export"],
  ["a missing file", { "b.ts": HELLO }, "a.ts does not exist"],
  ["a native addon", { "a.ts": `require("./b.node");\n${HELLO}`, "b.node": "x" }, "native addon b.node"],
  ["too much code", { "a.ts": HELLO.replace("héllo", "x".repeat(MAX_BUNDLE_BYTES)) }, "the maximum is 5 MiB"],
])("%s is named before the coordinator is asked", async (_, files, message) => {
  const cli = new Harness({ cwd: project(files) });
  expect(await cli.run("function", "deploy", "a.ts", "--host", "a.test")).toBe(2);
  expect(cli.stderr).toContain(message);
});

/** Leaves the file `ran` beside itself as soon as it is loaded. */
const MARK = 'require("node:fs").writeFileSync(`${import.meta.dir}/ran`, "");\nexport const mark = () => 1;';
const CALLS_MACRO = 'import { mark } from "./mark.ts" with { type: "macro" };\nexport default { fetch: () => mark() };';

test.each([
  ["stack config"],
  ["stack config --json"],
  ["export --kubernetes"],
  ["deploy --dry-run"],
  ["function deploy a.ts --host a.test"],
])("%s does not run the macro of a function, and names its file and line", async (command) => {
  const compose = "services: {f: {x-davit: {function: ./a.ts}}}";
  const cwd = project({ "compose.yaml": compose, "a.ts": CALLS_MACRO, "mark.ts": MARK });
  const cli = new Harness({ cwd });
  const code = await cli.run(...command.split(" "));
  expect(existsSync(join(cwd, "ran"))).toBe(false);
  expect(code).toBe(2);
  expect(cli.screen).toMatch(/a\.ts(:|",\s+"line": )2\b.*davit does not run macros/s);
});

test.each([
  ["a package", "node_modules/dep", 'export { default } from "dep";', CALLS_MACRO],
  ["a required file", "lib", 'export default require("./lib");', CALLS_MACRO],
  [
    "an import with macro:",
    "lib",
    'export { default } from "./lib/index.ts";',
    CALLS_MACRO.replace(/"\.\/.*;/, '"macro:./mark.ts";'),
  ],
])("a macro in %s does not run", async (_, folder, main, index) => {
  const cwd = project({ "a.ts": main, [`${folder}/index.ts`]: index, [`${folder}/mark.ts`]: MARK });
  const cli = new Harness({ cwd });
  const code = await cli.run("function", "deploy", "a.ts", "--host", "a.test");
  expect(existsSync(join(cwd, folder, "ran"))).toBe(false);
  expect(code).toBe(2);
  expect(cli.stderr).toMatch(new RegExp(`${folder}/index.ts:2:.*davit does not run macros`));
});

test.each([
  ["--host", "ssh://root@boss"],
  ["--host", "no name"],
  ["--memory", "much"],
  ["--cpus", "many"],
  ["--replicas", "1.5"],
  ["--publish", "99999"],
  ["--idle", "1s"],
  ["--schedule", "often"],
  ["--timezone", "UTC"],
  ["--secret", "key"],
  ["--env-file", "gone.env"],
  ["--request-timeout", "0s"],
  ["--name", "A_B"],
])("%s %s is refused with the name of the flag", async (flag, value) => {
  const cli = new Harness({ cwd: project({ "a.ts": HELLO }) });
  expect(await cli.run("function", "deploy", "a.ts", flag, value)).toBe(2);
  expect(cli.stderr).toContain(flag);
});

test("values of flags reach the function unchanged", async () => {
  const cwd = project({ "a.ts": HELLO }, "$HOME");
  const value = '$HOME ${A} $$ "x": #\n';
  const source = { name: "a", path: join(cwd, "a.ts"), flags: { env: [`A=${value}`] } };
  const { stack } = await loadFunction(new Harness({ cwd }).context(), source);
  expect(stack.services[0]?.template.container.env).toEqual({ A: value });
});

test("--host is the coordinator before `function deploy`, and the function's host name after it", () => {
  const words = ["function", "deploy", "a.ts", "--host", "a.test"];
  expect(prepareArguments(words)).toMatchObject({ host: undefined, words });
  expect(prepareArguments(["--host", "ssh://boss", ...words])).toMatchObject({ host: "ssh://boss", words });
  expect(prepareArguments(["function", "ls", "--host", "ssh://boss"]).host).toBe("ssh://boss");
});

test("a function is named after its file, and index.ts after its project", () => {
  expect(["/a/Send_Mail.ts", "/shop/index.ts", "/blog/src/index.ts"].map((path) => nameOf(path, undefined))).toEqual([
    "send-mail",
    "shop",
    "blog",
  ]);
});

test("the export says that the code of a function, here in an included file, is not covered", async () => {
  const cwd = project({
    "compose.yaml": "include: [api/compose.yaml]",
    "api/compose.yaml": "services: { a: { x-davit: { function: ./a.ts, schedule: '@daily' } } }",
    "api/a.ts": HELLO,
  });
  const cli = new Harness({ cwd });
  await cli.run("export", "--kubernetes", "-f", "compose.yaml");
  expect(cli.screen).toContain("the code, its runtime and its request timeout are not exported");
  expect(cli.stdout).toContain("kind: CronJob");
  expect(cli.stdout).not.toContain("kind: ConfigMap");
});

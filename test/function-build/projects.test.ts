// Tests what `function deploy` makes of a project before it contacts the coordinator: the entry, the Wrangler file, the
// routes' timeouts, and the messages about what cannot work.

import { basename } from "node:path";
import { expect, test } from "vitest";
import { Harness } from "#test/cli/harness.ts";
import { type Files, load, writeProject } from "#test/function/running.ts";

const HELLO = 'export default { fetch: () => new Response("hello"), scheduled() {} };';
const LISTENS = 'require("http").createServer().listen(3000);';
const WRANGLER = 'main = "src/worker.ts"\n[vars]\nWORD = "hello"\n[triggers]\ncrons = ["*/5 * * * *"]\n';
const KV = '[[kv_namespaces]]\nbinding = "CARTS"\nid = "1"\n';

function worker(wrangler: string): Files {
  return { "wrangler.toml": wrangler, "src/worker.ts": HELLO };
}

test.each([
  ["main of the Wrangler file", { ...worker(WRANGLER), "index.ts": HELLO }, "worker.ts"],
  [
    "the file of the start script",
    { "package.json": '{"scripts":{"start":"node -r ./a.js b.js"}}', "a.js": "", "b.js": LISTENS, "index.js": HELLO },
    "b.js",
  ],
  [
    "the source if the start script's file is not built",
    { "package.json": '{"main":"dist/a.js","scripts":{"start":"node dist/a.js"}}', "src/index.ts": HELLO },
    "index.ts",
  ],
  ["its only source file", { "hello.ts": HELLO }, "hello.ts"],
  ["the file that listens", { "index.js": "module.exports = {};", "app.js": LISTENS }, "app.js"],
])("the entry of a folder is %s", async (_, files, entry) => {
  const { bundle, said } = await load(files, ".");
  expect(basename(bundle?.sources[0] ?? "")).toBe(entry);
  expect(said).toMatch(new RegExp(`the function's entry is \\S*${entry}`));
});

test("a folder's Wrangler file gives variables and a schedule, and flags take precedence", async () => {
  const [service, job] = (await load(worker(WRANGLER), ".")).services;
  expect(service?.template.container.env["WORD"]).toBe("hello");
  expect(job?.job?.schedule?.cron).toBe("*/5 * * * *");
  const flags = { secret: ["WORD=word"], schedule: "@daily" };
  const [changed, changedJob] = (await load(worker(WRANGLER), ".", flags)).services;
  expect(changed?.template.container.env["WORD"]).toBeUndefined();
  expect(changedJob?.job?.schedule?.cron).toBe("@daily");
});

test("a function that is given as a file gets nothing from its Wrangler file, and warnings name what it lacks", async () => {
  const { services, said } = await load(worker(WRANGLER + KV), "src/worker.ts");
  expect(services.map(({ template }) => template.container.env)).toEqual([{}]);
  expect(said).toContain("wrangler.toml is not read, because the function is given as a file");
  expect(said).toMatch(/warning: wrangler.toml:6:1.*env.CARTS/);
});

test.each([".env", ".dev.vars"])("%s is not read, and one line says how to send it", async (name) => {
  const files = { "package.json": "{}", "src/index.ts": HELLO, [name]: "KEY=private" };
  const unsent = await load(files, "src/index.ts");
  expect(unsent.said).toBe(`${name} is not read. To give the function its variables, add --env-file ${name}\n`);
  expect(unsent.services[0]?.template.container.env).toEqual({});
  const sent = await load(files, "src/index.ts", { envFile: [name] });
  expect([sent.said, sent.services[0]?.template.container.env]).toEqual(["", { KEY: "private" }]);
});

test.each<[string, Files | string, RegExp]>([
  ["no entry", { "notes.txt": "" }, /has no entry file, such as index.ts/],
  ["an unbuilt page without quotes", { "index.html": "<script type=module src=/src/a.ts>" }, /is not built yet/],
  ["a broken package.json", { "package.json": "{{", "index.ts": HELLO }, /cannot read package.json/],
  ["a broken Wrangler file", worker("main = = 1"), /cannot read wrangler.toml/],
  ["a missing main file", worker('main = "gone.ts"'), /gone.ts does not exist/],
  ["vars that are a text", worker('main = "src/worker.ts"\nvars = "a"'), /wrangler.toml:2:1.*names and values/],
  ["a binding", worker(WRANGLER + KV), /wrangler.toml:6:1.*would lack env.CARTS. Run a database/],
  ["two crons", worker(WRANGLER.replace('"]', '", "0 3 * * *"]')), /has 2 crons/],
  ["a numbered weekday", worker(WRANGLER.replace('*"]', '1"]')), /1 is Sunday at Cloudflare/],
  ["Deno's database", `\nawait Deno.openKv();\n${HELLO}`, /index.ts:2:7.*Deno.openKv does not exist/],
  ["an import of a URL", `import "https://modules.test/a.ts";\n${HELLO}`, /index.ts:1:9.*npm install/],
  ["a missing npm: package", `\nimport "npm:gone@2";`, /index.ts:2:9.*run `npm install gone@2`/],
  ["another version of a package", 'import "npm:hono@3";', /does not allow the installed version 5/],
  ["a missing jsr: package", 'import "jsr:@std/encoding/hex";', /run `npx jsr add @std\/encoding/],
  [
    "a Durable Object",
    'import { DurableObject } from "cloudflare:workers";\nexport default class extends DurableObject {}',
    /index.ts:1:.*DurableObject does not exist/,
  ],
  ["Cloudflare's sockets", 'export { connect } from "cloudflare:sockets";', /cloudflare:sockets does not exist/],
  ["node:cluster", `import cluster from "node:cluster";\ncluster.fork();\n${HELLO}`, /index.ts:1:.*add --replicas/],
  ["an SQLite file", `const FILE = "shop.db";\nnew Database(FILE);\n${HELLO}`, /index.ts:2:1.*Add --data/],
  ["uploads", `multer({ dest: "uploads/" });\n${HELLO}`, /writes to a file of its folder/],
  ["a JSON file", `writeFileSync(path.join(__dirname, "a.json"), "");\n${HELLO}`, /writes to a file of its folder/],
  ["WebSocketPair", "export default () => new WebSocketPair();", /call env.upgrade/],
  ["Netlify's variables", 'export default () => Netlify.env.get("A");', /use process.env/],
  ["a service worker", "addEventListener('fetch', () => {});", /write export default/],
  ["only a handler for AWS Lambda", "export const handler = async () => ({});", /starts no HTTP server/],
])("`function deploy` refuses a folder with %s, and says what to do", async (_, files, message) => {
  const cli = new Harness({ cwd: writeProject(typeof files === "string" ? { "index.ts": files } : files) });
  expect(await cli.run("function", "deploy", ".", "--host", "a.test")).toBe(2);
  expect(cli.stderr).toMatch(message);
});

test.each([
  ["Deno.openKv()", "Deno.openKv does not exist"],
  ['require("node:child_process").exec("ls")', "has no shell"],
  ["globalThis.request.cf", "request.cf is undefined"],
  ['Bun.write("a.json", "")', "writes to a file of its folder"],
])("a file with a default export that uses %s is deployed with a warning", async (code, warning) => {
  const { said } = await load({ "a.ts": `export default { fetch: () => ${code} };` }, "a.ts");
  expect(said).toMatch(new RegExp(`^warning: a.ts:1:.*${warning}`));
});

test("a comment and a use behind a test for Deno cause no message", async () => {
  const files = {
    "index.ts": `// Deno.cron() and new WebSocketPair() are not used\nimport "./other.ts";\n${HELLO}`,
    "other.ts": 'if (typeof Deno !== "undefined") Deno.openKv();',
  };
  expect((await load(files, "index.ts")).said).toBe("");
});

test("a jsr: import finds its installed package", async () => {
  const files = {
    "node_modules/@jsr/std__hex/package.json": '{"version":"1.2.0","exports":{"./encode":"./a.js"}}',
    "node_modules/@jsr/std__hex/a.js": "export const word = 'from jsr';",
    "main.ts": 'import "jsr:@a/b/types.d.ts"; import { word } from "jsr:@std/hex@1/encode"; export default () => word;',
  };
  const code = (await load(files, ".")).bundle?.files.get("function.mjs.zst") ?? new Uint8Array();
  expect(Bun.zstdDecompressSync(code).toString()).toContain("from jsr");
});

test.each([
  ["30s", undefined],
  ["120s", 125_000],
])("with --request-timeout %s, the route's timeout is %s ms", async (requestTimeout, expected) => {
  const { services } = await load({ "a.ts": HELLO }, "a.ts", { host: ["a.test"], requestTimeout });
  expect(services[0]?.ingress?.map(({ responseTimeoutMs }) => responseTimeoutMs)).toEqual([expected]);
});

test("a route keeps its own timeout, with a warning if that is shorter than the function's", async () => {
  const compose = `services: { a: { x-davit: { function: { file: ./a.ts, timeout: 2m },
    ingress: [{ host: a.test, timeout: 60s }, { host: b.test }] } } }`;
  const cli = new Harness({ cwd: writeProject({ "compose.yaml": compose, "a.ts": HELLO }) });
  expect(await cli.run("stack", "config", "--json"), cli.stderr).toBe(0);
  expect(cli.stdout.match(/"responseTimeoutMs": \d+/g)).toEqual(['"responseTimeoutMs": 125000']);
  expect(cli.screen).toContain("so a.test ends requests earlier");
});

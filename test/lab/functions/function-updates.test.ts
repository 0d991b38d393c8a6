// Tests the second deployment of functions on real hosts, through the ingress: settings, the assets of two versions,
// the rules of a static site, slow uploads and sticky clients.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runCommand } from "../harness/run-command.ts";

const NODE_SERVER = `require("node:http").createServer(async (req, res) => {
  if (req.method === "POST") return res.end(String(Buffer.concat(await Array.fromAsync(req)).length));
  res.end(req.url === "/task" ? require("node:os").hostname() : "one " + process.env.KEY + process.env.MARK);
}).listen(3000);`;
const FETCH_HANDLER =
  "export default { fetch: async (request) => new Response(String((await request.bytes()).length)) };";

const lab = testLab();
const cwd = mkdtempSync(join(tmpdir(), "davit-function-updates-"));
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(async () => {
  rmSync(cwd, { recursive: true });
  await cluster.down();
});

function write(files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  }
}

function davit(line: string): Promise<string> {
  return cluster.coordinator.must(line.split(" "), { cwd });
}

function get(host: string, path: string, cookie = ""): Promise<Response> {
  const tls = { rejectUnauthorized: false, serverName: host };
  return fetch(`https://${lab.ip("n1")}${path}`, {
    headers: { host, cookie },
    tls,
    keepalive: false,
    redirect: "manual",
  });
}

/** Asks often enough to reach every task, and returns the different answers. */
async function answers(host: string, path: string, cookie?: string): Promise<readonly string[]> {
  const texts = new Set<string>();
  for (let count = 0; count < 12; count++) texts.add(await (await get(host, path, cookie)).text());
  return [...texts].toSorted();
}

function scriptOf(version: number): string {
  return `/assets/index-BxK3_a9${version}.js`;
}

function buildSite(version: number): void {
  rmSync(join(cwd, "site"), { recursive: true, force: true });
  write({
    "site/index.html": `page ${version}`,
    [`site${scriptOf(version)}`]: `script ${version}`,
    "site/_redirects": "/old /  301\n/* /index.html 200\n",
    "site/_headers": "/*\n  X-Frame-Options: DENY\n",
  });
}

test("a static site follows its _redirects and _headers, and its vercel.json is named", async () => {
  buildSite(1);
  write({ "site/vercel.json": "{}" });
  const { stderr } = await cluster.coordinator.cli(["function", "deploy", "site", "--host", "site.test"], { cwd });
  expect(stderr).toContain("vercel.json is not read");
  const { status, headers } = await get("site.test", "/old");
  expect([status, headers.get("location"), headers.get("x-frame-options")]).toEqual([301, "/", "DENY"]);
  expect(await answers("site.test", "/_redirects")).toEqual(["page 1"]);
});

test("the previous version's scripts outlast an update, and deploying the same files again changes nothing", async () => {
  for (const version of [2, 3]) {
    buildSite(version);
    await davit("function deploy site");
    for (const kept of [version - 1, version]) {
      const answer = await get("site.test", scriptOf(kept));
      expect(await answer.text()).toBe(`script ${kept}`);
      expect(answer.headers.get("cache-control")).toContain("immutable");
    }
  }
  expect(await davit("function deploy site")).toContain("nothing to change");
  expect((await get("site.test", scriptOf(1))).status).toBe(404);
});

test("while two versions run, every task has the scripts of both, and an unfinished update displaces none", async () => {
  const deploy = (version: number, update: object): Promise<string> => {
    buildSite(version);
    const keys = { function: { file: "app.js", assets: "site" }, ingress: [{ host: "both.test" }], update };
    write({
      "app.js": NODE_SERVER,
      "compose.yaml": JSON.stringify({ name: "both", services: { web: { "x-davit": keys } } }),
    });
    return davit("deploy");
  };
  await deploy(1, {});
  await deploy(2, { strategy: "canary" });
  expect(await answers("both.test", "/")).toEqual(["page 1", "page 2"]);
  for (const version of [1, 2]) expect(await answers("both.test", scriptOf(version))).toEqual([`script ${version}`]);
  await deploy(3, {});
  expect(await answers("both.test", scriptOf(1))).toEqual(["script 1"]);
});

test("an update without flags keeps secrets, variables and replicas, and --sticky keeps a client on one task", async () => {
  await cluster.coordinator.must(["secret", "create", "key", "-"], { stdin: "secret" });
  write({ "chat.js": NODE_SERVER });
  await davit("function deploy chat.js --host chat.test --secret KEY=key -e MARK=! --replicas 2 --sticky");
  write({ "chat.js": NODE_SERVER.replace("one ", "two ") });
  await davit("function deploy chat.js");
  expect(await answers("chat.test", "/")).toEqual(["two secret!"]);
  expect(await answers("chat.test", "/task")).toHaveLength(2);
  const cookie = (await get("chat.test", "/")).headers.get("set-cookie")?.split(";")[0];
  expect(await answers("chat.test", "/task", cookie)).toHaveLength(1);
  const { stderr } = await cluster.coordinator.cli(
    ["function", "deploy", "chat.js", "--host", "chat.test", "--dry-run"],
    { cwd },
  );
  expect(stderr).toContain("would lose the secret key in KEY, the variable MARK, 1 of 2 replicas");
});

test.each([
  ["node", NODE_SERVER],
  ["fetch", FETCH_HANDLER],
])("an upload to a %s function may take longer than the timeout, unless it stands still", async (name, source) => {
  write({ [`${name}.js`]: source, upload: "x".repeat(1_000_000) });
  await davit(`function deploy ${name}.js --host ${name}.test --request-timeout 4s`);
  const target = ["--resolve", `${name}.test:443:${lab.ip("n1")}`, `https://${name}.test/`];
  const upload = async (...flags: readonly string[]): Promise<string> =>
    (await runCommand(["curl", "-sk", "--http1.1", "--data-binary", "@upload", ...target, ...flags], { cwd })).stdout;
  expect(await Promise.all([upload("--limit-rate", "100k"), upload("-H", "Content-Length: 1000001")])).toEqual([
    "1000000",
    "The function did not answer in time.\n",
  ]);
});

test("the hint for an update with one variable keeps the other settings, and a rollback names dropped backups", async () => {
  write({ "one.ts": "export default { fetch: () => new Response(`${process.env.URL} ${process.env.GREETING}`) };" });
  const said = async (line: string): Promise<string> =>
    (await cluster.coordinator.cli(line.split(" "), { cwd })).stderr;
  await davit("function deploy one.ts --host one.test -e URL=x --data --backup n2:/srv/b --backup-schedule @daily");
  await davit(/run: davit (.*)/.exec(await said("function deploy one.ts -e GREETING=hi"))?.[1] ?? "");
  expect(await answers("one.test", "/")).toEqual(["x hi"]);
  expect(await said("function deploy one.ts --host one.test --data --yes")).toContain("its backups");
  expect(await said("rollback one")).toContain("Deploy it with --backup n2:/srv/b");
  expect(await answers("one.test", "/")).toEqual(["x hi"]);
});

test("a function that throws at every request does not replace one that works", async () => {
  write({ "typo.js": 'export default { fetch: () => new Response("good") };' });
  await davit("function deploy typo.js --host typo.test");
  write({ "typo.js": 'export default { fetch: () => new Respons("bad") };' });
  const { exitCode, stderr } = await cluster.coordinator.cli(["function", "deploy", "typo.js"], { cwd });
  expect([exitCode, stderr]).toEqual([6, expect.stringContaining("status 500")]);
  expect(await answers("typo.test", "/")).toEqual(["good"]);
});

// Runs projects that were built with their own tools, with `function deploy .` on a host and with `function dev .`.
// Next.js and SvelteKit are also used in a browser while they are updated.

import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { expectText, startChromium, visit } from "#test/browser/chromium.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { buildProjects, BUILDS } from "./prepare.ts";

type Ask = (path: string, body?: FormData) => Promise<Response>;
type Project = {
  readonly name: string;
  readonly folder?: string;
  readonly flags?: readonly string[];
  /** Set if the project's own configuration accepts forms only from certain hosts. */
  readonly devOrigin?: string;
  /** A part of the answer, by path. */
  readonly pages: Readonly<Record<string, string>>;
  readonly posts?: Readonly<Record<string, string>>;
};

const HOME = { "/": "home", "/robots.txt": "User-agent" };
const SERVER = { ...HOME, "/about": "about", "/api/info": '"key":"k1"', "/api/stream": "data: 2" };
const UPLOAD = { "/api/upload": "size 100000" };
const POSTS = { ...UPLOAD, "/form": "got-7" };
const PROJECTS: readonly Project[] = [
  { name: "next", pages: SERVER, posts: UPLOAD },
  { name: "next-start", folder: "next", flags: ["--start", "next start"], pages: SERVER, posts: UPLOAD },
  { name: "nuxt", pages: SERVER, posts: POSTS },
  { name: "react-router", pages: SERVER, posts: POSTS },
  { name: "sveltekit", pages: SERVER, posts: POSTS },
  { name: "astro", devOrigin: "http://astro.test", pages: SERVER, posts: POSTS },
  { name: "tanstack", pages: { "/": "/assets/", "/robots.txt": "User-agent" } },
  { name: "astro-static", pages: { ...HOME, "/about/": "about" } },
  { name: "vite", pages: { "/": "/assets/", "/orders/7": "/assets/" } },
  { name: "express", pages: { ...HOME, "/socket.io/?EIO=4&transport=polling": "sid" }, posts: POSTS },
  { name: "drizzle", flags: ["--data"], pages: HOME, posts: POSTS },
  { name: "api", folder: "workspace/apps/api", pages: { "/": "home 1000", "/about": "about" } },
  { name: "nest", pages: { "/": "home" } },
  { name: "sharp", pages: { "/": "home 40" } },
];
const WAIT_MS = 120_000;
const BUILD_MS = 3_600_000;

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  await buildProjects();
  cluster = await startCluster({ lab, nodes: 1 });
}, BUILD_MS);
afterAll(() => cluster.down());

/** Returns all that the command prints. */
async function davit(folder: string, ...argv: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await cluster.coordinator.cli(argv, {
    cwd: join(BUILDS, folder),
    timeoutMs: 300_000,
  });
  expect(exitCode, stdout + stderr).toBe(0);
  return stdout + stderr;
}

function deploy(name: string, folder: string, ...flags: readonly string[]): Promise<string> {
  return davit(folder, "function", "deploy", ".", "--name", name, "--host", `${name}.test`, ...flags);
}

function requestOf(origin: string, body: FormData | undefined): RequestInit {
  const headers = { origin, host: new URL(origin).host, accept: "text/html" };
  return { headers, keepalive: false, redirect: "manual", ...(body && { method: "POST", body }) };
}

async function throughIngress(name: string): Promise<Ask> {
  const tls = { ca: await cluster.coordinator.must(["certificate", "authority"]), serverName: `${name}.test` };
  return (path, body) => fetch(`https://${lab.ip("n1")}${path}`, { ...requestOf(`https://${name}.test`, body), tls });
}

async function textOf(answer: Promise<Response>): Promise<string> {
  const response = await answer;
  const text = await response.text();
  expect(response.status, `${response.url}: ${text}`).toBe(200);
  return text;
}

async function expectToWork(ask: Ask, { pages, posts = {} }: Project): Promise<void> {
  for (const [path, text] of Object.entries(pages)) expect(await textOf(ask(path))).toContain(text);
  for (const [, asset = ""] of (await textOf(ask("/"))).matchAll(/"\.?(\/[^"\\]+\.(?:js|css))"/g))
    await textOf(ask(asset));
  const form = new FormData();
  form.set("n", "7");
  const upload = new FormData();
  upload.set("f", new File([new Uint8Array(100_000)], "f.bin"));
  for (const [path, text] of Object.entries(posts))
    expect(await textOf(ask(path, path in UPLOAD ? upload : form))).toContain(text);
  expect(await (await ask("/package.json")).text()).not.toContain('"scripts"');
}

/** Returns the size of all that the coordinator has received. */
function storedBytes(): number {
  const files = readdirSync(cluster.coordinator.dataDir, { recursive: true, encoding: "utf8" });
  return files
    .filter((path) => /[0-9a-f]{64}$/.test(path))
    .reduce((sum, path) => sum + Bun.file(join(cluster.coordinator.dataDir, path)).size, 0);
}

test("after an edit of one page of Next.js, an update sends at most 5 % of the first upload", async () => {
  await deploy("edit", "next");
  const firstBytes = storedBytes();
  await deploy("edit", "next-edited");
  expect(await textOf((await throughIngress("edit"))("/"))).toContain("edited");
  expect((storedBytes() - firstBytes) / firstBytes).toBeLessThanOrEqual(0.05);
  expect(await deploy("edit", "next-edited")).toContain("nothing to change");
});

test("Next.js renews a page and writes its cache without an error in its log", async () => {
  await deploy("edit", "next-edited");
  const ask = await throughIngress("edit");
  const versions = new Set<string>();
  await waitUntil("the page is renewed twice", WAIT_MS, async () => versions.add(await textOf(ask("/about"))).size > 2);
  expect(await davit(".", "function", "logs", "edit")).not.toMatch(/EROFS|EACCES|ENOENT|Failed/);
  await davit(".", "function", "rm", "edit");
});

test.each(["next", "sveltekit"])(
  "a form of %s works in a browser before, during and after an update",
  async (folder) => {
    const name = `form-${folder}`;
    await deploy(name, folder);
    await using browser = await startChromium(lab.ip("n1"));
    const { page, faults } = await visit(browser, `https://${name}.test/form`);
    const failures: string[] = [];
    page.on(
      "response",
      (answer) =>
        answer.status() >= 400 && !answer.url().endsWith(".ico") && failures.push(`${answer.status()} ${answer.url()}`),
    );
    let count = 0;
    const submit = async (): Promise<void> => {
      await page.waitForFunction('document.title === "ready"');
      await page.locator("input[name=n]").fill(String(++count));
      await page.keyboard.press("Enter");
      await expectText(page.locator("p"), `got-${count}`);
    };
    await submit();
    const update = deploy(name, `${folder}-edited`);
    await waitUntil("the update ends", WAIT_MS, async () => {
      await submit();
      return Bun.peek.status(update) !== "pending";
    });
    await update;
    await submit();
    // The page still runs the first version, which now loads the script of another page.
    await page.getByRole("link").click();
    await expectText(page.locator("h1"), /home|edited/);
    await page.reload();
    await expectText(page.locator("h1"), "edited");
    expect([...faults, ...failures]).toEqual([]);
  },
);

test.each(PROJECTS)(
  "the project $name is deployed without a warning, and answers through the ingress",
  async (project) => {
    const { name, folder = name, flags = [] } = project;
    onTestFinished(async () => {
      await davit(".", "function", "rm", name, "--detach");
    });
    expect.soft(await deploy(name, folder, "--env", "API_KEY=k1", ...flags)).not.toContain("warning:");
    await expectToWork(await throughIngress(name), project);
  },
);

test.each(PROJECTS)("the project $name answers with function dev", async (project) => {
  const { name, folder = name, flags = [] } = project;
  const cwd = join(BUILDS, folder);
  const child = Bun.spawn([BINARY, "function", "dev", ".", "--port", "0", "--env", "API_KEY=k1", ...flags], {
    cwd,
    stdout: "ignore",
    stderr: "pipe",
  });
  onTestFinished(async () => {
    child.kill("SIGINT");
    await child.exited;
    rmSync(join(cwd, "data"), { recursive: true, force: true });
  });
  let log = "";
  void child.stderr.pipeTo(
    new WritableStream({ write: (bytes: Uint8Array) => void (log += Buffer.from(bytes).toString()) }),
  );
  await waitUntil("the function starts", WAIT_MS, () => /listening on|has ended/.test(log) || child.exitCode !== null);
  const origin = /listening on (\S+);/.exec(log)?.[1] ?? expect.fail(log);
  await expectToWork((path, body) => fetch(`${origin}${path}`, requestOf(project.devOrigin ?? origin, body)), project);
});

test("a bundled function keeps its form until --start changes it, and then keeps that", async () => {
  await deploy("form", "sharp", "--start", "bundle");
  expect(await deploy("form", "sharp")).toContain("nothing to change");
  expect(await deploy("form", "sharp", "--start", "server.js")).not.toContain("nothing to change");
  expect(await deploy("form", "sharp")).toContain("nothing to change");
});

test("a project for Vercel is refused, because its functions would be published as text", async () => {
  await expect(deploy("vercel", "vercel")).rejects.toThrow("every visitor could read the server code in api/hello.js");
});

test("a database in the project's folder needs --data, and then outlasts an update", async () => {
  await deploy("notes", "drizzle", "--detach");
  await waitUntil("the log names --data", WAIT_MS, async () =>
    (await cluster.coordinator.cli(["function", "logs", "notes"])).stderr.includes("Add --data"),
  );
  await deploy("notes", "drizzle", "--data");
  const ask = await throughIngress("notes");
  const form = new FormData();
  form.set("n", "7");
  await textOf(ask("/form", form));
  await deploy("notes", "drizzle", "--data", "--env", "VERSION=2");
  expect(await textOf(ask("/"))).toBe("home rows=1");
});

test("Socket.IO with two replicas is told to use --sticky", async () => {
  expect(await deploy("chat", "express", "--replicas", "2")).toContain("Add --sticky");
  expect(await deploy("chat", "express", "--replicas", "2", "--sticky")).not.toContain("warning:");
});

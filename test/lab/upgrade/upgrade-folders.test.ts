// Tests projects that davit 0.5.0 has deployed: they keep their tasks, and their folders get backups and second copies
// where the data is. Each test builds on the previous one.

import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { LAST_RELEASE, buildOldVersion } from "../harness/old-version.ts";
import { upgradeInSteps, containers, davit, lab, must, NODES, startOld, takeDown } from "../harness/upgrade-cluster.ts";

const BACKUP = { repository: "n1:/srv/backups" };
const SERVER = `Bun.serve({ port: process.env.PORT, fetch: async ({ url }) =>
  new Response(String(await Bun.file("." + new URL(url).pathname).exists())) });`;

const device = (folder: string, settings: object = {}) => ({
  driver_opts: { type: "none", o: "bind", device: folder },
  "x-davit": settings,
});
const mounting = (...volumes: string[]) => ({ image: `${lab.registry}/web:v1`, volumes, stop_grace_period: "1s" });
const folderOf = (stack: string) => ({ cwd: join(lab.directory, "projects", stack) });
const run = (stack: string, line: string, binary = BINARY) => must(binary, line.split(" "), folderOf(stack));
const inspect = async (name: string) => JSON.parse(await run("shop", `volume inspect ${name} --json`)) as VolumeView;

const releaseOf = (tag: string, names = ["web", "api"]) => ({
  services: Object.fromEntries(names.map((name) => [name, { image: `${lab.registry}/web:${tag}` }])),
});

function write(stack: string, compose: object, files: Readonly<Record<string, string>> = {}): void {
  for (const [name, text] of Object.entries({ ...files, "compose.yaml": JSON.stringify(compose) })) {
    const path = join(folderOf(stack).cwd, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }
}

function writeFunction(stack: string, port: number): void {
  const files = { "package.json": '{"scripts":{"start":"node a.js"}}', "a.js": SERVER, ".gitignore": "*.gen" };
  const app = { "x-davit": { function: "." }, environment: { PORT: "3000" }, ports: [`${port}:3000`] };
  write(stack, { services: { app } }, { ...files, "locales/de.gen": "a", "public/dump.gen": "a" });
}

/** Leaves out the function, whose task is replaced if the upgrade brings a new runtime. */
const serviceContainers = () => containers(NODES, "declared_|shop_|released_");
let beforeUpgrade: readonly string[];

beforeAll(async () => {
  const old = await buildOldVersion("0.5.0");
  await cleanLab(lab);
  await lab.up(NODES.length, "ready");
  await Promise.all([lab.registryUp(), startOld(old, NODES)]);
  const web = mounting("a:/a", "./a/inner:/inner", "./a/conf:/conf:ro", "./b:/b", "c:/c");
  const volumes = {
    a: device("./a", { backup: BACKUP }),
    b: { ...device("./b", { backup: BACKUP }), labels: { team: "shop" } },
    c: device("./c", { copies: 2, copy_every: "1s" }),
  };
  write("declared", { services: { web }, volumes }, { "a/conf/settings": "1" });
  write("shop", { services: { db: mounting("./data:/data") } }, { "data/seed": "1" });
  writeFunction("earlier", 8_101);
  for (const tag of ["v1", "v2"]) {
    write("released", releaseOf(tag));
    await run("released", "deploy", old);
  }
  await run("shop", "node pause n1", old);
  for (const stack of ["declared", "shop", "earlier"]) await run(stack, "deploy", old);
  for (const line of ["node activate n1", "exec db touch /data/written"]) await run("shop", line, old);
  beforeUpgrade = await serviceContainers();
  await upgradeInSteps();
}, 900_000);
afterAll(takeDown);

test("unchanged files replace no task, and the backups that they declare begin to work", async () => {
  expect(beforeUpgrade).toHaveLength(4);
  expect(await davit(BINARY, ["deploy"], folderOf("declared"))).toMatchObject({
    exitCode: 0,
    stderr: expect.stringContaining("declared_c gets no second copy"),
  });
  for (const stack of ["declared", "shop"]) expect(await run(stack, "deploy")).toContain("nothing to change");
  await run("declared", "volume backup declared_a");
  expect(await serviceContainers()).toEqual(beforeUpgrade);
});

test("earlier and new functions get their generated files, but no ignored file that they would publish", async () => {
  writeFunction("later", 8_102);
  for (const stack of ["earlier", "later"]) await run(stack, "deploy");
  const has = async (path: string) => await (await fetch(`http://${lab.ip("n1")}:${path}`)).text();
  const answers = await Promise.all(
    [8101, 8102].flatMap((port) => [`${port}/locales/de.gen`, `${port}/public/dump.gen`]).map(has),
  );
  expect(answers).toEqual(["true", "false", "true", "false"]);
});

test("the refusal's hint gives an existing folder a schedule and a second copy, which both bring its data back", async () => {
  const before = await containers(["n2"]);
  const services = { db: mounting("data:/data") };
  const data = { "x-davit": { backup: { ...BACKUP, schedule: "* * * * *" }, copies: 2 } };
  write("shop", { services, volumes: { data } });
  const { stderr } = await davit(BINARY, ["deploy"], folderOf("shop"));
  const line = Bun.YAML.parse(/driver_opts: \{.*\}/.exec(stderr)?.[0] ?? "") as object;
  write("shop", { services, volumes: { data: { ...data, ...line } } });
  await run("shop", "deploy");
  await waitUntil("the volume has a backup and a second copy", 240_000, async () => {
    const { backup, copy } = await inspect("shop_data");
    return backup?.lastAt !== undefined && copy?.at !== undefined;
  });
  expect(await containers(["n2"])).toEqual(before);
  write("shop", { services, volumes: { data: device("./data", { backup: BACKUP, copies: 2 }) } });
  await run("shop", "deploy");
  await lab.crash("n2");
  await waitUntil(
    "the second copy is promoted",
    120_000,
    async () => (await davit(BINARY, ["volume", "promote", "shop_data", "--yes"])).exitCode === 0,
  );
  for (const command of ["deploy", "exec db rm /data/written", "volume restore shop_data --yes", "deploy"])
    await run("shop", command);
  expect(await run("shop", "exec db ls /data")).toBe("seed\nwritten\n");
}, 600_000);

test("the last deployment of 0.5.0 can be rolled back, and the last release's command line waits for a removal", async () => {
  expect(await run("released", "rollout history")).toMatch(/2 .*api v1 → v2, web v1 → v2\n1 </);
  await run("released", "rollback");
  expect(await run("released", "ps")).toMatch(/api.*web:v1.*web.*web:v1/s);
  write("released", releaseOf("v3", ["web"]));
  await run("released", "deploy --wait-monitor", await buildOldVersion(LAST_RELEASE));
  expect(await run("released", "ps")).not.toContain("api");
});

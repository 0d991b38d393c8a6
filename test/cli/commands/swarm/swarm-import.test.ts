// Tests `davit swarm import` against a server on a Unix socket that answers like the Docker of a Swarm manager.

import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import type { Swarm } from "#swarm-import/swarm.ts";
import { inStack, objectOf, swarmNode, swarmOf, swarmService, swarmTask } from "#test/swarm-import/example.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanups.splice(0)) await cleanUp();
});

function manager(swarm: Swarm | (() => Response)) {
  const cwd = mkdtempSync(join(tmpdir(), "davit-swarm-"));
  const methods = new Set<string>();
  const server = Bun.serve({
    unix: join(cwd, "docker.sock"),
    fetch({ method, url }) {
      methods.add(method);
      if (typeof swarm === "function") return swarm();
      const list = swarm[new URL(url).pathname.slice(1) as keyof Swarm] as unknown;
      return list === undefined ? Response.json({ message: "not found" }, { status: 404 }) : Response.json(list);
    },
  });
  cleanups.push(
    () => server.stop(true),
    () => rmSync(cwd, { recursive: true }),
  );
  const run = async (options: HarnessOptions = {}, from = `unix://${cwd}/docker.sock`) => {
    const cli = new Harness({ cwd, ...options });
    return { code: await cli.run("swarm", "import", "--from", from), cli };
  };
  const path = (name: string): string => join(cwd, "swarm", name);
  return { cwd, methods, run, path, read: (name: string) => readFileSync(path(name), "utf8") };
}

const volume = (Source: string, VolumeOptions = {}) => ({
  Type: "volume",
  Source,
  Target: `/${Source.slice(0, 9)}`,
  VolumeOptions: { Labels: inStack("shop"), ...VolumeOptions },
});
const DB = swarmService("shop_db", {
  Secrets: [
    { SecretName: "shop_password", File: { Name: "password" } },
    { SecretName: "key", File: { Name: "/etc/my key" } },
  ],
  Mounts: [volume("shop_data")],
});
const SHOP = swarmOf([DB, swarmService("shop_agent", {}, { Mode: { Global: {} } })], {
  tasks: [swarmTask(DB, 1, "shutdown"), swarmTask(DB, 2)],
  nodes: [swarmNode(1), swarmNode(2, { Labels: { disk: "fast; ssd" } })],
  secrets: [{ ...objectOf("s1"), Spec: { Name: "shop_password", Labels: inStack("shop") } }],
});

test("the import only reads, asks for secrets without echo, and writes files that davit loads", async () => {
  const { cwd, methods, run, path, read } = manager(SHOP);
  const { code, cli } = await run({ answers: ["", "pa$$"] });
  expect([code, [...methods]]).toEqual([0, ["GET"]]);
  expect(cli.asked.join()).toMatch(/value of key: .*value of shop_password: /);
  expect([read("secrets/shop_password"), existsSync(path("secrets/key"))]).toEqual(["pa$$", false]);
  expect(statSync(path("secrets/shop_password")).mode & 0o777).toBe(0o600);
  expect(cli.screen).not.toContain("pa$$");
  expect(cli.stderr).toContain("no value yet for key");
  expect(read("report.txt")).toBe(cli.stdout);
  const config = new Harness({ cwd: join(cwd, "swarm/shop") });
  expect(await config.run("stack", "config", "-f", "compose.yaml", "-f", "stopped.yaml", "--json")).toBe(0);
  expect(JSON.parse(config.stdout).stack).toMatchObject({
    services: [{ name: "shop_db", mode: { replicas: 0 } }],
    volumes: [{ name: "shop_data" }],
  });
});

test("the report names the nodes with data, and has quoted commands that take the copy in use", async () => {
  const { cli } = await manager(SHOP).run();
  expect(cli.stdout).toContain(
    "volume shop_data of shop_db: on n2, n1 (an earlier task). Each of these nodes has its own data",
  );
  expect(cli.stdout.match(/^ {2}(davit|ssh) .*/gm)?.map((line) => line.trim())).toEqual([
    String.raw`ssh 10.0.0.12 docker exec -u 0 c2 cat ''\''/etc/my key'\''' > secrets/key`,
    "ssh 10.0.0.12 docker exec -u 0 c2 cat /run/secrets/password > secrets/shop_password",
    "davit node label n2 'disk=fast; ssd'",
    "davit secret create key secrets/key",
    "davit deploy -f shop/compose.yaml -f shop/stopped.yaml",
    "davit volume adopt shop_data --node n2",
    "ssh root@10.0.0.12 tar -c --sparse --numeric-owner -C /var/lib/docker/volumes/shop_data/_data . | davit volume import shop_data --node NODE",
    "davit deploy -f shop/compose.yaml",
  ]);
});

test("the report lists paths, volumes of replicas and volumes without a known node, but no file server's volume", async () => {
  const nfs = volume("shop_nfs", { DriverConfig: { Options: { type: "nfs", device: ":/export" } } });
  const binds = ["/srv/uploads", "/etc/localtime"].map((Source) => ({ Type: "bind", Source, Target: Source }));
  const web = swarmService("shop_web", { Mounts: [nfs, volume("log-{{.Task.Slot}}"), ...binds] });
  const idle = swarmService("shop_idle", { Mounts: [volume("shop_idle")] });
  const { cli } = await manager(swarmOf([web, idle], { tasks: [swarmTask(web, 1, "running", 2)] })).run();
  expect(cli.stdout.match(/^ {2}(volume|path) \S+ of \S+ \S+ \w+/gm)).toEqual([
    "  path /srv/uploads of shop_web: on n1",
    "  volume log.2 of shop_web: on n1",
    "  volume shop_idle of shop_idle: the Swarm",
  ]);
  expect(cli.stdout.split("Start the stacks")[1]).toContain("/log-2/_data . | davit volume import log.2\n");
});

test("a second import keeps the secrets, and refuses to overwrite an edited file", async () => {
  const { run, path, read } = manager(SHOP);
  await run({ answers: ["key", "password"] });
  const again = await run({ answers: [] });
  expect([again.code, again.cli.asked, read("secrets/key")]).toEqual([0, [], "key"]);
  writeFileSync(path("shop/compose.yaml"), "edited");
  const refused = await run();
  expect([refused.code, read("shop/compose.yaml")]).toEqual([4, "edited"]);
  expect(refused.cli.stderr).toContain("other contents in shop/compose.yaml");
});

test("the import fails if davit would refuse a written file, and says where", async () => {
  const constrained = swarmService(
    "shop_web",
    {},
    { TaskTemplate: { Placement: { Constraints: ["node.colour == red"] } } },
  );
  const { run, read } = manager(swarmOf([constrained, swarmService(`blog_${"a".repeat(59)}`)]));
  expect((await run()).code).toBe(2);
  expect(read("report.txt")).toMatch(/shop\/compose\.yaml:\d+:\d+ .*'node\.colour' is not an attribute/);
  expect(read("report.txt")).toMatch(/blog\/compose\.yaml: .*is not a service name/);
});

test("nothing is written for a worker, an empty Swarm, a missing socket or a wrong address", async () => {
  const message = 'This node is not a swarm manager. Use "docker swarm init" to create one.';
  const worker = manager(() => Response.json({ message }, { status: 503 }));
  const empty = manager(swarmOf([]));
  const results = [
    await worker.run(),
    await empty.run(),
    await empty.run({}, `unix://${empty.cwd}/none`),
    await empty.run({}, "manager"),
  ];
  expect(results.map(({ code }) => code)).toEqual([5, 3, 5, 2]);
  expect(results[0]?.cli.stderr).toContain("This node is not a swarm manager\n");
  expect([existsSync(worker.path("")), existsSync(empty.path(""))]).toEqual([false, false]);
});

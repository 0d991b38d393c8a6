// Tests on real hosts that a file or folder without `:ro` is configuration until a task writes to it.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const WAIT_MS = 120_000;
const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3, newer: 1 });
});
afterAll(() => cluster.down());

/** The server starts only with a configuration that says "good". */
async function deploySite(name: string, settings: object = {}, others: object = {}) {
  const site = new ProjectFolder(cluster, name);
  const web = {
    image: site.image("v1"),
    command: ["sh", "-c", "grep -q good /site.conf && exec serve"],
    volumes: ["./site.conf:/site.conf", "./html:/html"],
    ...settings,
  };
  site.write("compose.yaml", { services: { web, ...others } });
  const edit = (text: string): void => ["site.conf", "html/index"].forEach((path) => site.write(path, `${text};`));
  edit("good 1");
  await site.must("davit deploy");
  const volumes = async () =>
    (await cluster.coordinator.get<readonly VolumeView[]>("/v1/volumes")).filter(({ stack }) => stack === name);
  return { site, edit, volumes, read: () => site.must("davit exec web cat /site.conf /html/index") };
}

function without(node: string): readonly string[] {
  return cluster.nodes.filter((name) => name !== node);
}

test("an edit restarts once, and a rollback restores the files after a typo", async () => {
  const { site, edit, read } = await deploySite("typo");
  site.write("html/large", "x".repeat(2_000_000));
  edit("good 2");
  await site.must("davit deploy");
  expect(await read()).toBe("good 2;good 2;");
  expect(await site.tasks("web", true)).toHaveLength(2);
  edit("bad");
  expect(await site.run("davit deploy")).toMatchObject({ exitCode: 6, stderr: expect.stringContaining("rolled back") });
  await site.must("davit rollback");
  expect(await read()).toBe("good 2;good 2;");
  edit("good 2");
  expect(await site.must("davit deploy")).toContain("nothing to change");
  expect(await site.must("davit service scale typo_web=3")).not.toContain("damage");
  await site.must("davit service rollback typo_web --to 1");
  expect(await read()).toBe("good 1;good 1;");
  expect(await site.must("davit exec web ls /html")).toBe("index");
  await site.remove();
});

test("failure_action: rollback restores the files by itself", async () => {
  const { site, edit, read } = await deploySite("auto", { deploy: { update_config: { failure_action: "rollback" } } });
  edit("bad");
  expect((await site.run("davit deploy")).exitCode).not.toBe(0);
  await site.untilHealthy("web", 1);
  expect(await read()).toBe("good 1;good 1;");
  await site.remove();
});

test("a rollback restores the files that a failed migration has got, and a drain does not repeat a migration", async () => {
  const command = ["grep", "good", "/html/index"];
  const migrate = { image: `${lab.registry}/web:v1`, command, restart: "no", volumes: ["./html:/html"] };
  const depends_on = { migrate: { condition: "service_completed_successfully" } };
  const { site, edit, read } = await deploySite("migrated", { depends_on }, { migrate });
  edit("bad");
  expect((await site.run("davit deploy")).exitCode).toBe(6);
  await site.must("davit rollback");
  expect(await read()).toBe("good 1;good 1;");
  edit("good 2");
  await site.must("davit deploy");
  const node = await site.nodeOf("web");
  expect(await site.must(`davit node drain ${node}`)).toContain(`${node} is empty`);
  expect(await site.tasks("web")).toMatchObject([{ healthy: true }]);
  expect((await site.tasks("migrate", true)).filter((task) => task.node !== node)).toEqual([]);
  await site.must(`davit node activate ${node}`);
  expect(await site.must("davit deploy")).toContain("nothing to change");
  await site.remove();
});

test("a deployment with a new constraint waits until the configuration has followed", async () => {
  const { site } = await deploySite("placed");
  const [node] = without(await site.nodeOf("web"));
  const deploy = { placement: { constraints: [`node.hostname == ${node}`] } };
  site.write("compose.override.yaml", { services: { web: { deploy } } });
  await site.must("davit deploy");
  expect(await site.tasks("web")).toMatchObject([{ node, healthy: true }]);
  await site.remove();
});

test("what a task writes as it stops is kept, and the edit arrives beside it", async () => {
  const command = ["sh", "-c", "trap 'echo saved > /html/dump; exit' TERM; serve & wait"];
  const { site, edit, read } = await deploySite("dump", { command });
  edit("good 2");
  expect(await site.must("davit deploy")).not.toContain("your changes");
  expect(await read()).toBe("good 2;good 2;");
  expect(await site.must("davit exec web cat /html/dump")).toBe("saved");
  await site.remove();
});

test("configuration fails over, and only a write that its node could not report stays as old data", async () => {
  const { site, edit, read, volumes } = await deploySite("lost");
  edit("good 2");
  await site.must("davit deploy");
  const node = await site.nodeOf("web");
  await lab.run("cut", node, "all");
  await site.untilHealthy("web", 1, without(node));
  expect(await read()).toBe("good 2;good 2;");
  await lab.on(node, "docker exec $(docker ps -q --filter label=davit.stack=lost) touch /html/upload");
  await lab.run("heal");
  await waitUntil("status names the old data", WAIT_MS, async () =>
    /lost_html.*old data/.test((await site.run("davit status")).stdout),
  );
  await waitUntil(
    "the copy without writes is gone",
    WAIT_MS,
    async () => (await lab.on(node, "docker volume ls -q --filter name=lost")) === "lost_html",
  );
  expect((await volumes()).flatMap(({ oldOn = [] }) => oldOn)).toEqual([node]);
  const { stdout: status } = await site.run("davit status");
  for (const [command] of status.matchAll(/davit volume (export|import) .*? old\.tar/g)) await site.must(command);
  await site.untilHealthy("web", 1);
  expect(await site.must("davit exec web ls /html")).toContain("upload");
  await site.remove();
});

test("an edited migration runs although the node of its last run is lost, also if its image declares a volume", async () => {
  const shop = new ProjectFolder(cluster, "shop");
  for (const node of cluster.nodes)
    await lab.on(node, `docker commit --change 'VOLUME /state' $(docker create ${shop.image("v1")}) client`);
  const migrate = { image: "client", command: ["sh", "-c", "sleep 1; cat /sql/1"], volumes: ["./sql:/sql"] };
  const web = { image: shop.image("v1"), depends_on: { migrate: { condition: "service_completed_successfully" } } };
  shop.write("compose.yaml", { services: { migrate, web } });
  shop.write("sql/1", "first table\n");
  await shop.must("davit deploy");
  await lab.crash(await shop.nodeOf("migrate"));
  shop.write("sql/1", "second table\n");
  await shop.must("davit deploy");
  expect((await shop.run("davit logs migrate")).stdout).toContain("second table");
});

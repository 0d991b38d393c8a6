// Tests on real hosts that writable local files and folders, and the volumes that an image declares, behave as under
// Docker Compose. n1 runs Docker 20.10, and n2 a newer one.

import { chownSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BINARY, type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  symlinkSync(BINARY, join(cluster.coordinator.dataDir, "davit"));
});
afterAll(() => cluster.down());

function inside(task: string, ...argv: readonly string[]): Promise<string> {
  return cluster.coordinator.must(["service", "exec", task, "--", "busybox", ...argv]);
}

function projectOn(node: string) {
  const { coordinator } = cluster;
  const cwd = join(coordinator.dataDir, node);
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  };
  const common = { image: new LabStack(cluster, node).image("v1"), stop_grace_period: "1s" };
  const volumes = ["./src:/src", "./data:/data", "./settings:/src/settings", "./large:/large"];
  const app = { ...common, volumes, deploy: { placement: { constraints: [`node.hostname == ${node}`] } } };
  const web = { ...common, volumes: ["./data/uploads:/uploads:ro"], depends_on: ["app"] };
  write("compose.yaml", JSON.stringify({ services: { app, web } }));
  for (const path of ["src/index", "settings", "large/small"]) write(path, "1");
  write("large/big", "x".repeat(2_000_000));
  chownSync(join(cwd, "large/big"), 33, 33);
  const deploy = async (expectedExitCode = 0): Promise<string> => {
    const { exitCode, stdout, stderr } = await coordinator.cli(["deploy"], { cwd });
    expect(exitCode, stderr).toBe(expectedExitCode);
    return stdout + stderr;
  };
  const env = { ...coordinator.environment, PATH: `${coordinator.dataDir}:${process.env["PATH"]}` };
  return { write, deploy, paste: (command: string) => runOrThrow(["sh", "-c", command], { cwd, env }) };
}

test.each(["n1", "n2"])(
  "on %s, files and nested folders are writable, and edits arrive beside what a task writes",
  async (node) => {
    const { write, deploy, paste } = projectOn(node);
    const app = `${node}_app`;
    const read = () => inside(app, "cat", "/src/index", "/src/settings", "/large/small");
    await deploy();
    expect(await read()).toBe("111");
    expect(await inside(app, "stat", "-c", "%u %s", "/large/big")).toBe("33 2000000");
    await inside(app, "cp", "/src/index", "/data/uploads/first");
    expect(await inside(`${node}_web`, "cat", "/uploads/first")).toBe("1");

    for (const path of ["src/index", "settings", "large/small"]) write(path, "2");
    const edited = await deploy();
    expect(await read(), edited).toBe("222");
    expect(await cluster.coordinator.must(["volume", "ls"]), edited).not.toContain("replaced");
    expect(await deploy()).toContain("nothing to change");

    await inside(app, "dd", "if=/data/uploads/first", "of=/src/settings");
    await inside(app, "touch", "/src/installed");
    await cluster.coordinator.must(["service", "restart", app]);
    for (const path of ["src/index", "settings"]) write(path, "3");
    const refused = await deploy(4);
    expect(refused).toContain("both you and a task have changed './settings'");
    expect(await read()).toBe("212");
    for (const [command] of refused.matchAll(/(?<=run this first: ).*/g)) await paste(command);
    await deploy();
    expect(await read()).toBe("332");
    expect(await inside(app, "ls", "/src")).toContain("installed");
    expect(await deploy()).toContain("nothing to change");
    await new LabStack(cluster, node).remove();
  },
);

test("an image's volume outlasts updates, stops and a crash, and several replicas still fail over", async () => {
  const { coordinator } = cluster;
  const shop = new LabStack(cluster, "shop");
  for (const node of cluster.nodes) {
    await lab.on(node, `docker create --name base ${shop.image("v1")}`);
    await lab.on(node, "docker commit --change 'VOLUME /state' base stateful");
  }
  const services = (VERSION: string) => {
    const one = { image: "stateful", stop_grace_period: "1s", environment: { VERSION } };
    return { one, two: { ...one, deploy: { replicas: 2 }, "x-davit": { unpinned: ["/typo"] } } };
  };
  const { stderr } = await shop.deploy(services("1"));
  expect(stderr).toContain("/typo in x-davit.unpinned has no effect");
  expect(stderr).toMatch(/shop_one has data.*x-davit.unpinned: \[\/state\]/);
  const tasks = ["shop_one.1", "shop_two.1", "shop_two.2"];
  for (const task of tasks) await inside(task, "touch", `/state/${task}`);
  await shop.mustDeploy(services("2"));
  for (const command of ["restart", "stop", "start"]) await coordinator.must([command, "-p", "shop"]);
  for (const task of tasks) expect(await inside(task, "ls", "/state")).toBe(task);

  const node = (await shop.tasks("one"))[0]?.node ?? "";
  const others = cluster.nodes.filter((name) => name !== node);
  await lab.crash(node);
  await shop.untilHealthy("two", 2, others);
  expect((await shop.tasks("one")).map((task) => task.node)).toEqual([node]);
  await lab.start(node);
  await lab.wait(node);
  await shop.untilHealthy("one", 1);
  expect(await inside("shop_one", "ls", "/state")).toBe("shop_one.1");
});

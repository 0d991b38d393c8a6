// Tests on real hosts that services stay with the host folders that they write to, and that one with Docker's socket
// stays with the services that it must see.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, joinNodes, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3, registry: true });
});
afterAll(() => cluster.down());

async function nodesOf(stack: LabStack, ...services: readonly string[]): Promise<readonly string[]> {
  const tasks = (await Promise.all(services.map((service) => stack.tasks(service)))).flat();
  return [...new Set(tasks.flatMap(({ node }) => node ?? []))];
}

test("a file in a host folder stays in sight over an update, a reboot, a crash, a drain and a removal of the stack", async () => {
  const [stack, { coordinator }] = [new LabStack(cluster, "files"), cluster];
  const base = { image: stack.image("v1"), stop_grace_period: "1s" };
  const services = {
    db: { ...base, volumes: ["/srv/db:/data"] },
    web: { ...base, volumes: ["/srv/db:/data:ro"] },
    watcher: { ...base, volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"] },
  };
  const expectFile = async (): Promise<void> => {
    for (const name of ["db", "web"]) {
      await stack.untilHealthy(name, 1);
      expect(await coordinator.must(["service", "exec", `files_${name}`, "--", "busybox", "ls", "/data"])).toContain(
        "stored",
      );
    }
    await waitUntil(
      "all run on one node",
      120_000,
      async () => (await nodesOf(stack, "db", "web", "watcher")).length === 1,
    );
  };
  expect(await stack.deploy(services)).toMatchObject({
    exitCode: 0,
    stderr: expect.stringContaining("x-davit.unpinned: [/data]"),
  });
  await coordinator.must(["service", "exec", "files_db", "--", "busybox", "touch", "/data/stored"]);
  const [home = ""] = await nodesOf(stack, "db");
  await stack.mustDeploy({ ...services, db: { ...services.db, image: stack.image("v2") } });
  await expectFile();

  await lab.reboot(home);
  await coordinator.untilConnected();
  await expectFile();

  await lab.crash(home);
  await stack.untilReason("db", /folder \/srv\/db: its data is on/);
  await stack.untilHealthy(
    "watcher",
    1,
    cluster.nodes.filter((node) => node !== home),
  );
  await lab.start(home);
  await lab.wait(home);
  await coordinator.untilConnected();
  await expectFile();

  expect(await coordinator.must(["node", "drain", home, "--yes"])).toContain(
    "still has the folders of files_db, files_web",
  );
  await stack.remove();
  await stack.deploy(services, ["--detach"]);
  await stack.untilReason("db", /which is draining/);
  await coordinator.must(["node", "activate", home]);
  await expectFile();

  await coordinator.must(["node", "rm", home, "--volumes", "--yes"]);
  await stack.untilReason("db", /which was removed/);
  await joinNodes(lab, coordinator, [home]);
  await expectFile();

  await lab.crash(home);
  await stack.untilReason("db", /which is down/);
  const deploy = { placement: { constraints: [`node.hostname != ${home}`] } };
  const elsewhere = { ...services, db: { ...services.db, deploy } };
  expect((await stack.deploy(elsewhere)).stderr).toContain("would start without the files in /srv/db");
  expect((await stack.deploy(elsewhere, ["--yes"])).exitCode).toBe(0);
  await stack.untilHealthy("web", 1, await nodesOf(stack, "db").then((nodes) => nodes.filter((node) => node !== home)));
}, 480_000);

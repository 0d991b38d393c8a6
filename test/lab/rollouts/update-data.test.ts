// Tests what counts as data on real hosts: when a failed update goes back, when two tasks may overlap, and which tasks
// preemption spares.

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  copyFileSync(lab.pathOf("n1", "/usr/bin/docker"), join(cluster.coordinator.dataDir, "docker"));
  await lab.on("n1", `docker commit --change 'VOLUME /data' $(docker create ${lab.registry}/web:v1) stateful`);
});
afterAll(() => cluster.down());

function deploy(project: ProjectFolder, services: object, flags = ""): Promise<string> {
  project.write("compose.yaml", { services, volumes: { data: {} } });
  return project.must(`davit deploy ${flags}`);
}

describe("a new version that exits", () => {
  test("the old one returns by itself, although the entry point has copied its default files again", async () => {
    const wiki = new ProjectFolder(cluster, "wiki");
    const ingress = [{ host: "wiki.test", port: 8080 }];
    const web = { build: ".", init: true, volumes: ["./storage:/storage"], "x-davit": { ingress } };
    wiki.write("compose.yaml", { services: { web } });
    const release = (option: string) => {
      const lines = [
        `FROM ${wiki.image("v1")}`,
        "RUN busybox mkdir -p /defaults/conf && echo hello >/defaults/index.html && echo deny >/defaults/conf/.htaccess",
        `CMD busybox cp -r /defaults/. /storage && exec httpd ${option} -f -p 8080 -h /storage`,
      ];
      wiki.write("Dockerfile", lines.join("\n"));
      return wiki.run(`DOCKER_HOST=unix://${lab.engineSocket("n1")} davit deploy --build --wait-monitor 2>&1`);
    };
    expect(await release("")).toMatchObject({ exitCode: 0 });
    await wiki.must("davit exec web sh -c 'echo mine > /storage/page'");
    const { exitCode, stdout } = await release("--unknown");
    expect(exitCode, stdout).toBe(6);
    expect(stdout).toContain("rolled back");
    await wiki.untilHealthy("web", 1);
    expect(await wiki.must("davit exec web wget -qO- http://127.0.0.1:8080/page")).toBe("mine");
  });

  /** Returns what the failed deployment says. */
  async function failAfter(project: ProjectFolder, script: string): Promise<string> {
    const db = { image: project.image("v1"), volumes: ["data:/data"] };
    await deploy(project, { db }, "--wait-monitor");
    await project.must("davit exec db sh -c 'echo 17 > /data/PG_VERSION'");
    const failing = { ...db, image: project.image("v2"), command: ["sh", "-c", `${script}; exit 1`] };
    return await deploy(project, { db: failing }, "--wait-monitor; [ $? = 6 ]");
  }

  test("the old one returns by itself after the new one has created empty folders", async () => {
    const project = new ProjectFolder(cluster, "empty");
    expect(await failAfter(project, "busybox mkdir -p /data/18/docker")).toContain("rolled back");
    await project.untilHealthy("db", 1);
    expect(await project.must("davit exec db ls /data/18")).toBe("docker");
  });

  test.each([
    ["rewritten", "echo 18 > /data/PG_VERSION", "/data/PG_VERSION"],
    ["filled", "busybox mkdir -p /data/18/docker; touch /data/18/docker/base", "/data/18/docker/base"],
  ])("the update pauses if the data was %s", async (name, script, path) => {
    const project = new ProjectFolder(cluster, name);
    expect(await failAfter(project, script)).toContain(`did not go back to version 1, because ${path} has changed`);
    await project.remove();
  });

  test("a stop ends the restarts of a paused update, and a rollback and a start bring the old version back", async () => {
    const project = new ProjectFolder(cluster, "stopped");
    await failAfter(project, "echo started >> /data/log");
    await project.must("davit stop db");
    expect(await lab.containers("n1", "davit.stack=stopped")).toEqual([]);
    await project.must("davit rollback && davit start db");
    await project.untilHealthy("db", 1);
    expect(await project.must("davit exec db sh -c 'echo $WEB_VERSION; cat /data/PG_VERSION'")).toBe("v1\n17");
    await project.remove();
  });
});

test("blue-green updates with a host's folder or an image's volume are accepted with a warning", async () => {
  const project = new ProjectFolder(cluster, "both");
  const keys = { "x-davit": { update: { strategy: "blue-green" } } };
  const said = await deploy(project, {
    folder: { ...keys, image: project.image("v1"), volumes: ["/srv/both:/data"] },
    image: { ...keys, image: "stateful" },
  });
  expect(said).toContain(
    "both_folder: blue-green updates run old and new tasks side by side, and both write to /srv/both",
  );
  expect(said).toContain("both_image: each new task starts without the data in its image's volume /data");
});

test("with only rollback_config.order: start-first, an image's volume outlasts an update and its rollback", async () => {
  const project = new ProjectFolder(cluster, "kept");
  const db = { image: "stateful", deploy: { rollback_config: { order: "start-first" } } };
  await deploy(project, { db });
  await project.must("davit exec db sh -c 'echo first > /data/file'");
  expect(await deploy(project, { db: { ...db, environment: { RELEASE: "2" } } })).not.toContain("starts without");
  await project.must("davit exec db sh -c 'echo second >> /data/file'");
  expect(await project.must("davit rollback")).toContain("stops first despite start-first");
  expect(await project.must("davit exec db cat /data/file")).toBe("first\nsecond");
});

test("preemption spares tasks with a host's folder or an image's volume, and stops one whose data is unpinned", async () => {
  const project = new ProjectFolder(cluster, "full");
  await project.must("davit node update n1 --generic licence=3");
  const resources = {
    reservations: { generic_resources: [{ discrete_resource_spec: { kind: "licence", value: 1 } }] },
  };
  const plain = { image: project.image("v1"), deploy: { resources } };
  const services = {
    folder: { ...plain, volumes: ["/srv/full:/data"] },
    image: { ...plain, image: "stateful" },
    cache: { ...plain, image: "stateful", "x-davit": { unpinned: ["/data"] } },
  };
  await deploy(project, services);
  const withData = () => Promise.all([project.containers("folder"), project.containers("image")]);
  const before = await withData();
  const urgent = { ...plain, deploy: { resources, replicas: 3 }, "x-davit": { priority: 100, preempt: true } };
  await deploy(project, { ...services, urgent }, "--detach");
  await project.untilHealthy("urgent", 1);
  await project.untilRunning("cache", 0, 30_000);
  await project.untilReason("urgent", /licence/);
  expect(await withData()).toEqual(before);
});

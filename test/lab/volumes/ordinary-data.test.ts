// Deploys ordinary files that the guards for data could harm. None may be refused, wait or lose a file. With
// DAVIT_BINARY, the last release passes these tests too.

import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const lab = testLab();
const image = `${lab.registry}/web:v1`;
const ON_N2 = { placement: { constraints: ["node.hostname == n2"] } };
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await pushImages(lab, "/apps:redis-1");
});
afterAll(() => cluster.down());

async function deploy(name: string, services: object, volumes: object = {}) {
  const project = new ProjectFolder(cluster, name);
  project.write("compose.yaml", { services, volumes });
  await project.must("davit deploy");
  return project;
}

test("folders that were emptied, copied, never used or declared unimportant keep no task waiting", async () => {
  const names = ["queue", "copied", "unused", "cache"];
  const web = (name: string) => ({ image, volumes: [`/srv/${name}:/data`], deploy: ON_N2 });
  const services = Object.fromEntries(names.map((name) => [name, web(name)]));
  const project = await deploy("folders", {
    ...services,
    cache: { ...web("cache"), "x-davit": { unpinned: ["/data"] } },
  });
  await lab.on("n2", "cd /srv && touch queue/job copied/photo cache/page");
  await project.must("davit restart");
  await lab.on("n2", "cd /srv && rm -r queue/job unused cache && cp -a copied new && rm -r copied && mv new copied");
  await lab.reboot("n2");
  for (const name of names) await project.untilHealthy(name, 1);
  expect(await project.must("davit exec copied ls /data")).toBe("photo");
});

test("folders that every host has, or that are only read, leave the placement alone", async () => {
  for (const node of cluster.nodes) await lab.on(node, "mkdir -p /var/log/app && echo line >/var/log/app/log");
  await lab.on("n1", "mkdir -p /srv/fonts /tmp/work && touch /srv/fonts/font /tmp/work/file");
  const project = await deploy("placed", {
    logger: { image, volumes: ["/var/log/app:/logs"], deploy: ON_N2 },
    reader: { image, volumes: ["/srv/fonts:/fonts:ro", "/tmp/work:/work"], deploy: ON_N2 },
    shipper: { image, volumes: ["/var/log/app:/logs"], deploy: { mode: "global" } },
  });
  await project.untilHealthy("shipper", 2);
  expect([await project.nodeOf("logger"), await project.nodeOf("reader")]).toEqual(["n2", "n2"]);
});

test("replicas that share a new volume all start, also workers and those whose check needs the others", async () => {
  const shared = (volume: string) => ({ image, volumes: [`${volume}:/data`], deploy: { replicas: 3 } });
  const worker = {
    ...shared("work"),
    image: `${lab.registry}/apps:redis-1`,
    entrypoint: ["sleep", "600"],
    stop_signal: "SIGKILL",
  };
  const healthcheck = { test: "touch /data/$$SLOT; [ -e /data/1 ] && [ -e /data/2 ]", interval: "2s", retries: 10 };
  const quorum = {
    ...worker,
    ...shared("peers"),
    image: worker.image,
    environment: { SLOT: "{{.Task.Slot}}" },
    healthcheck,
  };
  const project = await deploy(
    "shared",
    { web: shared("uploads"), worker, quorum },
    { uploads: {}, work: {}, peers: {} },
  );
  for (const name of ["web", "worker", "quorum"]) await project.untilHealthy(name, 3);
  expect(await project.must("davit exec quorum ls /data")).toBe("1\n2\n3");
});

test("a further volume, a new image and a container that only reads need no consent", async () => {
  const redis = (version: number) => ({ image: `${lab.registry}/apps:redis-${version}`, deploy: ON_N2 });
  await lab.on("n2", `docker run -d -v files:/files:ro ${image}`);
  const volumes = { data: {}, files: { external: true } };
  const first = await deploy("edits", { db: { ...redis(1), volumes: ["data:/data"] } }, volumes);
  await first.must("davit exec db redis-cli set key precious && davit down");
  await deploy("edits", { db: { ...redis(1), volumes: ["data:/data", "files:/files"] } }, volumes);
  const project = await deploy("edits", { db: { ...redis(2), volumes: ["data:/data", "files:/files"] } }, volumes);
  expect(await project.must("davit exec db redis-cli get key")).toBe("precious");
});

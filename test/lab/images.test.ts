// Tests image distribution without a registry on real hosts. n1 runs Docker 20.10, n2 a newer Docker, and n3 the newer
// Docker with containerd's image store. The user's Docker engine runs on a host outside the cluster.

import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { PushedImage } from "../../src/cli/image/upload.ts";
import type { ImageView } from "../../src/contract/images.ts";
import { type Cluster, startCluster, waitUntil } from "./cluster.ts";
import { testLab } from "./lab.ts";
import { fetchTaskPage, LabStack } from "./stack.ts";

const lab = testLab();
const USER = "n4";
const LAYER_BYTES = 2_000_000;
let cluster: Cluster;
let shop: LabStack;
let folder: string;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3, newer: 2 });
  shop = new LabStack(cluster, "shop");
  await lab.add(USER, "ready");
  await lab.on(
    "n3",
    `f=/etc/docker/daemon.json; store='"features":{"containerd-snapshotter":true}'
    if grep -qs '"' $f; then sed -i "0,/{/s//{$store,/" $f; else echo "{$store}" > $f; fi
    systemctl restart docker && docker info | grep io.containerd.snapshotter`,
  );
  folder = join(cluster.coordinator.dataDir, "shop");
  mkdirSync(folder);
  writeFileSync(
    join(folder, "compose.yaml"),
    "services: {web: {build: ., deploy: {mode: global, update_config: {parallelism: 3}}}}",
  );
  writeFileSync(join(folder, "docker"), `#!/bin/sh\nexec ssh -F ${lab.directory}/ssh/config $ENGINE docker "$@"\n`, {
    mode: 0o755,
  });
  await lab.on(USER, `mkdir -p ${folder} && head -c 10000000 /dev/urandom > ${folder}/base`);
});
afterAll(() => cluster.down());

function davit(argv: readonly string[], ENGINE = USER) {
  return cluster.coordinator.must(argv, { cwd: folder, env: { ENGINE, PATH: `${folder}:${process.env["PATH"]}` } });
}

async function push(name: string, engine = USER) {
  return (
    (JSON.parse(await davit(["image", "push", name, "--json"], engine)) as PushedImage[])[0] ?? expect.fail("no image")
  );
}

function edit(version: string, bytes = LAYER_BYTES) {
  const file = `FROM ${shop.image("v1")}\nCOPY base /\nCOPY app /\nENV WEB_VERSION=${version}`;
  return lab.on(USER, `cd ${folder} && head -c ${bytes} /dev/urandom > app && echo '${file}' > Dockerfile`);
}

async function versions() {
  const pages = await Promise.all((await shop.tasks("web")).map((task) => fetchTaskPage(cluster, task)));
  return pages.map((page) => /version=(\w+)/.exec(page)?.[1]);
}

const storedOn = (node: string) =>
  lab.on(node, "docker images --format '{{.Repository}}:{{.Tag}}' | grep ^davit.invalid/ || true");
const stored = () => join(cluster.coordinator.dataDir, "images");

/** Deletes a node's containers and images, as `docker system prune` on a stopped host would. */
function loseImages(node: string) {
  return lab.on(
    node,
    "systemctl stop davit-agent; docker rm -f $(docker ps -aq); docker image prune -af; systemctl start davit-agent",
  );
}

test("deploy --build runs an image on all nodes, an update sends only the changed layer, and a rollback restores the old image", async () => {
  await edit("one");
  await davit(["deploy", "--build"]);
  expect(await versions()).toEqual(["one", "one", "one"]);
  expect(await davit(["deploy", "--build"])).toContain("nothing to change");

  await edit("two");
  await lab.on(USER, `docker build -q --platform linux/amd64 -t shop_web ${folder}`);
  const { sentBytes } = await push("shop_web");
  await davit(["deploy"]);
  expect(await versions()).toEqual(["two", "two", "two"]);
  const toNodes = [...cluster.coordinator.log.matchAll(/sentBytes\W+(\d+)/g)]
    .slice(3)
    .map(([, bytes]) => Number(bytes));
  const ratios = [sentBytes, ...toNodes].map((bytes) => bytes / LAYER_BYTES);
  process.stdout.write(`bytes sent, as a ratio to the changed layer: ${ratios.join(" ")}\n`);
  expect(ratios.map((ratio) => ratio > 1 && ratio <= 1.05)).toEqual([true, true, true, true]);

  await davit(["service", "rollback", "shop_web"]);
  expect(await versions()).toEqual(["one", "one", "one"]);
});

test("while the coordinator is down, nodes fetch an image from each other, even if their Docker engines use different image stores", async () => {
  await cluster.coordinator.kill();
  try {
    for (const nodes of [["n1", "n2"], ["n3"]]) {
      await Promise.all(nodes.map(loseImages));
      await shop.untilRunning("web", 3, 90_000);
      for (const node of nodes)
        expect(await lab.on(node, "journalctl -u davit-agent")).toContain("fetched an image from another node");
    }
  } finally {
    await cluster.coordinator.start();
  }
});

test("when the coordinator has lost image layers, `image ls` reports them, and nodes fetch the image from each other", async () => {
  rmSync(stored(), { recursive: true });
  expect(await davit(["image", "ls"])).toContain("not on the coordinator");
  await loseImages("n2");
  await shop.untilRunning("web", 3, 90_000);
});

test("an image has the same digest whichever Docker engine it is pushed from", async () => {
  const digests = new Set<string>();
  for (const node of cluster.nodes) {
    await lab.on(node, `docker pull -q ${shop.image("v2")}`);
    digests.add((await push(shop.image("v2"), node)).digest);
  }
  expect(digests.size).toBe(1);
});

test("an image push resumes automatically after the coordinator is killed in the middle of a layer", async () => {
  const largeBytes = 100_000_000;
  await edit("large", largeBytes);
  await lab.on(USER, `docker build -q -t large ${folder}`);
  const pushing = push("large");
  const arrived = (name: string) => statSync(join(stored(), name), { throwIfNoEntry: false })?.size ?? 0;
  await waitUntil("a good part has arrived", 120_000, () =>
    readdirSync(stored()).some((name) => arrived(name) > largeBytes * 0.4),
  );
  await cluster.coordinator.kill();
  await cluster.coordinator.start();
  expect((await pushing).sentBytes).toBeLessThan(largeBytes * 1.4);
  await davit(["service", "update", "shop_web", "--image", "large"]);
  expect(await versions()).toEqual(["large", "large", "large"]);
});

test("removing unused images deletes them from the coordinator and all nodes", async () => {
  await shop.remove();
  const images = await cluster.coordinator.json<ImageView[]>(["image", "ls"]);
  await davit(["image", "rm", ...new Set(images.map(({ name }) => name))]);
  await waitUntil("no image is left", 90_000, async () => {
    return [...(await Promise.all(cluster.nodes.map(storedOn))), ...readdirSync(stored())].join("") === "";
  });
  expect(await lab.on("n1", `docker images -q ${shop.image("v2")}`)).not.toBe("");
});

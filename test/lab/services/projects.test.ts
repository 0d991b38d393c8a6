// Tests on real hosts that projects with the same folder name stay apart, and that a site's server code stays private.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, sharedCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const PORT = 8_097;

const lab = testLab();
let cluster: Cluster;
let root: string;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  root = mkdtempSync(join(lab.directory, "projects-"));
});
afterAll(async () => {
  rmSync(root, { recursive: true, force: true });
  await cluster.down();
});

function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

function davit(folder: string, line: string, stdin = ""): Promise<string> {
  return cluster.coordinator.must(line.split(" "), { cwd: join(root, folder), stdin });
}

function composeFile(app: string, tag: "v1" | "v2"): string {
  const service = { image: new LabStack(cluster, "docker").image(tag), stop_grace_period: "1s" };
  return JSON.stringify({
    services: { [app]: service, db: { ...service, volumes: ["data:/data"] } },
    volumes: { data: {} },
  });
}

test("a second project in a folder named docker can neither take nor delete the first one's data", async () => {
  write("shop/docker/compose.yaml", composeFile("shop", "v1"));
  write("blog/docker/compose.yaml", composeFile("blog", "v2"));
  await davit("shop/docker", "deploy");
  await davit("shop/docker", "exec db touch /data/orders");
  await expect(davit("blog/docker", "deploy")).rejects.toThrow("--name blog");
  await expect(davit("blog/docker", "down -v -y")).rejects.toThrow("another project");
  expect(await davit("shop/docker", "exec db ls /data")).toContain("orders");
  expect(await davit("shop/docker", "down -v -f -", composeFile("shop", "v1"))).toContain("- volume docker_data");
});

test("a second site in a folder named dist does not replace the first, and its server code is not served", async () => {
  for (const name of ["shop", "blog"]) write(`${name}/dist/index.html`, name);
  await davit("shop", "function deploy dist --host shop.test");
  const deployBlog = `function deploy dist --host blog.test --publish ${PORT}`;
  await expect(davit("blog", deployBlog)).rejects.toThrow("--name blog");
  const paths = ["api/hello.js", "netlify/functions/hi.mjs"];
  for (const path of paths) write(`blog/dist/${path}`, "export default (req, res) => res.json({});");
  write("blog/dist/api/data.json", "{}");
  await expect(davit("blog", `${deployBlog} --name blog`)).rejects.toThrow("--files none");
  await davit("blog", `${deployBlog} --name blog --files none`);
  const statusOf = async (path: string): Promise<number> =>
    (await fetch(`http://${lab.ip("n1")}:${PORT}/${path}`, { keepalive: false })).status;
  expect(await Promise.all([...paths, "api/data.json"].map(statusOf))).toEqual([404, 404, 200]);
  expect(await davit(".", "function ls")).toMatch(/dist +1\/1 +1 +https:\/\/shop.test/);
  await davit(".", "function rm dist blog");
});

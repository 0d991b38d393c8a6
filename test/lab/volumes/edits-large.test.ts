// Tests on a real host how edits arrive in a folder with thousands of files, to which tasks have written.

import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ALARM, COMMIT, DEPLOY, page, phpSite } from "./php-site.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  await pushImages(lab, "/apps:php-");
});
afterAll(() => cluster.down());

test("an agent that is killed in the middle of a merge ends it", async () => {
  const paths = Array.from({ length: 3_000 }, (_, index) => `app/lib/${index}`);
  const { site, inTask } = phpSite(cluster, "killed", ["./app:/var/www"], { "app/index.php": page("1") });
  for (const path of paths) site.write(path, "first\n");
  await site.must(DEPLOY);
  await inTask("echo cached > cache");
  for (const path of paths) site.write(path, "second\n");
  // The host freezes its agent as soon as one file has changed, and counts the changed ones.
  const kill = `cd $(docker volume inspect -f '{{.Mountpoint}}' killed_app) && pid=$(systemctl show -p MainPID --value davit-agent)
    until read -r line < lib/0 && [ "$line" = second ]; do :; done; kill -STOP $pid; grep -rl second lib | wc -l; kill -KILL $pid`;
  const [changed, output] = await Promise.all([lab.on("n1", kill), site.must(DEPLOY)]);
  expect(Number(changed)).toBeLessThan(paths.length);
  expect(output).not.toMatch(ALARM);
  expect(await inTask("cat cache; cat lib/* | uniq -c | xargs")).toBe(`cached\n${paths.length} second`);
  await site.remove();
});

test("an edit arrives beside more data than davit reads of a volume, and little is uploaded for it", async () => {
  const { site, inTask } = phpSite(cluster, "heavy", ["./app:/var/www"], { "app/index.php": page("1") });
  for (let index = 0; index < 10_000; index++)
    site.write(`app/vendor/${index % 500}/${index}.php`, randomBytes(2_500).toHex());
  await site.must(`${COMMIT} && ${DEPLOY}`);
  await inTask(
    "mkdir a-uploads && truncate -s 199M a-uploads/1 a-uploads/2 && seq 20000 | (cd a-uploads; xargs touch)",
  );
  for (const version of ["2", "3"]) {
    site.write("app/index.php", page(version));
    const output = await site.must(DEPLOY);
    expect(output).not.toMatch(ALARM);
    expect(Number(/([\d.]+) MiB sent/.exec(output)?.[1] ?? 0)).toBeLessThan(5);
    expect(await inTask("php index.php")).toBe(`${version};`);
  }
  await site.remove();
});

// Tests what a deployment sends to a folder that a task has written to, and what it says. Uses real files and Git.

import { execSync } from "node:child_process";
import { truncateSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { blobsOf } from "#core/model/services/image.ts";
import { localProject } from "#test/cli/local-project.ts";
import { type Files, listed } from "#test/core/volumes/file-trees.ts";

const COMPOSE = "name: shop\nservices: {web: {image: web, restart: always, volumes: ['./app:/app']}}";
const EDIT = "gets the edited files";

/** `onNode` tells what the node has beside a cache. */
async function deployed(files: Files, isCommitted = true) {
  const inApp = Object.entries(files).map(([path, text]) => [`app/${path}`, text] as const);
  const shop = await localProject("", { "compose.yaml": COMPOSE, ...Object.fromEntries(inApp) });
  const commit = (release: string): void => {
    execSync("git init -q && git add -A app", { cwd: shop.cwd });
    shop.commit(release);
  };
  if (isCommitted) commit("first");
  await shop.davit("deploy --detach");
  shop.backend.clusterRepository.createVolumes();
  const onNode = (now: Files) => shop.backend.writtenFiles.set("shop_app", listed({ ...now, cache: "task" }));
  onNode(files);
  const sentPaths = async () =>
    (await shop.client("GET /v1/volumes/{ref}/sent-files", { ref: "shop_app" })).files.map(({ path }) => path).sort();
  return { ...shop, commit, onNode, sentPaths, deploy: async () => (await shop.davit("deploy --detach")).said };
}

test("a file that was deployed before it was added to Git is deleted with its removal from Git", async () => {
  const { cwd, commit, deploy, sentPaths } = await deployed({ index: "1", old: "1" }, false);
  commit("first");
  execSync("git rm -q app/old", { cwd });
  commit("second");
  expect(await deploy()).toContain(EDIT);
  expect(await sentPaths()).toEqual(["index"]);
});

test("a database that makes a folder too large does not keep the code beside it back", async () => {
  const { cwd, write, deploy, sentPaths } = await deployed({ index: "1" });
  for (const path of ["index", "pg/PG_VERSION", "pg/global/big"]) write(`app/${path}`, "2");
  truncateSync(join(cwd, "app/pg/global/big"), 200 * 1_048_576);
  const output = await deploy();
  expect([output.includes(EDIT), output.includes("changes of"), await sentPaths()]).toEqual([true, false, ["index"]]);
});

test("a folder that is too large gets a warning, unless Git ignores it", async () => {
  const { cwd, write, deploy } = await deployed({ index: "1" }, false);
  truncateSync(join(cwd, "app/index"), 200 * 1_048_576);
  expect(await deploy()).toContain("your changes of './app' are not sent: it is too large");
  write(".gitignore", "app/");
  expect(await deploy()).not.toContain("changes of");
});

test.each([
  ["first", "1"],
  ["edited", "2"],
])("the %s files that a restored coordinator has lost are sent again, and replace no task", async (_, index) => {
  const library = Object.fromEntries(Array.from({ length: 250 }, (_item, name) => [`lib/${name}`, "1"]));
  const { backend, write, deploy, onNode, sentPaths } = await deployed({ ...library, index: "1" });
  write("app/index", index);
  await deploy();
  onNode({ ...library, index });
  for (const { digest } of backend.model.state.image.values().flatMap(blobsOf)) await backend.blobs.discard(digest);
  await expect(sentPaths()).rejects.toThrow("no longer has the files");
  expect(await deploy()).not.toContain("service shop_web");
  expect(await sentPaths()).toHaveLength(252);
});

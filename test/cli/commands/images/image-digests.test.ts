// Tests that a service version runs one digest of its tag, when that digest changes, and the warning about an image's
// own volumes.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { DigestAdoptionController } from "#coordinator/images/digest-adoption-controller.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { serve, until } from "#test/api/serving.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { Harness } from "../../harness.ts";

const TAG = "registry.test/web:1";
const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`;
const twice = (digit: string) => [`${TAG}@${digestOf(digit)}`, `${TAG}@${digestOf(digit)}`];

async function shop(keys = "") {
  const { client, backend } = await serve();
  const { model } = backend;
  for (const name of ["n1", "n2"]) model.node(name);
  const cwd = mkdtempSync(join(tmpdir(), "davit-digests-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const edit = (text: string) =>
    writeFileSync(join(cwd, "compose.yaml"), `name: shop\nservices:\n  web: {image: '${TAG}', scale: 2, ${text}}`);
  edit(keys);
  const tasks = () => [...model.state.task.values()].filter(({ desired }) => desired === "running");
  const run = async (...argv: string[]) => {
    const cli = new Harness({ client, cwd });
    const code = await cli.run(...argv);
    backend.run(40_000);
    for (const status of model.state.taskStatus.values())
      model.state.taskStatus.set(status.id, { ...status, containerId: status.id });
    return { code, output: cli.screen };
  };
  return {
    backend,
    client,
    cwd,
    edit,
    run,
    deploy: (...flags: string[]) => run("deploy", "--detach", ...flags),
    push: (digit: string) => (backend.registry = new Map([[TAG, digestOf(digit)]])),
    images: () => tasks().map((task) => taskAssignment(model.state, task).container.image),
    taskIds: () => tasks().map(({ id }) => id),
  };
}

test("all tasks of a service version use the same image digest until `deploy --pull`, and a rollback restores the earlier digest", async () => {
  const { deploy, push, images, run, edit, taskIds } = await shop();
  push("a");
  await deploy();
  push("b");
  expect((await deploy()).output).toContain("nothing to change");
  edit("environment: [A=1]");
  await deploy();
  expect(images()).toEqual(twice("a"));
  expect((await run("image", "outdated")).output).toMatch(/shop_web +\S+ +a{12} +b{12}/);
  expect((await deploy("--pull", "--dry-run")).output).toContain(`${TAG}@aaaaaaaaaaaa → ${TAG}@bbbbbbbbbbbb`);
  const before = taskIds();
  await deploy("--pull");
  expect(images()).toEqual(twice("b"));
  expect(taskIds().filter((id) => before.includes(id))).toEqual([]);
  expect((await deploy("--pull")).output).toContain("nothing to change");
  expect((await run("image", "outdated")).output).toContain("no newer image was found; services checked: 1");
  expect((await run("stack", "rollback", "--dry-run")).output).toContain(`${TAG}@bbbbbbbbbbbb → ${TAG}@aaaaaaaaaaaa`);
  await run("service", "rollback", "shop_web", "--detach");
  expect(images()).toEqual(twice("a"));
});

test("with pull_policy: always, an unchanged file gets the tag's new image, and scaling does not", async () => {
  const { deploy, push, images, run, taskIds, backend } = await shop("pull_policy: always");
  push("a");
  await deploy();
  const before = taskIds();
  expect((await deploy()).output).toContain("nothing to change");
  backend.registry = undefined;
  expect(await deploy()).toMatchObject({ code: 0, output: expect.stringContaining("keep their present image") });
  push("b");
  await run("service", "update", "shop_web", "--replicas", "2", "--detach");
  expect(taskIds()).toEqual(before);
  expect((await deploy()).output).toContain(`${TAG}@aaaaaaaaaaaa → ${TAG}@bbbbbbbbbbbb`);
  expect(images()).toEqual(twice("b"));
});

test("with pull_policy: always, a restart or forced update resolves the image tag again", async () => {
  const { deploy, push, images, run } = await shop("pull_policy: always");
  push("a");
  await deploy();
  push("b");
  await run("service", "restart", "shop_web", "--detach");
  expect(images()).toEqual(twice("b"));
  push("c");
  await run("service", "update", "shop_web", "--force", "--detach");
  expect(images()).toEqual(twice("c"));
});

test("davit run uses the digest of the deployed version, also after the tag has moved", async () => {
  for (const keys of ["", "pull_policy: always"]) {
    const { deploy, push, images, backend, client, cwd } = await shop(keys);
    push("a");
    await deploy();
    push("b");
    const runs = ["web", "shop_web"].map((name) => new Harness({ client, cwd }).run("run", name));
    await until(() => (backend.model.planUntilIdle(), images().length === 4));
    expect(images()).toEqual([...twice("a"), ...twice("a")]);
    await client("DELETE /v1/stacks/{name}", { name: "shop" });
    await Promise.all(runs);
  }
});

test.each(["missing", "always"])(
  "with pull_policy: %s, deploy --pull SERVICE updates only that service",
  async (policy) => {
    const { deploy, push, images, edit } = await shop();
    edit(`pull_policy: ${policy}}\n  worker: {image: '${TAG}', pull_policy: ${policy}`);
    push("a");
    await deploy();
    push("b");
    expect((await deploy("worker")).output).toContain(policy === "always" ? "shop: 1 change" : "nothing to change");
    await deploy("--pull", "always", "worker");
    expect(images().toSorted()).toEqual([...twice("a"), `${TAG}@${digestOf("b")}`]);
  },
);

test("a registry that is down blocks no deployment, but --pull and `image outdated` fail", async () => {
  const { deploy, push, images, run, edit, backend } = await shop("pull_policy: always");
  push("a");
  await deploy();
  backend.registry = undefined;
  edit("pull_policy: always, environment: [A=1]");
  expect(await deploy()).toMatchObject({ code: 0, output: expect.stringContaining("cannot look for a newer") });
  expect(images()).toEqual(twice("a"));
  expect(await deploy("--pull")).toMatchObject({ code: 5, output: expect.stringContaining("connection refused") });
  expect((await run("image", "outdated")).code).toBe(5);
});

test("while the registry is down, switching a service back to the image tag that is still running keeps that tag's digest", async () => {
  const { deploy, push, images, run, backend } = await shop("deploy: {update_config: {order: start-first}}");
  push("a");
  await deploy();
  backend.registry = undefined;
  backend.model.broken.add("registry.test/web:typo");
  await run("service", "update", "shop_web", "--image", "registry.test/web:typo", "--detach");
  await deploy();
  expect(images()).toEqual(twice("a"));
});

test("a first deployment uses the image already on the nodes, and refers to it by tag alone if the image was built on a node", async () => {
  for (const digest of [{ digest: digestOf("c") }, {}]) {
    const { deploy, push, images, backend } = await shop();
    push("a");
    backend.localImageOf = () => ({ isPresent: true, volumes: [], ...digest });
    await deploy();
    expect(images()).toEqual("digest" in digest ? twice("c") : [TAG, TAG]);
  }
});

test.each([
  ["adopts the digest that all its containers run", "a", twice("a")],
  ["stays without one if its containers run different images", "c", [TAG, TAG]],
])(
  "on a redeploy that replaces no task, a service version without an image digest %s",
  async (_, digitOnN2, expected) => {
    const { deploy, push, images, taskIds, edit, backend } = await shop();
    await deploy();
    const before = taskIds();
    push("b");
    expect((await deploy()).output).toContain("nothing to change");
    backend.localImageOf = (node) => ({
      isPresent: true,
      volumes: [],
      digest: digestOf(node === "n2" ? digitOnN2 : "a"),
    });
    const clock = new FakeClock();
    const controller = new DigestAdoptionController(controllerContext(clock, backend.model), backend.hosts.calls);
    controller.start();
    await clock.advance(20_000);
    await until(() => images()[0] === expected[0]);
    controller.stop();
    edit("deploy: {labels: [team=a]}");
    await deploy();
    expect([images(), taskIds()]).toEqual([expected, before]);
  },
);

test("a drain warns of each volume of the image that a task leaves behind", async () => {
  const { deploy, backend, client } = await shop("tmpfs: [/cache/]");
  await deploy();
  backend.localImageOf = () => ({ isPresent: true, volumes: ["/cache", "/state"] });
  const cli = new Harness({ client });
  await cli.run("node", "drain", "n1", "--detach");
  expect(cli.stderr).toContain("warning: shop_web: its image declares a volume at /state");
  expect(cli.stderr).not.toContain("/cache");
});

test("images that nodes with containerd's store have built are not replaced by the registry's image of that tag", async () => {
  const { backend, deploy, push, images } = await shop();
  push("a");
  const [first] = backend.model.state.node.keys();
  backend.missingDigests.add(digestOf("b"));
  backend.localImageOf = (id) => ({
    isPresent: true,
    digest: digestOf(id === first ? "a" : "b"),
    mayBeLocal: true,
    volumes: [],
  });
  await deploy();
  expect(images()).toEqual([TAG, TAG]);
  await deploy("--pull");
  expect(images()).toEqual(twice("a"));
});

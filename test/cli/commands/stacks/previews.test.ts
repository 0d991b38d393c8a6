// Tests what deployments from CI need: previews that remove themselves, and the Git commit of a version.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { commandContextFactory } from "#coordinator/base/command-context.ts";
import { PreviewController } from "#coordinator/scheduler/preview-controller.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createHasher } from "#system/hasher.ts";
import { createSystemRandom } from "#system/random.ts";
import { serve } from "#test/api/serving.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";
import { Harness } from "../../harness.ts";

const HOUR_MS = 3_600_000;
const WITH_VOLUMES = `services: {web: {image: web:v1, volumes: ["data:/data", "media:/media"]}}
volumes: {data: {}, media: {external: true}}`;

async function project(compose = WITH_VOLUMES) {
  const { client, backend } = await serve();
  const { model } = backend;
  const folder = mkdtempSync(join(tmpdir(), "davit-previews-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const write = (text: string) => writeFileSync(join(folder, "compose.yaml"), text);
  write(compose);
  const cli = new Harness({ client, cwd: folder, env: { PATH: process.env["PATH"] ?? "" } });
  const deploy = (name: string, ...flags: string[]) => cli.run("deploy", "--detach", "--name", name, ...flags);
  /** Runs a newly started controller from the present time on, and returns the messages of its events. */
  async function pass(ms: number) {
    const clock = new FakeClock();
    await clock.advance(model.nowMs - clock.nowMs());
    const context = controllerContext(clock, model);
    const ports = {
      clock,
      random: createSystemRandom(),
      hasher: createHasher(),
      nextRunTime: createNextRunCalculator(),
    };
    const controller = new PreviewController(context, commandContextFactory({ ...ports, hasDnsHook: false }));
    controller.start();
    await settle();
    await clock.advance(ms);
    controller.stop();
    expect(controller.status().failures).toBe(0);
    model.nowMs += ms;
    return context.events.map(({ message }) => message);
  }
  const names = () => [...model.state.service.values(), ...model.state.volume.values()].map(({ name }) => name).sort();
  return { cli, client, folder, write, deploy, pass, names };
}

test("when a preview stack expires, it is removed with its own volumes, while external volumes and other stacks stay", async () => {
  const { cli, deploy, pass, names } = await project();
  expect(await deploy("pr1", "--expires", "2h"), cli.stderr).toBe(0);
  await deploy("shop");
  expect(cli.stdout).toMatch(/pr1 is a preview: it is removed at \S+Z, and its own volumes are deleted/);
  await cli.run("stack", "ls");
  expect(cli.stdout).toMatch(/EXPIRES\npr1 .*Z\nshop [^Z]*\n$/);
  expect(await pass(2 * HOUR_MS - 1)).toEqual([]);
  expect((await pass(1))[0]).toContain("preview pr1 has expired; deleting pr1_data");
  expect(names()).toEqual(["media", "shop_data", "shop_web"]);
});

test("redeploying a preview stack keeps its expiry time, which also applies to new services, unless --expires is given", async () => {
  const { cli, write, deploy, pass, names } = await project();
  await deploy("pr1", "--expires", "1h");
  await deploy("pr1", "--expires", "2h");
  expect(cli.stdout).toContain("pr1: nothing to change");
  await pass(HOUR_MS);
  write("services: {api: {image: web:v2}}");
  await deploy("pr1", "--yes");
  expect(names()).toEqual(["media", "pr1_api", "pr1_data"]);
  await pass(HOUR_MS);
  expect(names()).toEqual(["media"]);
});

test("`--expires never` turns an expiring preview stack into an ordinary stack, which cannot become a preview again", async () => {
  const { cli, deploy, pass, names } = await project();
  await deploy("pr1", "--expires", "1h");
  expect(await deploy("pr1", "--expires", "never")).toBe(0);
  expect(cli.stderr).toContain("pr1 is no longer a preview");
  expect(await deploy("pr1", "--expires", "1h")).toBe(4);
  expect(cli.stderr).toContain("cannot make pr1 a preview: the stack exists");
  await pass(2 * HOUR_MS);
  expect(names()).toEqual(["media", "pr1_data", "pr1_web"]);
});

test("a preview stack cannot use the name of a removed stack whose volumes still exist", async () => {
  const { cli, deploy } = await project();
  await deploy("shop");
  await cli.run("stack", "rm", "shop", "--detach");
  expect(await deploy("shop", "--expires", "1h")).toBe(4);
  expect(cli.stderr).toContain("an earlier stack of that name has left behind shop_data");
});

test("a preview stack's volumes are deleted when the preview expires, even if its services were already removed", async () => {
  const { cli, deploy, pass, names } = await project();
  await deploy("pr1", "--expires", "1h");
  await cli.run("stack", "rm", "pr1", "--detach");
  await pass(HOUR_MS);
  expect(names()).toEqual(["media"]);
});

test("a preview stack's volume is not deleted on expiry if another stack mounts the volume, nor later when that other stack is removed", async () => {
  const { cli, write, deploy, pass, names } = await project();
  await deploy("pr1", "--expires", "1h");
  write('services: {job: {image: web:v1, volumes: ["pr1_data:/d"]}}\nvolumes: {pr1_data: {external: true}}');
  expect(await deploy("report"), cli.stderr).toBe(0);
  expect((await pass(HOUR_MS))[0]).toContain("these volumes stay: pr1_data");
  await cli.run("stack", "rm", "report", "--detach");
  expect(await pass(HOUR_MS)).toEqual([]);
  expect(names()).toEqual(["media", "pr1_data"]);
});

test("a preview stack is rejected if it has a volume with a fixed name, or if its expiry is not a duration", async () => {
  const { cli, deploy, names } = await project(WITH_VOLUMES.replace("data: {}", "data: {name: pgdata}"));
  expect(await deploy("pr1", "--expires", "1h")).toBe(2);
  expect(cli.stderr).toContain("its volume has the fixed name pgdata");
  for (const time of ["3", "0s", "366d"]) expect(await deploy("pr1", "--expires", time), time).toBe(2);
  expect(names()).toEqual([]);
});

test("a service version records its Git commit and author, and a new commit alone creates no new version", async () => {
  const { cli, client, folder, write, deploy } = await project("services: {web: {image: web:v1}}");
  const git = (...args: string[]) =>
    execFileSync("git", ["-c", "user.name=Test Author", "-c", "user.email=a@b.test", ...args], { cwd: folder })
      .toString()
      .trim();
  git("init", "-q");
  git("add", ".");
  git("commit", "-qm", "first");
  const first = git("rev-parse", "HEAD");
  await deploy("shop");
  git("commit", "-qm", "second", "--allow-empty");
  await deploy("shop");
  expect(cli.stdout).toContain("shop: nothing to change");
  write("services: {web: {image: web:v2}}");
  await deploy("shop");
  const { versions } = await client("GET /v1/rollouts/{ref}", { ref: "shop_web" });
  expect(versions.toSorted((a, b) => a.version - b.version).map(({ source }) => source)).toMatchObject([
    { commit: first, author: "Test Author", hasLocalChanges: false },
    { commit: git("rev-parse", "HEAD"), author: "Test Author", hasLocalChanges: true },
  ]);
  await cli.run("rollout", "history", "shop_web");
  expect(cli.stdout).toContain(`${first.slice(0, 7)} Test Author`);
  expect(cli.stdout).toContain("(modified) Test Author");
});

// Tests `deploy --build`: what is checked before a build, what the build gets, and which digest is deployed.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Harness } from "../../harness.ts";
import { user, version } from "../../image-user.ts";

test("a service with a build section but no image needs --build on its first deploy, and is then built for the nodes' platform", async () => {
  const { run, write, cwd, imageIn } = await user();
  await write(version("a"));
  writeFileSync(join(cwd, "compose.yaml"), "name: shop\nservices: {web: {build: .}}");
  writeFileSync(join(cwd, "docker"), '#!/bin/sh\necho "$@" >> calls\n[ $1 != save ] || /bin/cat app.tar', {
    mode: 0o755,
  });
  expect((await run(["deploy"])).stderr).toContain("has not been built yet");
  expect((await run(["deploy", "--build", "--dry-run"])).stdout).toContain("+ service shop_web");
  expect((await run(["deploy", "--build", "--detach"])).code).toBe(0);
  expect(await imageIn("shop")).toMatch(/^davit.invalid\/shop_web:latest-/);
  expect((await run(["deploy", "--detach"])).stdout).toContain("nothing to change");
  expect(readFileSync(join(cwd, "calls"), "utf8")).toMatch(
    new RegExp(
      `^build --tag shop_web:latest --tag (\\S+) --platform linux/amd64 ${cwd}\nimage inspect .* \\1\nsave -- \\1\nrmi --no-prune \\1\n$`,
    ),
  );
});

/** Sets up a user whose fake docker command records its calls, and fails to build NAME if the file broken-NAME exists. */
async function buildingUser(compose: string) {
  const made = await user();
  const script = '#!/bin/sh\necho "$@ $NPM_TOKEN" >> calls\n[ $1 != save ] || /bin/cat app.tar\n[ ! -e "broken-$3" ]';
  writeFileSync(join(made.cwd, "docker"), script, { mode: 0o755 });
  writeFileSync(join(made.cwd, "compose.yaml"), `name: shop\n${compose}`);
  writeFileSync(join(made.cwd, "calls"), "");
  await made.write(version("a"));
  return { ...made, calls: () => readFileSync(join(made.cwd, "calls"), "utf8") };
}

test("if one build fails, all image names keep pointing to their old images, so the next deployment without --build changes nothing", async () => {
  const { run, write, cwd } = await buildingUser("services: {web: {build: .}, worker: {build: {target: worker}}}");
  expect((await run(["deploy", "--build", "--detach"])).code).toBe(0);
  await write(version("b"));
  writeFileSync(join(cwd, "broken-shop_worker:latest"), "");
  expect((await run(["deploy", "--build", "--detach"])).stderr).toContain("cannot build worker");
  expect((await run(["deploy", "--dry-run"])).stdout).toContain("nothing to change");
  expect((await run(["deploy", "--build", "--dry-run"])).stdout).toMatch(/~ service shop_web: .*\(new build\)/);
});

test("a preview deploy under an ordinary stack's name is refused before the build, and a deploy that would undo a rollback prints a warning", async () => {
  const { run, calls, write, backend } = await buildingUser("services: {web: {build: .}}");
  const change = async (...argv: string[]) => (await run([...argv, "--detach"]), backend.run(30_000));
  await change("deploy", "--build");
  await write(version("b"));
  const before = calls();
  expect([(await run(["deploy", "--build", "--expires", "3d"])).code, calls()]).toEqual([4, before]);
  expect((await run(["deploy", "--build", "--expires", "3d", "--name", "pr1", "--detach"])).code).toBe(0);
  await change("deploy", "--build");
  await change("stack", "rollback");
  expect((await run(["deploy", "--dry-run"])).stderr).toContain("because the newer image was rolled back");
});

test("an invalid tag, a missing secret or a token for another stack is reported before any build", async () => {
  const tagged = await buildingUser("services: {web: {build: .}, api: {build: {tags: [Team/API]}}}");
  expect((await tagged.run(["deploy", "--build"])).stderr).toContain("cannot name an image 'Team/API'");
  const secret = await buildingUser("services: {web: {build: {secrets: [npm]}}}\nsecrets: {npm: {file: npmrc}}");
  expect((await secret.run(["deploy", "--build"])).stderr).toContain("npmrc does not exist");
  const bound = await buildingUser("services: {web: {build: .}}");
  const { stderr } = await bound.run(["deploy", "--build"], await bound.clientOf("deployer", "blog"));
  expect(stderr).toContain("is for the stack blog, but this is shop");
  expect(tagged.calls() + secret.calls() + bound.calls()).toBe("");
});

test("a build gets its secrets, its SSH keys and the service's platform", async () => {
  const { run, cwd, calls } = await buildingUser(`services:
  web: {platform: linux/arm64, build: {secrets: [npm, {source: rc, target: npmrc}], ssh: [default, git=key]}}
secrets: {npm: {environment: NPM_TOKEN}, rc: {file: .env}}`);
  writeFileSync(join(cwd, ".env"), "NPM_TOKEN=abc");
  await run(["deploy", "--build", "--detach"]);
  expect(calls()).toContain(
    `--secret id=npm,env=NPM_TOKEN --secret id=npmrc,src=${cwd}/.env --ssh default --ssh git=${cwd}/key --platform linux/arm64 ${cwd} abc\n`,
  );
});

test("build.platforms takes precedence over the service's platform", async () => {
  const { run, calls } = await buildingUser(
    "services: {web: {platform: linux/amd64, build: {platforms: [linux/arm64]}}}",
  );
  await run(["deploy", "--build", "--detach"]);
  expect(calls()).toContain("--platform linux/arm64 ");
});

test("a build with BUILDX_BUILDER loads its result into Docker, so that no older image is sent", async () => {
  const { client, cwd, calls } = await buildingUser("services: {web: {build: .}}");
  await new Harness({ client, cwd, env: { PATH: cwd, BUILDX_BUILDER: "remote" } }).run("deploy", "--build", "--detach");
  expect(calls()).toMatch(/^build --load /m);
});

const TAG = "registry.test/web:latest";
const BUILDS_WEB = `name: shop\nservices:\n  web: {build: ., image: '${TAG}'}\n`;
const pinned = (digit: string, name = TAG) => `${name}@sha256:${digit.repeat(64)}`;

/**
 * Sets up a user whose fake docker command pushes to a registry. `build("a")` deploys an image whose digest consists
 * only of "a".
 */
async function registryUser(compose = BUILDS_WEB) {
  const made = await user();
  const { cwd, run, client } = made;
  const edit = (text: string) => writeFileSync(join(cwd, "compose.yaml"), text);
  edit(compose);
  const script = '#!/bin/sh\necho "$BUILDX_NO_DEFAULT_ATTESTATIONS $@" >> calls\n[ $1 != push ] || /bin/cat pushed';
  writeFileSync(join(cwd, "docker"), script, { mode: 0o755 });
  const build = (digit: string) => {
    writeFileSync(join(cwd, "pushed"), `0a1b2c: Pushed\nlatest: digest: sha256:${digit.repeat(64)} size: 528\n`);
    return run(["deploy", "--build", "--detach"]);
  };
  const images = async () =>
    Object.fromEntries((await client("GET /v1/services", { stack: "shop" })).map(({ name, image }) => [name, image]));
  return { ...made, edit, build, images };
}

test("deploy --build uses the digest that it pushed to a registry, and a rollback restores the previous digest", async () => {
  const { build, imageIn, run } = await registryUser();
  await build("a");
  expect(await imageIn("shop")).toBe(pinned("a"));
  expect((await build("a")).stdout).toContain("nothing to change");
  expect((await build("b")).stdout).toContain(`${TAG}@aaaaaaaaaaaa → ${TAG}@bbbbbbbbbbbb`);
  expect(await imageIn("shop")).toBe(pinned("b"));
  await run(["service", "rollback", "shop_web", "--detach"]);
  expect(await imageIn("shop")).toBe(pinned("a"));
  expect((await run(["deploy", "--detach"])).stdout).toContain("nothing to change");
});

test("a deploy without --build keeps using the digest of the last pushed image until the Compose file names another image", async () => {
  const { build, edit, imageIn, run } = await registryUser();
  await build("a");
  const again = await run(["deploy", "--detach"]);
  expect(again.stdout).toContain("nothing to change");
  expect(again.stderr).toContain(`web: keeps the image that is deployed, ${TAG}@aaaaaaaaaaaa; use --build`);
  expect((await run(["deploy", "--build", "--dry-run"])).stdout).toContain(`${TAG}@aaaaaaaaaaaa → ${TAG} (new build)`);
  edit(BUILDS_WEB.replace("build: .", "build: ., environment: [A=1]"));
  await run(["deploy", "--detach"]);
  expect(await imageIn("shop")).toBe(pinned("a"));
  edit(BUILDS_WEB.replace("latest", "v2"));
  await run(["deploy", "--detach"]);
  expect(await imageIn("shop")).toBe("registry.test/web:v2");
});

test("a service deployed with only an image tag keeps that tag until the next --build", async () => {
  const { build, imageIn, run } = await registryUser();
  await run(["deploy", "--detach"]);
  expect(await imageIn("shop")).toBe(TAG);
  expect((await run(["deploy", "--detach"])).stdout).toContain("nothing to change");
  await build("a");
  expect(await imageIn("shop")).toBe(pinned("a"));
});

test("every service that uses a built image is pinned to its digest, even if the service spells the image name differently or is added later", async () => {
  const compose = `${BUILDS_WEB.replace("build: .", "build: {tags: [team/web:2]}")}  worker: {image: registry.test/web}\n  tagged: {image: team/web:2}\n  other: {image: team/web:1}\n`;
  const { build, edit, images, run } = await registryUser(compose);
  await build("a");
  edit(`${compose}  later: {image: '${TAG}'}\n`);
  await run(["deploy", "--detach"]);
  expect(await images()).toEqual({
    shop_web: pinned("a"),
    shop_worker: pinned("a", "registry.test/web"),
    shop_tagged: pinned("a", "team/web:2"),
    shop_other: "team/web:1",
    shop_later: pinned("a"),
  });
});

test("when an image is both stored in the cluster and pushed to a registry under the same name, the cluster's image is used", async () => {
  const { build, push, imageIn, run } = await registryUser();
  await build("a");
  const { reference } = await push(version("a"), "--name", TAG);
  await run(["deploy", "--detach"]);
  expect(await imageIn("shop")).toBe(reference);
});

test("an image that is pushed to a registry is built for the nodes' platform and without attestations, which would change its digest on every build", async () => {
  const { build, cwd } = await registryUser();
  await build("a");
  expect(readFileSync(join(cwd, "calls"), "utf8")).toMatch(
    new RegExp(`1 build --tag ${TAG} --tag \\S+ --platform linux/amd64 ${cwd}\n`),
  );
});

test("when docker push prints no digest, `deploy --build` deploys a tag only if the service does not have it yet", async () => {
  const { build, imageIn } = await registryUser();
  await build("?");
  expect(await imageIn("shop")).toBe(TAG);
  expect(await build("?")).toMatchObject({ code: 4, stderr: expect.stringContaining(`printed no digest for ${TAG}`) });
});

test("a deployment with another stack's token is refused before anything is built", async () => {
  const { run, cwd, clientOf } = await user();
  writeFileSync(join(cwd, "compose.yaml"), "name: shopp\nservices: {web: {build: .}}");
  const ci = await clientOf("deployer", "shop");
  for (const argv of [["deploy"], ["deploy", "--build"]])
    expect((await run(argv, ci)).stderr).toContain("is for the stack shop, but this is shopp");
  expect((await run(["deploy", "--name", "shop"], ci)).stderr).toContain("has not been built yet");
});

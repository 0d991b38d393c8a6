// Tests davit image and deploy --build against a test API server: which data is uploaded, how names resolve, and when
// images are removed.

import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import type { PushedImage } from "../../src/cli/image/upload.ts";
import { createClient } from "../../src/client/client.ts";
import {
  pruneUnusedImages,
  TAGGED_IMAGE_RETENTION_MS,
  REPLACED_IMAGE_RETENTION_MS,
} from "../../src/core/commands/images.ts";
import { shortReference } from "../../src/core/model/image.ts";
import { deploy, serve } from "../api/serving.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";
import { classicFiles, digestOf, type Files, layerOf, ociFiles, pieces, tarOf } from "../images/archives.ts";
import { Harness } from "./harness.ts";

const BASE = layerOf("base", 1_000_000);
const version = (seed: string) => classicFiles("app:1", [BASE, layerOf(seed)]);

async function user() {
  const serving = await serve();
  const { client, backend } = serving;
  backend.model.node("n1");
  const { nodeStatus } = backend.model.state;
  for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, platform: { os: "linux", arch: "amd64" } });
  const cwd = mkdtempSync(join(tmpdir(), "davit-images-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const run = async (argv: string[], as = client) => {
    const cli = new Harness({ client: as, cwd, env: { PATH: cwd } });
    return { code: await cli.run(...argv), stdout: cli.stdout, stderr: cli.stderr };
  };
  const write = async (files: Files) => writeFileSync(join(cwd, "app.tar"), await tarOf(files));
  const push = async (files: Files, ...flags: string[]) => {
    await write(files);
    const { code, stdout, stderr } = await run(["image", "push", "app.tar", "--json", ...flags]);
    expect(code, stderr).toBe(0);
    return (JSON.parse(stdout) as PushedImage[])[0] ?? expect.fail("nothing was pushed");
  };
  const imageIn = async (stack: string) => (await client("GET /v1/services", { stack }))[0]?.image;
  const deployed = async (stack: string, image: string) => {
    await deploy(client, stackOf(stack, [serviceOf(stack, "web", { image })]));
    return await imageIn(stack);
  };
  return { ...serving, cwd, run, write, push, imageIn, deployed };
}

test("an image push sends only the changed layer, and nothing if the cluster already has the image", async () => {
  const { push } = await user();
  expect((await push(version("a"))).sentBytes).toBeGreaterThan(1_100_000);
  expect((await push(version("b"))).sentBytes).toBeLessThan(105_000);
  expect((await push(ociFiles("docker.io/library/app:1", [BASE, layerOf("b")]))).sentBytes).toBe(0);
});

test("a large layer passes a proxy that takes 16 MiB at a time, and a lower limit is named as the cause", async () => {
  const { write, run, url, tokenOf } = await user();
  let limitBytes = 1024 ** 2;
  using proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: async (request) => {
      const { method, headers } = request;
      const { pathname, search } = new URL(request.url);
      const body = await request.bytes();
      if (body.length > limitBytes) return new Response(null, { status: 413 });
      headers.delete("transfer-encoding");
      return await fetch(`${url}${pathname}${search}`, { method, headers, body: method === "GET" ? null : body });
    },
  });
  const client = createClient({ kind: "url", url: proxy.url.origin, token: await tokenOf("deployer") });
  await write(classicFiles("app:1", [Buffer.concat([BASE, randomBytes(16 * 1024 ** 2)])]));
  expect((await run(["image", "push", "app.tar"], client)).stderr).toContain("raise its limit");
  limitBytes *= 16;
  expect(await run(["image", "push", "app.tar"], client)).toMatchObject({ code: 0 });
  expect(await client("GET /v1/images")).toMatchObject([{ isComplete: true }]);
}, 60_000);

test("an interrupted image push resumes in the middle of a layer", async () => {
  const { push, client } = await user();
  const cut = gzipSync(BASE).subarray(0, 900_000);
  const blob = { digest: digestOf(BASE), sizeBytes: BASE.length, offset: 0 };
  await expect(client.uploadBlob(blob, pieces(cut))).rejects.toThrow("cut off");
  expect((await push(version("a"))).sentBytes).toBeLessThan(1_050_000);
});

test.each([
  ["fewer", 2_000],
  ["more", BASE.length + 2_000],
])(
  "an image push starts a layer again if an earlier upload has left wrong data for it, with %s bytes than the layer",
  async (_, length) => {
    const { push, client } = await user();
    const blob = { digest: digestOf(BASE), sizeBytes: 2 * BASE.length, offset: 0 };
    await client.uploadBlob(blob, pieces(gzipSync(Buffer.alloc(length))));
    expect(await client("POST /v1/image-uploads", { body: { digests: [blob.digest] } })).toMatchObject([
      { offset: length },
    ]);
    expect(await push(version("a"), "--stack", "shop")).toMatchObject({ isComplete: true });
  },
);

test("after an image is pushed again under the same name, the next deploy uses the newest push, and a rollback restores the previous image", async () => {
  const { push, deployed, imageIn, client } = await user();
  const first = await push(version("a"));
  expect(await deployed("shop", "app:1")).toBe(first.reference);
  const second = await push(version("b"));
  expect(await imageIn("shop")).toBe(first.reference);
  await client("POST /v1/services/{ref}/update", { ref: "shop_web", body: { image: "docker.io/library/app:1" } });
  expect(await imageIn("shop")).toBe(second.reference);
  await client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} });
  expect(await imageIn("shop")).toBe(first.reference);
  expect(await deployed("blog", shortReference(first.reference))).toBe(first.reference);
  expect(await deployed("blog", "app:2")).toBe("app:2");
  await expect(deployed("blog", "davit.invalid/blog_web")).rejects.toThrow("is not in the cluster");
});

test("a token limited to one stack can push and remove only that stack's images, which other stacks do not see", async () => {
  const { push, write, run, deployed, clientOf } = await user();
  const shared = await push(version("a"));
  const bound = await clientOf("deployer", "shop");
  await write(version("b"));
  expect((await run(["image", "push", "app.tar"], bound)).stderr).toMatch(
    /is for the stack shop, but this request names no stack\n.*add --stack shop/,
  );
  expect((await run(["image", "push", "app.tar", "--stack", "blog"], bound)).stderr).toContain(
    "is for the stack shop, but this is blog",
  );
  expect((await run(["image", "rm", "app:1"], bound)).stderr).toContain("permission denied");
  expect((await run(["image", "push", "app.tar", "--stack", "shop"], bound)).code).toBe(0);
  expect(await deployed("blog", "app:1")).toBe(shared.reference);
  expect(await deployed("shop", "app:1")).toMatch(new RegExp(`^(?!${shared.reference})davit`));
});

test("when several stacks have pushed the same image, each copy is listed with and kept for the services that need it", async () => {
  const { push, run, deployed, client } = await user();
  const usersByStack = async () =>
    Object.fromEntries((await client("GET /v1/images")).map(({ stack = "", services }) => [stack, services]));
  for (const stack of ["shop", "blog", "idle"]) await push(version("a"), "--stack", stack);
  await deployed("shop", "app:1");
  const reference = (await deployed("blog", "app:1")) ?? "";
  expect(await usersByStack()).toEqual({ shop: ["shop_web"], blog: ["blog_web"], idle: [] });
  await run(["image", "rm", "app:1", "--stack", "idle"]);
  await deployed("guest", reference);
  expect(await usersByStack()).toEqual({ shop: ["guest_web", "shop_web"], blog: ["blog_web", "guest_web"] });
});

test("removing an image that a service version still needs drops only the image's name, and unused images are deleted after their retention period", async () => {
  const { push, run, deployed, backend, client } = await user();
  const used = await push(version("a"), "--name", "team/app");
  await deployed("shop", "team/app");
  expect((await run(["image", "rm", "team/app"])).stdout).toContain("stays while versions of shop_web need it");
  expect(await deployed("shop", "team/app")).toBe("team/app");
  await push(version("b"));
  const current = await push(version("c"));
  const leftAt = async (nowMs: number) => {
    await backend.mutate((state) => pruneUnusedImages(state, nowMs));
    return (await client("GET /v1/images")).map(({ digest }) => digest);
  };
  expect(await leftAt(0)).toHaveLength(3);
  expect(await leftAt(REPLACED_IMAGE_RETENTION_MS)).toEqual([current.digest, used.digest]);
  expect(await leftAt(TAGGED_IMAGE_RETENTION_MS)).toEqual([used.digest]);
  expect((await run(["image", "ls"])).stdout).toMatch(/team\/app:latest@\w{12} .*shop_web +earlier/);
});

test("pushing a multi-platform image uploads the variant for the nodes' platform, and pushing an image for another platform causes a warning", async () => {
  const { push, run, write } = await user();
  expect((await push(ociFiles("app:1", [BASE], ["s390x", "amd64", "arm64"]))).platform).toBe("linux/amd64");
  const savedOnArm = { ...ociFiles("app:1", [BASE], ["arm64", "amd64"]), ...classicFiles("app:1", [BASE], "arm64") };
  expect((await push(savedOnArm)).platform).toBe("linux/amd64");
  await write(classicFiles("app:1", [BASE], "arm64"));
  expect((await run(["image", "push", "app.tar"])).stderr).toContain("is for linux/arm64, unlike n1");
});

test("`image push` explains why an archive, name or path is invalid", async () => {
  const { run, write } = await user();
  await write(classicFiles(undefined, [BASE]));
  const said = async (...argv: string[]) => (await run(["image", "push", ...argv])).stderr;
  expect(await said("app.tar")).toContain("--name app:1.2");
  expect(await said("app.tar", "--name", "App")).toContain("lower case");
  expect(await said("other.tar")).toContain("there is no such file");
  expect(await said(".")).toContain("it is a folder");
  expect(await said("app")).toContain("docker command is not installed");
});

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

test("when docker push prints no digest, `deploy --build` warns and deploys the image by its tag", async () => {
  const { build, imageIn } = await registryUser();
  await build("a");
  expect((await build("?")).stderr).toContain(`warning: web: docker push printed no digest for ${TAG}`);
  expect(await imageIn("shop")).toBe(TAG);
});

test("an image can be removed right after the stack that used it, even while the stack's containers still exist on nodes", async () => {
  const { push, run, deployed, backend, client } = await user();
  await push(version("a"));
  await deployed("shop", "app:1");
  backend.run(5_000);
  await run(["stack", "rm", "shop", "--detach"]);
  expect(backend.model.state.serviceVersion.size).toBe(1);
  expect((await run(["image", "rm", "app:1"])).stdout).toBe("app:1 removed\n");
  expect(await client("GET /v1/images")).toEqual([]);
});

test("a deployment with another stack's token is refused before anything is built", async () => {
  const { run, cwd, clientOf } = await user();
  writeFileSync(join(cwd, "compose.yaml"), "name: shopp\nservices: {web: {build: .}}");
  const ci = await clientOf("deployer", "shop");
  for (const argv of [["deploy"], ["deploy", "--build"]])
    expect((await run(argv, ci)).stderr).toContain("is for the stack shop, but this is shopp");
  expect((await run(["deploy", "--name", "shop"], ci)).stderr).toContain("has not been built yet");
});

// Tests `davit image` against a test API server: which data is uploaded, how names resolve, and when images are
// removed.

import { randomBytes } from "node:crypto";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import {
  pruneUnusedImages,
  TAGGED_IMAGE_RETENTION_MS,
  REPLACED_IMAGE_RETENTION_MS,
} from "#core/commands/images/images.ts";
import { shortReference } from "#core/model/services/image.ts";
import { classicFiles, digestOf, layerOf, ociFiles, pieces } from "#test/images/archives.ts";
import { BASE, user, version } from "../../image-user.ts";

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

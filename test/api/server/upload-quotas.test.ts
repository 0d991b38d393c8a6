// Tests the limits on uploads and stored images, and that uploads and exports end with their token.

import { createHash } from "node:crypto";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import type { DavitClient } from "#client/types.ts";
import { UPLOAD_RETENTION_MS } from "#images/blob-store.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { collect, deploy, refusal, serve, until } from "../serving.ts";

const MIB = 1024 * 1024;

function blobOf(bytes: Buffer) {
  return { bytes, digest: `sha256:${createHash("sha256").update(bytes).digest("hex")}`, sizeBytes: bytes.length };
}

function layerOf(fill: string, mebibytes = 2) {
  return blobOf(Buffer.alloc(mebibytes * MIB, fill));
}

/** `rest` delays the end of the upload. */
function upload(
  client: DavitClient,
  { bytes, ...blob }: ReturnType<typeof blobOf>,
  rest?: Promise<void>,
): Promise<void> {
  async function* body(): AsyncGenerator<Uint8Array> {
    yield gzipSync(bytes);
    await rest;
  }
  return client.uploadBlob({ ...blob, offset: 0 }, body());
}

async function push(client: DavitClient, name: string, layer: ReturnType<typeof blobOf>): Promise<unknown> {
  const rootfs = { type: "layers", diff_ids: [layer.digest] };
  const config = blobOf(Buffer.from(JSON.stringify({ os: "linux", architecture: "amd64", rootfs })));
  for (const blob of [layer, config]) await upload(client, blob);
  return await client("POST /v1/images", { body: { name, config: config.digest, stack: "shop" } });
}

test("a token's uploads are refused once the token reaches its upload limit, while other tokens and admins can still upload", async () => {
  const { client, clientOf, backend } = await serve();
  await client("PATCH /v1/limits", { body: { uploads: 3 * MIB } });
  const ci = await clientOf("deployer", "shop");
  await upload(ci, layerOf("a"));
  expect(await refusal(upload(ci, layerOf("b")))).toMatchObject({
    code: "too_large",
    message:
      "the token 'deployer 1' would have 4 MiB of uploaded layers that belong to no image, and the limit is 3 MiB",
  });
  expect(await backend.blobs.sizeOf(layerOf("b").digest)).toBeUndefined();
  expect((await client("GET /v1/limits")).limits.find(({ name }) => name === "uploads")).toMatchObject({
    used: 2 * MIB,
    usedBy: "deployer 1",
  });
  await upload(await clientOf("deployer", "blog"), layerOf("b"));
  await upload(client, layerOf("c", 4));
});

test("the layers of a pushed image count towards the stack's image limit instead of the token's upload limit", async () => {
  const { client, clientOf } = await serve();
  await client("PATCH /v1/limits", { stack: "shop", body: { uploads: 3 * MIB, images: 5 * MIB } });
  const ci = await clientOf("deployer", "shop");
  await push(ci, "web:1", layerOf("a"));
  await push(ci, "web:2", layerOf("b"));
  const error = await refusal(push(ci, "web:3", layerOf("c")));
  expect(error.message).toBe("stack shop would have 6.1 MiB of images, and the limit is 5 MiB");
});

test("image layers that a token has reserved for a later push count towards its upload limit again once their image is removed", async () => {
  const { client, clientOf } = await serve();
  await client("PATCH /v1/limits", { body: { uploads: 3 * MIB } });
  const ci = await clientOf("deployer", "shop");
  await push(ci, "web:1", layerOf("a"));
  await ci("POST /v1/image-uploads", { body: { digests: [layerOf("a").digest], stack: "shop" } });
  await ci("DELETE /v1/images/{name}", { name: "web:1", stack: "shop" });
  expect((await refusal(upload(ci, layerOf("b")))).code).toBe("too_large");
});

test("a token's running upload of a layer neither blocks nor changes another token's upload of that layer", async () => {
  const { clientOf, backend } = await serve();
  const [stranger, ci] = [await clientOf("deployer", "blog"), await clientOf("deployer", "shop")];
  const [strangerId] = backend.world().state.userToken.keys();
  const layer = layerOf("a");
  const rest = Promise.withResolvers<void>();
  const wrong = upload(stranger, { ...layer, bytes: layerOf("b", 1).bytes }, rest.promise);
  await expect
    .poll(() => backend.blobs.partialSizeOf(layer.digest, strangerId), { timeout: 60_000 })
    .toBeGreaterThan(0);
  const missing = await ci("POST /v1/image-uploads", { body: { digests: [layer.digest], stack: "shop" } });
  expect(missing).toEqual([{ digest: layer.digest, offset: 0 }]);
  expect(await push(ci, "web:1", layer)).toMatchObject({ isComplete: true });
  rest.resolve();
  await wrong;
  await backend.blobs.verify(layer);
});

test("an unfinished upload counts towards the token's limit even if an image has a layer with that digest", async () => {
  const { client, clientOf } = await serve();
  await client("PATCH /v1/limits", { body: { uploads: 5 * MIB } });
  const ci = await clientOf("deployer", "shop");
  const inImage = layerOf("a", 1);
  await push(ci, "web:1", inImage);
  await upload(ci, { ...layerOf("b", 3), digest: inImage.digest, sizeBytes: 4 * MIB });
  expect((await refusal(upload(ci, layerOf("c", 3)))).code).toBe("too_large");
});

test("a layer that an unfinished push needs is kept when another token pushes and removes an image with it", async () => {
  const { client, clientOf, backend } = await serve();
  const layer = layerOf("a");
  await upload(client, layer);
  const ci = await clientOf("deployer", "shop");
  await push(ci, "web:1", layer);
  await ci("DELETE /v1/images/{name}", { name: "web:1", stack: "shop" });
  await backend.blobs.deleteUnused(() => false, 2 * UPLOAD_RETENTION_MS);
  expect(await backend.blobs.sizeOf(layer.digest)).toBe(layer.sizeBytes);
});

test("revoking a token ends its upload, and deletes its layers unless an image or another push needs them", async () => {
  const clock = new FakeClock();
  const { client, clientOf, backend } = await serve({ clock });
  const ci = await clientOf("deployer", "shop");
  const [inImage, wanted, unused, running] = [layerOf("a"), layerOf("b"), layerOf("c"), layerOf("d")];
  await push(ci, "web:1", inImage);
  for (const layer of [wanted, unused]) await upload(ci, layer);
  await client("POST /v1/image-uploads", { body: { digests: [wanted.digest] } });
  const rest = Promise.withResolvers<void>();
  const result = refusal(upload(ci, { ...running, sizeBytes: 4 * MIB }, rest.promise));
  const [tokenId] = backend.world().state.userToken.keys();
  await until(() => backend.blobs.isReceiving(running.digest, tokenId), 60_000);
  await client("DELETE /v1/tokens/{ref}", { ref: "deployer 1" });
  await clock.advance(1_000);
  await until(() => !backend.blobs.isReceiving(running.digest, tokenId), 60_000);
  rest.resolve();
  expect((await result).message).toBe("the token 'deployer 1' was revoked");
  await clock.advance(5_000);
  const stored = () =>
    Promise.all([
      ...[inImage, wanted, unused].map(({ digest }) => backend.blobs.sizeOf(digest)),
      backend.blobs.partialSizeOf(running.digest, tokenId),
    ]);
  await expect.poll(stored, { timeout: 60_000 }).toEqual([2 * MIB, 2 * MIB, undefined, undefined]);
});

test("revoking a token ends its export of a volume, and the node stops reading", async () => {
  const clock = new FakeClock();
  const { client, tokenOf, backend, url } = await serve({ clock });
  backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "shop_data" })]));
  backend.run(3_000);
  const more = Promise.withResolvers<void>();
  let isReading = true;
  backend.readVolume = async function* () {
    try {
      yield new Uint8Array(512);
      await more.promise;
      yield new Uint8Array(512);
      yield new Uint8Array(512);
    } finally {
      isReading = false;
    }
  };
  const headers = { authorization: `Bearer ${await tokenOf("deployer", "shop")}` };
  const { body } = await fetch(`${url}/v1/volumes/shop_data/data`, { headers });
  const { got, ended } = collect(body as AsyncIterable<Uint8Array>);
  await until(() => got.length > 0, 60_000);
  await client("DELETE /v1/tokens/{ref}", { ref: "deployer 1" });
  await clock.advance(1_000);
  more.resolve();
  await ended;
  await until(() => !isReading, 60_000);
  expect(Buffer.concat(got)).toHaveLength(512);
});

// Tests reading and writing image archives. All archive formats must give the same image, and damaged archives must be
// rejected with the cause.

import { tmpdir } from "node:os";
import { gzipSync, zstdCompressSync } from "node:zlib";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { isImageName } from "#core/model/services/image-name.ts";
import { builtImageName, referenceHasDigest, normalizeImageName, referenceOf } from "#core/model/services/image.ts";
import { readArchive } from "#images/read-archive.ts";
import { SkippedLayerError } from "#images/unpacked-files.ts";
import { manifestDigest, writeArchive } from "#images/write-archive.ts";
import { classicFiles, configOf, digestOf, layerOf, ociFiles, pieces, tarOf, readAll } from "./archives.ts";

const LAYERS = [layerOf("base", 3_000), layerOf("app", 700)];

async function digestsIn(bytes: Uint8Array, pieceBytes?: number) {
  await using archive = await readArchive(pieces(bytes, pieceBytes), tmpdir());
  return archive.images.map(manifestDigest);
}

test("an image has the same digest in every archive format and for any chunk size", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.integer({ min: 4, max: 2_000 }), { maxLength: 4 }),
      fc.integer({ min: 3, max: 3_000 }),
      async (sizes, size) => {
        const layers = sizes.map((length) => layerOf("layer", length));
        const classic = await tarOf(classicFiles("app:1", layers));
        const expected = await digestsIn(classic);
        expect(expected).toHaveLength(1);
        const others = [
          gzipSync(classic),
          await tarOf(ociFiles("app:1", layers)),
          await tarOf(ociFiles("app:1", layers, ["amd64"], zstdCompressSync)),
        ];
        for (const form of others) expect(await digestsIn(form, size)).toEqual(expected);
      },
    ),
    { numRuns: 20 },
  );
});

test("the digest computed for a fixed sample image never changes, because stored image references contain such digests", async () => {
  expect(await digestsIn(await tarOf(classicFiles("app:1", LAYERS)))).toMatchInlineSnapshot(`
    [
      "sha256:a8826fd439997260b9eb49aee43b30938754e56727ddd44635cf62d74aa21c75",
    ]
  `);
});

test("a truncated or corrupted image archive is either rejected or still yields the correct layers", async () => {
  const forms = [await tarOf(classicFiles("app:1", LAYERS)), await tarOf(ociFiles("app:1", LAYERS))];
  await fc.assert(
    fc.property(fc.constantFrom(...forms), fc.nat(), fc.boolean(), async (form, place, isCut) => {
      const at = place % form.length;
      const damaged = isCut ? form.subarray(0, at) : form.map((byte, index) => (index === at ? byte ^ 1 : byte));
      const read = async () => {
        await using archive = await readArchive(pieces(damaged, 1_000), tmpdir());
        const layers = await Promise.all(
          (archive.images[0]?.layers ?? []).map((layer) => readAll(archive.read(layer))),
        );
        return layers.map(digestOf).join();
      };
      const outcome = await read().catch((error: unknown) => (error instanceof DavitError ? error.code : error));
      expect(["invalid_input", LAYERS.map(digestOf).join()]).toContain(outcome);
    }),
    { numRuns: 200 },
  );
});

test("a file that is not an image archive is rejected with the reason", async () => {
  await expect(digestsIn(new Uint8Array())).rejects.toThrow("contains no image");
  await expect(digestsIn(await tarOf({ "etc/passwd": "root", empty: "" }))).rejects.toThrow("contains no image");
  await expect(digestsIn(Buffer.from("FROM alpine\n".repeat(99)))).rejects.toThrow("not a complete tar archive");
  await expect(digestsIn(await tarOf({ "manifest.json": " ".repeat(5_000_000) }))).rejects.toThrow("4 MiB");
});

test("a written image archive reads back as the same image, and can omit the layers that Docker already has", async () => {
  const layers = [layerOf("base", 2_000_000), layerOf("app")];
  await using source = await readArchive(pieces(await tarOf(classicFiles("app:1", layers))), tmpdir());
  const image = source.images[0] ?? expect.fail("no image");
  expect(await digestsIn(await readAll(writeArchive("app:1", image, source, 0)))).toEqual([manifestDigest(image)]);
  expect((await readAll(writeArchive("app:1", image, source, 1))).length).toBeLessThan(110_000);
});

test("every service name and image name gives a valid image reference", async () => {
  const services = fc.stringMatching(/^[a-z0-9][a-z0-9_.-]{0,62}$/).map(builtImageName);
  const images = fc.constantFrom("App.example.org:5000/a/b", "[::1]:5000/a:B", `a:${"t".repeat(128)}`);
  await fc.assert(
    fc.property(fc.oneof(services, images), (name) => {
      const reference = referenceOf(normalizeImageName(name), digestOf(name));
      expect([
        isImageName(reference),
        referenceHasDigest(reference, digestOf(name)),
        referenceHasDigest(reference, digestOf("")),
      ]).toEqual([true, true, false]);
    }),
  );
});

test.each([
  ["plain", (bytes: Uint8Array) => bytes],
  ["compressed", (bytes: Uint8Array) => gzipSync(bytes, { level: 0 })],
])("of large %s layers, only the needed ones are unpacked and checked", async (_, pack) => {
  const [known, added, damaged] = [1, 2, 3].map((byte) => Buffer.alloc(5_000_000, byte)) as [Buffer, Buffer, Buffer];
  const tar = await tarOf({
    known: pack(damaged),
    added: pack(added),
    config: configOf([known, added]),
    "manifest.json": JSON.stringify([{ Config: "config", Layers: ["known", "./added"] }]),
  });
  await using archive = await readArchive(pieces(tar), tmpdir(), new Set([digestOf(known)]));
  const layers = archive.images.flatMap((image) => image.layers);
  expect(layers.map(({ digest }) => digest)).toEqual([known, added].map(digestOf));
  expect(digestOf(await readAll(archive.read(layers[1] ?? expect.fail("no layer"), 0)))).toBe(digestOf(added));
  expect(() => archive.read(layers[0] ?? expect.fail("no layer"), 0)).toThrow(SkippedLayerError);
  await expect(readArchive(pieces(tar), tmpdir(), new Set([digestOf(added)]))).rejects.toThrow("missing or damaged");
});

test("a layer that is named after its digest is skipped without a look at manifest.json", async () => {
  const known = Buffer.alloc(5_000_000, 1);
  const tar = await tarOf(ociFiles("app:1", [known], ["amd64"], (bytes) => bytes));
  await using archive = await readArchive(pieces(tar), tmpdir(), new Set([digestOf(known)]));
  expect(archive.images.map(manifestDigest)).toEqual(await digestsIn(tar));
  expect(() => archive.read({ digest: digestOf(known), sizeBytes: known.length }, 0)).toThrow(SkippedLayerError);
});

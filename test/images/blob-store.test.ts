// Tests the coordinator's store of image layers: interrupted, concurrent and mismatching uploads, corruption on disk,
// and garbage collection.

import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { BlobStore, UPLOAD_RETENTION_MS } from "#images/blob-store.ts";
import { digestOf, layerOf, pieces, readAll } from "./archives.ts";

const LAYER = layerOf("layer");
const digest = digestOf(LAYER);
const BLOB = { digest, sizeBytes: LAYER.length };

function newStore() {
  const folder = mkdtempSync(join(tmpdir(), "davit-blobs-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return { folder, store: new BlobStore(folder) };
}

test("an interrupted layer upload resumes after a restart, and only at the offset where it stopped", async () => {
  const { folder, store } = newStore();
  async function* broken() {
    yield LAYER.subarray(0, 400);
    throw new Error("cut");
  }
  await expect(store.receive(BLOB, 0, broken())).rejects.toThrow("cut");
  const restarted = new BlobStore(folder);
  expect(await restarted.findMissing([digest], 0)).toEqual([{ digest, offset: 400 }]);
  await expect(restarted.receive(BLOB, 0, pieces(LAYER))).rejects.toThrow("continues at byte 400");
  await restarted.receive(BLOB, 400, pieces(LAYER.subarray(400)));
  expect(digestOf(await readAll(restarted.read(BLOB)))).toBe(digest);
});

test("an uploaded layer with the wrong digest or too many bytes is not stored", async () => {
  const { folder, store } = newStore();
  for (const wrong of [layerOf("other"), Buffer.concat([LAYER, LAYER])])
    await expect(store.receive(BLOB, 0, pieces(wrong, LAYER.length))).rejects.toThrow("size and digest");
  expect(readdirSync(folder)).toEqual([]);
});

test("a second concurrent upload of the same layer is rejected", async () => {
  const { store } = newStore();
  const first = store.receive(BLOB, 0, pieces(LAYER));
  await expect(store.receive(BLOB, 0, pieces(LAYER))).rejects.toThrow("under way");
  await first;
  expect(await store.findMissing([digest], 0)).toEqual([]);
});

test("a layer that would fill the disk is rejected before its bytes are read", async () => {
  await expect(newStore().store.receive({ digest, sizeBytes: 2 ** 52 }, 0, pieces(LAYER))).rejects.toThrow(
    "more free space",
  );
});

test("a layer that is corrupted on disk counts as missing after a read detects the damage", async () => {
  const { folder, store } = newStore();
  await store.receive(BLOB, 0, pieces(LAYER));
  writeFileSync(join(folder, digest.slice(7)), "short");
  await expect(readAll(store.read(BLOB))).rejects.toThrow("was damaged");
  expect(await store.findMissing([digest], 0)).toEqual([{ digest, offset: 0 }]);
});

test("an image layer is kept while an image uses it, and for a day after a push last needed it", async () => {
  const { store } = newStore();
  const nowMs = 1_800_000_000_000;
  await store.receive(BLOB, 0, pieces(LAYER));
  await store.markPushFinished([BLOB]);
  await store.deleteUnused(() => true, nowMs);
  expect(await store.findMissing([digest], nowMs)).toEqual([]);
  await store.deleteUnused(() => false, nowMs + UPLOAD_RETENTION_MS);
  expect(await store.sizeOf(digest)).toBe(LAYER.length);
  await store.deleteUnused(() => false, nowMs + UPLOAD_RETENTION_MS + 1);
  expect(await store.sizeOf(digest)).toBeUndefined();
});

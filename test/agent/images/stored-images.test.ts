// Tests how a node gets the cluster's stored images from the coordinator or from its peers, and what happens if neither
// has them.

import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { createVerifier } from "#auth/verifier.ts";
import type { AgentClient } from "#coordinator/agent-client/client.ts";
import { createImageClient } from "#coordinator/images/image-client.ts";
import { asId } from "#core/base/ids.ts";
import type { Node } from "#core/model/records.ts";
import { blobsOf, copyNameOf, referenceOf, type StoredImage } from "#core/model/services/image.ts";
import type { AgentRequest } from "#core/protocol/agent-api.ts";
import { BlobStore } from "#images/blob-store.ts";
import { readArchive } from "#images/read-archive.ts";
import { decompressed } from "#images/streams.ts";
import { manifestDigest } from "#images/write-archive.ts";
import type { DownloadProgress, EngineImage } from "#ports/container-engine.ts";
import { PIECE_BYTES } from "#ssh/install/binary-pieces.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog as log } from "#test/fakes/silent-log.ts";
import { classicFiles, digestOf, layerOf, pieces, tarOf, readAll } from "#test/images/archives.ts";
import { PEER_FALLBACK_DELAY_MS, FETCH_TIMEOUT_MS, NodeImages } from "#workers/agent/images/node-images.ts";
import { PeerImageTransfer } from "#workers/agent/images/peer-images.ts";
import { StagedImages } from "#workers/agent/images/staged-images.ts";
import { ensureAgentKey, loadAgentSigner } from "#workers/agent/session/agent-key.ts";

/** A fake engine that keeps the archives that it loads. */
class Engine {
  readonly images = new Map<string, EngineImage & { bytes: Uint8Array }>();
  inspectImage = async (name: string) => this.images.get(name);
  listImages = async () => [...this.images.values()];
  removeImage = async (name: string) => void this.images.delete(name);
  saveImage = (name: string) => pieces(this.images.get(name)?.bytes ?? new Uint8Array());
  async loadImage(given: AsyncIterable<Uint8Array>) {
    const bytes = await readAll(given);
    await using archive = await readArchive(pieces(bytes), tmpdir());
    for (const { names: tags, layers } of archive.images)
      for (const id of tags)
        this.images.set(id, {
          id,
          tags,
          bytes,
          layers: layers.map(({ digest }) => digest),
          createdAtMs: 0,
          sizeBytes: 0,
          hasHealthCheck: false,
        });
  }
}

async function imageOf(seeds: string[], name?: string) {
  const layers = seeds.map((seed) => layerOf(seed, 100));
  await using plain = await readArchive(pieces(await tarOf(classicFiles("app:1", layers))), tmpdir());
  const reference = name ?? referenceOf("app:1", plain.images.map(manifestDigest).join());
  const bytes = await tarOf(classicFiles(reference, layers));
  return { reference, layers: layers.map(digestOf), archive: () => pieces(bytes) };
}

function nodeWithoutPeers(assigned: string[] = [], link?: { isUp: boolean }) {
  const [engine, clock, asked] = [new Engine(), new FakeClock(), [] as string[]];
  const fromPeers = (reference: string) => (asked.push(reference), Promise.reject(new Error("there are none")));
  const images = new NodeImages({
    engine,
    clock,
    log,
    fetchFromPeers: fromPeers,
    isCoordinatorConnected: () => link?.isUp ?? true,
    isEdgeNode: () => link !== undefined,
    assignedImages: () => assigned,
  });
  return { engine, clock, asked, images };
}

test("a node requests only the image layers that it lacks, but requests all layers after loading the image has failed", async () => {
  const { images, engine, asked } = nodeWithoutPeers();
  await engine.loadImage((await imageOf(["base", "old", "top"])).archive());
  const image = await imageOf(["base", "new", "top"]);
  const fetched = images.fetch(image.reference);
  expect(await images.checkImage(image)).toEqual({ hasImage: false, knownLayers: 1 });
  await expect(images.load(image.reference, pieces(Buffer.from("cut")))).rejects.toThrow("tar archive");
  expect(await images.checkImage(image)).toEqual({ hasImage: false, knownLayers: 0 });
  await images.load(image.reference, image.archive());
  await fetched;
  expect(asked).toEqual([]);
});

test("fetching an image from the coordinator fails after a timeout if no data arrives, and immediately if the coordinator does not have the image", async () => {
  const { images, clock, asked } = nodeWithoutPeers();
  const { reference } = await imageOf(["base"]);
  const unsent = images.fetch(reference).catch(String);
  await clock.advance(PEER_FALLBACK_DELAY_MS - 1);
  expect(asked).toEqual([]);
  await clock.advance(FETCH_TIMEOUT_MS);
  expect(await unsent).toMatch(/has not sent it.*Other nodes: there are none/);
  const lost = images.fetch(reference).catch(String);
  await images.checkImage({ reference });
  expect(await lost).toContain("send it again with `davit deploy --build`");
});

test("an edge node waits for an image while it is cut off or parts of it arrive", async () => {
  const [{ reference }, link] = [await imageOf(["base"]), { isUp: false }];
  const { images, clock } = nodeWithoutPeers([reference], link);
  let failure = "";
  void images.fetch(reference).catch((error: unknown) => (failure = String(error)));
  await clock.advance(3 * FETCH_TIMEOUT_MS);
  link.isUp = true;
  for (let part = 0; part < 4; part++) {
    await clock.advance(FETCH_TIMEOUT_MS / 2);
    images.noteProgress(reference);
  }
  expect(failure).toBe("");
  await clock.advance(2 * FETCH_TIMEOUT_MS);
  expect(failure).toContain("has not sent it");
});

test("the transfer of an image to an edge node continues after a cut, and ends when no task needs it", async () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-staged-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { images, engine, clock } = nodeWithoutPeers();
  const blobs = new BlobStore(join(folder, "coordinator"));
  const layer = layerOf("large", 3.5 * PIECE_BYTES);
  await using archive = await readArchive(pieces(await tarOf(classicFiles("app:1", [layer]))), tmpdir());
  const content = archive.images[0] ?? expect.fail("the archive is empty");
  for (const blob of blobsOf(content)) await blobs.receive(blob, 0, archive.read(blob));
  const image = { ...content, reference: referenceOf("app:1", manifestDigest(content)) } as unknown as StoredImage;
  const offsets: number[] = [];
  // Each request gets a new instance, as after a reboot.
  const staged = (): StagedImages => new StagedImages(join(folder, "node"), images, clock);
  const requestJson = async (
    _node: Node,
    _name: string,
    request: AgentRequest<"putBlob"> | AgentRequest<"offerImage">,
  ) => {
    if ("json" in request) return await staged().offer(request.json);
    const { digest, size, offset } = request.query;
    if (digest === digestOf(layer) && offsets.push(Number(offset) / PIECE_BYTES) === 2) throw new Error("cut");
    const bytes = decompressed(request.bytes as AsyncIterable<Uint8Array>);
    return await staged().receive(image.reference, { digest, sizeBytes: Number(size) }, Number(offset), bytes);
  };
  const client = createImageClient({ requestJson } as AgentClient, blobs);
  const node = { name: "pi1", edge: { site: "shop" } } as Node;
  await expect(client.sendImage(node, image, 0, () => true)).rejects.toThrow("cut");
  await expect(client.sendImage(node, image, 0, () => false)).rejects.toThrow("no task on pi1 waits for it");
  await client.sendImage(node, image, 0, () => true);
  expect(offsets).toEqual([0, 1, 1, 2, 3]);
  expect(engine.images.get(image.reference)?.layers).toEqual([digestOf(layer)]);
  expect(readdirSync(join(folder, "node"))).toEqual([]);
});

test("an image reaches an edge node whatever the cuts and reboots, and no byte that it stored is sent again", async () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-staged-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const blobs = new BlobStore(join(folder, "coordinator"));
  const layers = [layerOf("large", 2.5 * PIECE_BYTES), layerOf("small", 5_000)];
  await using archive = await readArchive(pieces(await tarOf(classicFiles("app:1", layers))), tmpdir());
  const content = archive.images[0] ?? expect.fail("the archive is empty");
  for (const blob of blobsOf(content)) await blobs.receive(blob, 0, archive.read(blob));
  const image = { ...content, reference: referenceOf("app:1", manifestDigest(content)) } as unknown as StoredImage;
  const node = { name: "pi1", edge: { site: "shop" } } as Node;
  // Each number is how many bytes of one request arrive before the link is cut.
  const anyCuts = fc.array(fc.integer({ min: 0, max: 1.5 * PIECE_BYTES }), { maxLength: 8 });
  await fc.assert(
    fc.property(anyCuts, async (cuts) => {
      const { images, engine, clock } = nodeWithoutPeers();
      const remainingCuts = [...cuts];
      let arrivedBytes = 0;
      async function* untilCut(compressed: AsyncIterable<Uint8Array>) {
        const bytes = Buffer.concat(await Array.fromAsync(decompressed(compressed)));
        const part = bytes.subarray(0, remainingCuts.shift());
        arrivedBytes += part.length;
        yield part;
        if (part.length < bytes.length) throw new Error("cut");
      }
      const requestJson = (
        _node: Node,
        _name: string,
        request: AgentRequest<"putBlob"> | AgentRequest<"offerImage">,
      ) => {
        const afterReboot = new StagedImages(join(folder, "node"), images, clock);
        if ("json" in request) return afterReboot.offer(request.json);
        const { digest, size, offset } = request.query;
        const bytes = untilCut(request.bytes as AsyncIterable<Uint8Array>);
        return afterReboot.receive(image.reference, { digest, sizeBytes: Number(size) }, Number(offset), bytes);
      };
      const client = createImageClient({ requestJson } as AgentClient, blobs);
      for (let attempt = 0; attempt <= cuts.length && !engine.images.has(image.reference); attempt++)
        await client.sendImage(node, image, 0, () => true).catch(() => undefined);
      expect(engine.images.get(image.reference)?.layers).toEqual(layers.map(digestOf));
      expect(arrivedBytes).toBe(blobsOf(content).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
    }),
    { seed: 1, numRuns: 20 },
  );
});

test("the progress of an image on an edge node includes the part that arrived before a reboot", async () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-staged-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { images, clock } = nodeWithoutPeers();
  const layer = layerOf("large", 5_000);
  await using archive = await readArchive(pieces(await tarOf(classicFiles("app:1", [layer]))), tmpdir());
  const content = archive.images[0] ?? expect.fail("the archive is empty");
  const [reference, blob] = [referenceOf("app:1", manifestDigest(content)), content.layers[0] ?? expect.fail()];
  const reports: DownloadProgress[] = [];
  void images.fetch(reference, (progress) => reports.push(progress));
  await new StagedImages(folder, images, clock).receive(reference, blob, 0, pieces(layer.subarray(0, 1_000)));
  const staged = new StagedImages(folder, images, clock);
  await staged.offer({ reference, content, knownLayers: 0 });
  await staged.receive(reference, blob, 1_000, pieces(layer.subarray(1_000, 3_000)));
  expect(reports.at(-1)).toEqual({ receivedBytes: 3_000, totalBytes: layer.length + content.config.sizeBytes });
});

test("a node removes an image that was pushed to the cluster only if neither the coordinator nor the node's tasks need it", async () => {
  const [kept, assigned, unused, foreign] = await Promise.all([
    imageOf(["a"]),
    imageOf(["b"]),
    imageOf(["c"]),
    imageOf(["d"], "nginx:1"),
  ]);
  const { images, engine } = nodeWithoutPeers([assigned.reference]);
  for (const image of [kept, assigned, unused, foreign]) await engine.loadImage(image.archive());
  expect(await images.pruneImages({ references: [kept.reference] })).toEqual({ isDone: false });
  expect([...engine.images.keys()]).toEqual([kept.reference, assigned.reference, "nginx:1"]);
});

/** Sets up three nodes on loopback addresses and returns a function that starts one of them. */
async function mesh() {
  const downloadDir = mkdtempSync(join(tmpdir(), "davit-peers-"));
  onTestFinished(() => rmSync(downloadDir, { recursive: true }));
  const probe = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response() });
  onTestFinished(() => probe.stop(true));
  const nodes = await Promise.all(
    ["n1", "n2", "n3"].map(async (name, at) => ({
      name,
      nodeId: asId<"node">(name),
      meshAddress: `127.0.0.${at + 2}`,
      agentKey: await ensureAgentKey(join(downloadDir, name)),
    })),
  );
  return async (nodeId: string, key = nodeId, platform = "linux/amd64") => {
    const [engine, used] = [new Engine(), new Set<string>()];
    const peers = new PeerImageTransfer({
      nodeId,
      engine,
      downloadDir,
      platform,
      wasUsed: async (reference) => used.has(reference),
      log,
      port: probe.port ?? 0,
      nodes: () => nodes,
      signer: await loadAgentSigner(join(downloadDir, key)),
      verifierOf: (jwk) => createVerifier(() => [jwk]),
      newNonce: () => crypto.randomUUID(),
      clock: new FakeClock(),
    });
    peers.listen();
    onTestFinished(() => peers.close());
    return {
      engine,
      used,
      fetch: (reference: string) => peers.fetch(reference, (archive) => engine.loadImage(archive)),
    };
  };
}

test("when fetching an image, a node skips a peer that has different content under the same image name", async () => {
  const start = await mesh();
  const [n1, n2, n3] = await Promise.all([start("n1"), start("n2"), start("n3")]);
  const { reference, layers, archive } = await imageOf(["good"]);
  await n2.engine.loadImage((await imageOf(["bad"], reference)).archive());
  await expect(n1.fetch(reference)).rejects.toThrow(
    "n2: it has a different image under this name; n3: it does not have the image",
  );
  await n3.engine.loadImage(archive());
  await n1.fetch(reference);
  expect(n1.engine.images.get(reference)?.layers).toEqual(layers);
});

test("a node serves only images that were pushed to the cluster, and only to peer nodes that authenticate with their own key", async () => {
  const start = await mesh();
  const [n1, n2, impostor] = await Promise.all([start("n1"), start("n2"), start("n3", "n2")]);
  const image = await imageOf(["a"]);
  for (const { archive } of [image, await imageOf(["a"], "private:1")]) await n1.engine.loadImage(archive());
  await expect(impostor.fetch(image.reference)).rejects.toThrow("n1: it answered 401");
  await expect(n2.fetch("private:1")).rejects.toThrow("n1: it does not have the image");
});

test("a registry's image is served only by digest, if a task has used it, and to a node of the same platform", async () => {
  const start = await mesh();
  const [n1, n2, arm] = await Promise.all([start("n1"), start("n2"), start("n3", "n3", "linux/arm64")]);
  const pinned = `registry.lab:5000/app:1@sha256:${"a".repeat(64)}`;
  const { layers, archive } = await imageOf(["a"], pinned);
  for (const bytes of [archive(), (await imageOf(["a"], "app:1")).archive()]) await n1.engine.loadImage(bytes);
  await expect(n2.fetch(pinned)).rejects.toThrow("n1: it does not have the image");
  n1.used.add(pinned).add("app:1");
  await expect(n2.fetch("app:1")).rejects.toThrow("n1: it does not have the image");
  await expect(arm.fetch(pinned)).rejects.toThrow("n1: it does not have the image");
  await n2.fetch(pinned);
  expect([...n2.engine.images.values()]).toMatchObject([{ tags: [copyNameOf(pinned)], layers }]);
});

// Tests that a push to the loopback registry gives only the missing layers, and only those of the expected image.

import { tmpdir } from "node:os";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { receivePush } from "#images/receive-push.ts";
import { configOf, digestOf, layerOf, readAll } from "./archives.ts";

const [BASE, APP] = [layerOf("base"), layerOf("app", 700_000)];
const CONFIG = configOf([BASE, APP]);
const LAYERS = [gzipSync(BASE), gzipSync(APP)];
const manifestOf = (config: string) =>
  JSON.stringify({
    config: { digest: digestOf(config) },
    layers: LAYERS.map((layer) => ({ digest: digestOf(layer) })),
  });
const INDEX = JSON.stringify({ manifests: [{ digest: digestOf(manifestOf(CONFIG)) }] });
const ROOTS = [
  ["configuration", CONFIG],
  ["manifest", manifestOf(CONFIG)],
  ["index", INDEX],
];

function receive(root: string, { config = CONFIG, alter = (blob: Buffer): Buffer => blob } = {}) {
  const image = { id: digestOf(root), layers: [BASE, APP].map(digestOf) };
  return receivePush(image, new Set([digestOf(BASE)]), tmpdir(), async (name) => {
    const url = `http://${name.replace("/", "/v2/")}`;
    for (const blob of [...LAYERS, Buffer.from(config)]) {
      const found = await fetch(`${url}/blobs/${digestOf(blob)}`, { method: "HEAD" });
      expect(found.headers.has("content-length"), "the classic image store needs it").toBe(true);
      if (found.ok) continue;
      const { headers } = await fetch(`${url}/blobs/uploads/`, { method: "POST" });
      const upload = new URL(headers.get("location") ?? "", url).href;
      await fetch(upload, { method: "PATCH", body: new Uint8Array(alter(blob)) });
      await fetch(`${upload}?digest=${digestOf(blob)}`, { method: "PUT" });
      expect((await fetch(`${url}/blobs/${digestOf(blob)}`)).status).toBe(404);
    }
    for (const body of [manifestOf(config), INDEX]) await fetch(`${url}/manifests/latest`, { method: "PUT", body });
  });
}

test.each(ROOTS)("of an image whose ID names its %s, only the missing parts are pushed", async (_, root) => {
  const pushed: string[] = [];
  await using archive = await receive(root, { alter: (blob) => (pushed.push(digestOf(blob)), blob) });
  expect(pushed.sort()).toEqual([CONFIG, gzipSync(APP)].map(digestOf).sort());
  const { config, layers } = archive.images[0] ?? expect.fail("no image");
  expect(config.digest).toBe(digestOf(CONFIG));
  expect(digestOf(await readAll(archive.read(layers[1] ?? expect.fail("no layer"), 0)))).toBe(digestOf(APP));
});

test.each(ROOTS)("another image is refused in place of one whose ID names its %s", async (_, root) => {
  await expect(receive(root, { config: configOf([BASE, APP], "arm64") })).rejects.toThrow("is missing");
});

test("a layer with other content than its digest says is refused", async () => {
  const alter = (blob: Buffer) => (blob.length > CONFIG.length ? gzipSync("other") : blob);
  await expect(receive(CONFIG, { alter })).rejects.toThrow(`missing or damaged: ${digestOf(APP)}`);
});

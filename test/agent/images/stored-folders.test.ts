// Tests how a node receives, unpacks and removes large folders, on a real disk, and how a config that arrives as a blob
// ends its fetch.

import { createHash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { MAX_LAYERS } from "#core/model/services/image.ts";
import { decodeIndex, type LocalEntry, type PackedFolder, packFolder } from "#core/model/volumes/stored-folder.ts";
import { digestOfFiles } from "#core/volumes/folder-changes.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { FOLDER_WAIT_MS, NodeFolders } from "#workers/agent/images/node-folders.ts";
import { ConfigFetcher } from "#workers/agent/state/config-fetcher.ts";
import { SentFilesStore } from "#workers/agent/volumes/sent-files/sent-files-store.ts";

const MIB = 1024 * 1024;
const scratch = mkdtempSync(join(tmpdir(), "stored-folders-"));
afterAll(() => rmSync(scratch, { recursive: true }));

const hash = (bytes: string | Uint8Array): string => createHash("sha256").update(bytes).digest("hex");

function file(path: string, text: string): LocalEntry {
  return { kind: "file", path, mode: 0o444, sizeBytes: text.length, read: () => Buffer.from(text) };
}

function site(page: string): PackedFolder {
  const entries: LocalEntry[] = [
    { kind: "directory", path: "docs", mode: 0o555 },
    { kind: "link", path: "latest", to: "docs/7" },
    ...Array.from({ length: 60 }, (_, index) => file(`docs/${index}`, `page ${index}`)),
    file("empty", ""),
    file("film", "f".repeat(MIB)),
    file("index.html", page),
  ];
  return packFolder({ stack: "shop", label: "./site" }, entries, hash);
}

async function createNode() {
  const clock = new FakeClock();
  const assigned: string[] = [];
  const input = { directory: mkdtempSync(join(scratch, "node-")), clock, hash, assignedFolders: () => assigned };
  return { ...input, assigned, folders: await NodeFolders.load(input), restart: () => NodeFolders.load(input) };
}

async function* streamOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

/** Acts as the coordinator. Returns the number of bytes sent. */
async function deliver(folders: NodeFolders, { reference, content, read }: PackedFolder): Promise<number> {
  let sentBytes = 0;
  for (const { digest, offset } of (await folders.offer(reference, content.layers)).missing) {
    const layer = content.layers.find((each) => each.digest === digest) ?? expect.fail("unknown layer");
    await folders.receive(reference, layer, offset, streamOf(read(layer).subarray(offset)));
    sentBytes += layer.sizeBytes - offset;
  }
  await folders.offer(reference, content.layers);
  return sentBytes;
}

test("a transfer continues after a restart of the agent, and a new version needs only its changed layers", async () => {
  const node = await createNode();
  const [first, second] = [site("one"), site("two")];
  const film = first.content.layers.find(({ sizeBytes }) => sizeBytes === MIB) ?? expect.fail("no layer");
  await node.folders.receive(first.reference, film, 0, streamOf(first.read(film).subarray(0, MIB / 2)));
  const folders = await node.restart();
  const fetched = folders.fetch(first.reference);
  expect(await deliver(folders, first)).toBeLessThan(0.6 * MIB);
  await fetched;
  expect(await deliver(folders, second)).toBeLessThan(10_000);
  const path = await (await node.restart()).prepareMount(second.reference);
  const texts = ["index.html", "docs/59", "empty", "film"].map((name) => readFileSync(join(path, name), "utf8"));
  expect(texts).toEqual(["two", "page 59", "", "f".repeat(MIB)]);
  expect(readlinkSync(join(path, "latest"))).toBe("docs/7");
}, 60_000);

test("a folder with too many files to sync one by one arrives whole, with its modes", async () => {
  const { folders } = await createNode();
  const entries = Array.from({ length: 1_200 }, (_, index) => file(`page-${index}`, `page ${index}`));
  const large = packFolder({ stack: "shop", label: "./site" }, entries, hash);
  await deliver(folders, large);
  const path = await folders.prepareMount(large.reference);
  expect(
    readdirSync(path).filter((name) => readFileSync(join(path, name), "utf8") === name.replace("-", " ")),
  ).toHaveLength(1_200);
  expect(statSync(join(path, "page-7")).mode & 0o777).toBe(0o444);
}, 60_000);

test("an edit of a writable folder unpacks only what differs, and gives all files their new modes", async () => {
  const { folders, directory } = await createNode();
  const database = (rows: string) => file("db", `SQLite format 3\0${rows}`);
  const versions = [
    [file("edited", "1"), file("same", "1"), file("private", "1"), database("1")],
    [file("edited", "2"), file("same", "1"), { ...file("private", "1"), mode: 0o400 }, database("2")],
  ].map((entries) => packFolder({ stack: "shop", label: "./site" }, entries, hash));
  const digests: string[] = [];
  for (const version of versions) {
    await deliver(folders, version);
    digests.push(digestOfFiles((await folders.listFiles(version.reference)).files, hash));
  }
  const path = join(mkdtempSync(join(directory, "volume-")), "_data");
  mkdirSync(path);
  await folders.fillVolume(versions[0]?.reference ?? "", path);
  const unpacked = new Set<string>();
  const volume = { name: "site", path, driver: "local", labels: {}, options: {} };
  const store = new SentFilesStore({ inspect: async () => volume }, { nowMs: () => 0 }, () => ({
    listFiles: (reference) => folders.listFiles(reference),
    fillVolume: async (reference, staging, only) => {
      await folders.fillVolume(reference, staging, only);
      for (const name of readdirSync(staging)) unpacked.add(name);
    },
  }));
  for (const [index, { reference: image }] of versions.entries()) {
    const wantedFiles = { digests, digest: digests[index] ?? "", mountPoints: [] };
    await store.putInPlace([{ ...volume, driverOpts: {}, external: false, mustExist: true, image, wantedFiles }], () =>
      expect.fail(),
    );
  }
  expect([...unpacked].sort()).toEqual(["db", "edited"]);
  expect(["edited", "db"].map((name) => readFileSync(join(path, name), "utf8").at(-1))).toEqual(["2", "2"]);
  expect(["same", "private"].map((name) => statSync(join(path, name)).mode & 0o777)).toEqual([0o444, 0o400]);
});

test("a node keeps the folders of its tasks and the last used version, sends for a damaged layer again, and removes the rest", async () => {
  const { folders, assigned, clock, directory } = await createNode();
  const versions = [site("one"), site("two"), site("six")] as const;
  const references = versions.map(({ reference }) => reference);
  const paths: string[] = [];
  for (const version of versions) {
    await deliver(folders, version);
    await clock.advance(2 * 24 * 3_600_000);
    paths.push(await folders.prepareMount(version.reference));
  }
  assigned.push(versions[0].reference);
  expect(await folders.prune(references)).toBe(true);
  expect(paths.map(existsSync)).toEqual([true, false, true]);
  await expect(folders.prepareMount(versions[1].reference)).rejects.toThrow("it is fetched again");
  writeFileSync(join(directory, "layers", hash("f".repeat(MIB))), "g".repeat(MIB));
  await expect(deliver(folders, versions[1])).rejects.toThrow("was damaged");
  expect(await deliver(folders, versions[1])).toBe(MIB);
  expect(await folders.prune([])).toBe(false);
  assigned.pop();
  expect(await folders.prune([])).toBe(true);
  expect(["layers", "unpacked"].flatMap((name) => readdirSync(join(directory, name)))).toEqual([]);
}, 60_000);

test("a task's wait for a folder ends if the coordinator lacks the folder or stays silent", async () => {
  const { folders, clock } = await createNode();
  const { reference } = site("one");
  const lacking = folders.fetch(reference).catch((error: unknown) => error);
  await folders.offer(reference, undefined);
  expect(String(await lacking)).toContain("deploy again to send them");
  const silent = folders.fetch(reference).catch((error: unknown) => error);
  await clock.advance(FOLDER_WAIT_MS);
  expect(await silent).toMatchObject({ code: "unavailable" });
});

const entry = (path: string, more: object = {}): object => ({
  kind: "file",
  path,
  mode: 0o444,
  layer: 0,
  offset: 0,
  sizeBytes: 1,
  ...more,
});

test.each([
  ["a path outside the folder", [entry("../a")]],
  ["a file below a link", [{ kind: "link", path: "a", to: "/etc" }, entry("a/b")]],
  ["a set-user-ID file", [entry("a", { mode: 0o4755 })]],
  ["a file beyond its layer", [entry("a", { offset: 150 * MIB })]],
  ["an unknown layer", [entry("a", { layer: 1 })]],
  ["files that overlap by 300 MiB", ["a", "b", "c"].map((path) => entry(path, { sizeBytes: 150 * MIB }))],
])("an index with %s is refused", (_, entries) => {
  const layers = [{ digest: "sha256:0", sizeBytes: 150 * MIB }];
  expect(decodeIndex(Buffer.from(JSON.stringify([entry("a")])), layers)).toHaveLength(1);
  expect(() => decodeIndex(Buffer.from(JSON.stringify(entries)), layers)).toThrow("cannot read a folder's files");
});

test("above 200 MiB, a folder's bytes must have been uploaded, and may be 1 GiB", () => {
  const decode = (digests: string) => () => {
    const layers = digests.split("").map((digest) => ({ digest, sizeBytes: 150 * MIB }));
    const entries = layers.map(({ sizeBytes }, layer) => entry(`a${layer}`, { layer, sizeBytes }));
    return decodeIndex(Buffer.from(JSON.stringify(entries)), layers);
  };
  expect(decode("abcdee")()).toHaveLength(6);
  expect(decode("aaa")).toThrow("200 MiB of duplicates");
  expect(decode("abcdefg")).toThrow("1024 MiB");
});

test("the largest folder fits the layers of an image", () => {
  const bytes = new Uint8Array(MIB);
  const large = Array.from({ length: 260 }, (_, index): LocalEntry => ({
    kind: "file",
    path: `large${index}`,
    mode: 0o444,
    sizeBytes: MIB,
    read: () => bytes,
  }));
  const small = Array.from({ length: 1_000 }, (_, index) => file(`small${index}`, "a"));
  const { content } = packFolder({ stack: "a", label: "a" }, [...large, ...small], (each) =>
    hash(each.subarray(0, 20)),
  );
  expect(content.layers.length).toBeLessThanOrEqual(MAX_LAYERS);
});

test("configs that arrive as blobs end their fetches, and the next fetch waits for the chunk that is under way", async () => {
  const requested: string[] = [];
  const fetcher = new ConfigFetcher(({ configId }) => requested.push(configId), new FakeClock());
  const fetches = ["a", "b"].map((id) => fetcher.fetch(id));
  void fetcher.fetch("c");
  for (const id of ["a", "b"]) fetcher.complete(id, Buffer.from(id));
  expect((await Promise.all(fetches)).join()).toBe("a,b");
  expect(requested).toEqual(["a"]);
  fetcher.handleFrame({ type: "config", configId: "a", offset: 0, length: 100, data: "AAAA" });
  expect(requested).toEqual(["a", "c"]);
});

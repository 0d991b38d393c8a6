// Tests that a truncated or damaged tar archive is detected, regardless of how it is split into chunks.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type ArchiveContents, validateTarStream } from "#core/volumes/tar-validation.ts";
import { tarOf } from "#test/tar-archive.ts";

async function* inPieces(bytes: Uint8Array, sizes: readonly number[]): AsyncGenerator<Uint8Array> {
  let at = 0;
  for (let turn = 0; at < bytes.length; turn++) {
    const size = sizes[turn % sizes.length] ?? 1;
    yield bytes.slice(at, at + size);
    at += size;
  }
}

async function readThrough(bytes: Uint8Array, sizes: readonly number[]): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  for await (const piece of validateTarStream("import data", inPieces(bytes, sizes))) pieces.push(piece);
  return Buffer.concat(pieces);
}

const CONTENT = tarOf("seq 300 > one; head -c 2048 /dev/zero > zeros; echo 1 > two", "-b 1 one zeros two");

test("the tar validator passes a complete archive through unchanged in chunks of any size, and rejects a truncated one", async () => {
  const sizes = fc.array(fc.integer({ min: 1, max: 2_000 }), { minLength: 1, maxLength: 5 });
  await fc.assert(
    fc.property(sizes, fc.integer({ min: 512, max: CONTENT.length - 1 }), async (pieces, cut) => {
      expect(Buffer.compare(await readThrough(CONTENT, pieces), CONTENT)).toBe(0);
      await expect(readThrough(CONTENT.subarray(0, cut), pieces)).rejects.toThrow(
        "import data: the tar archive is cut off",
      );
    }),
    { seed: 1, numRuns: 60 },
  );
});

test("a tar archive that is truncated after a file of zeros is rejected", async () => {
  await expect(readThrough(CONTENT.subarray(0, -2_048), [999])).rejects.toThrow("the tar archive is cut off");
});

test.each([0, 1])(
  "a tar archive with a header that is overwritten with the byte %i is rejected as damaged",
  async (byte) => {
    await expect(
      readThrough(Buffer.from(CONTENT).fill(byte, 2_048, 2_560).fill(1, 2_560, 2_561), [999]),
    ).rejects.toThrow("is damaged");
  },
);

async function contentsOf(archive: Uint8Array): Promise<ArchiveContents | undefined> {
  let contents: ArchiveContents | undefined;
  await Array.fromAsync(validateTarStream("import data", inPieces(archive, [700]), (found) => (contents = found)));
  return contents;
}

test.each(["gnu -S", "oldgnu -S", "posix -S", "posix -S --sparse-version=0.1", "ustar"])(
  "for a tar archive in the format %s, the validator counts the files and detects the single top-level folder",
  async (format) => {
    const files = `long=data/$(printf %090d 1)/$(printf %040d 2); mkdir -p $long; touch $long/é; seq 500 > data/a; ln data/a data/b; ln -s a data/c
      for at in $(seq 30); do echo x | dd of=data/sparse bs=16k seek=$at status=none; done`;
    expect(await contentsOf(tarOf(files, `--format=${format} ./data`))).toEqual({ files: 5, leadingFolder: "data" });
    expect(await contentsOf(tarOf(files, `--format=${format} .`))).toEqual({ files: 5 });
  },
);

test("no common top-level folder is reported for a tar archive with a single file or with several top-level folders", async () => {
  expect(await contentsOf(tarOf("touch a", "a"))).toEqual({ files: 1 });
  expect(await contentsOf(tarOf("mkdir a b; touch a/1", "a b"))).toEqual({ files: 1 });
});

test.each([100, 10_240, 5_000_000])(
  "a tar archive that is followed by another one is rejected before its end is passed on (chunks of %i bytes)",
  async (size) => {
    const first = tarOf("touch a", "a");
    const input = Buffer.concat([first, tarOf("head -c 2000000 /dev/zero > b", "b")]);
    let passedBytes = 0;
    const read = async (): Promise<void> => {
      for await (const { length } of validateTarStream("import data", inPieces(input, [size]))) passedBytes += length;
    };
    await expect(read()).rejects.toThrow("the input has several tar archives");
    expect(passedBytes).toBeLessThan(3 * 512);
  },
);

test.each([
  [0, 3_000_000],
  [7, 2_000],
])("a tar archive that is padded with the byte %i passes through unchanged", async (byte, length) => {
  const input = Buffer.concat([CONTENT, Buffer.alloc(length, byte)]);
  expect(Buffer.compare(await readThrough(input, [70_000, 999]), input)).toBe(0);
});

test("a tar archive with a path that leads to a parent folder is rejected, because tar would not unpack it", async () => {
  await expect(contentsOf(tarOf("mkdir a; touch b", "-P -C a ../b"))).rejects.toThrow(`a path with '..': "../b"`);
  expect(await contentsOf(tarOf("touch ..b c..", "..b c.."))).toEqual({ files: 2 });
});

test.each(["gnu", "posix"])("a hard link whose target is missing is found in a %s tar archive", async (format) => {
  const check = (archive: Uint8Array): Promise<unknown> =>
    Array.fromAsync(validateTarStream("import data", inPieces(archive, [700]), undefined, { checksPaths: true }));
  for (const name of ["a", "é".repeat(90)]) {
    const [files, words] = [`echo 1 > ${name}; ln ${name} link`, `--format=${format} ./${name} link`];
    await check(tarOf(files, words));
    await expect(check(tarOf(files, `${words} | tar --delete ./${name}`))).rejects.toThrow("lacks the target");
  }
});

test.each([
  ["a file below a file", "--transform=s,^b,a, a b/c", '"a" is not a folder'],
  ["a file in place of a full folder", "--transform=s,^b,a, b a", "also has a folder"],
  ["a name that is too long", `--transform=s,^a,${"é".repeat(128)}, a`, "more than 255 bytes"],
  ["a folder in place of a file", "--transform=s,^b,a, a b", "accepted"],
  ["a folder that follows its files", "b/c b", "accepted"],
])("the check of an archive's paths agrees with tar about %s", async (_, words, expected) => {
  const archive = tarOf("mkdir b; touch a b/c", words);
  const chunks = validateTarStream("import data", inPieces(archive, [700]), undefined, { checksPaths: true });
  expect(await Array.fromAsync(chunks).then(() => "accepted", String)).toContain(expected);
  const unpacked = Bun.spawnSync(["tar", "-x", "-C", mkdtempSync(join(tmpdir(), "davit-tar-"))], { stdin: archive });
  expect(unpacked.success).toBe(expected === "accepted");
});

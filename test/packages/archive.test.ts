// Tests the tar and ar archives that release packages are built from. The tar archives are read back with the system's
// tar.

import { execFileSync } from "node:child_process";
import { lstatSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ar, type Entry, Packer } from "../../scripts/package/archive.ts";

function unpack(archive: Uint8Array): readonly Entry[] {
  const folder = mkdtempSync(join(tmpdir(), "davit-archive-"));
  const file = join(folder, "a.tar.gz");
  const to = join(folder, "to");
  mkdirSync(to);
  writeFileSync(file, archive);
  execFileSync("tar", ["-xzpf", file, "-C", to]);
  const paths = readdirSync(to, { recursive: true, encoding: "utf8" });
  return paths.toSorted().map((path): Entry => {
    const found = lstatSync(join(to, path));
    if (found.isDirectory()) return { kind: "directory", path: `${path}/` };
    if (found.isSymbolicLink()) return { kind: "link", path, to: readlinkSync(join(to, path)) };
    const content = Uint8Array.from(readFileSync(join(to, path)));
    return { kind: "file", path, content, isExecutable: (found.mode & 0o111) !== 0 };
  });
}

function hashOf(entry: Entry): string {
  return `${entry.path} ${entry.kind === "file" ? Bun.hash(entry.content) : ""}`;
}

const NAME = fc.stringMatching(/^[\w-]{1,20}$/);
const CONTENT = fc.oneof(
  fc.uint8Array({ maxLength: 40 }),
  // Sizes around tar's 512-byte block boundaries.
  fc.integer({ min: 510, max: 1_026 }).map((length) => new Uint8Array(length).fill(7)),
);

test("tar extracts every file, link and folder of a packed archive unchanged", async () => {
  const tree = fc.dictionary(
    NAME,
    fc.oneof(
      fc.record({ kind: fc.constant("file" as const), content: CONTENT, isExecutable: fc.boolean() }),
      fc.record({ kind: fc.constant("link" as const), to: NAME }),
    ),
    { maxKeys: 8, noNullPrototype: true },
  );
  await fc.assert(
    fc.property(tree, (inner) => {
      const entries: readonly Entry[] = [
        { kind: "directory", path: "folder/" },
        ...Object.entries(inner).map(([name, entry]): Entry => ({ ...entry, path: `folder/${name}` })),
      ];
      const sorted = entries.toSorted((a, b) => (a.path < b.path ? -1 : 1));
      expect(unpack(new Packer().tarGz(entries))).toEqual(sorted);
    }),
    { numRuns: 20 },
  );
});

test("a large file between small ones is packed intact, and packing it again gives an identical archive", () => {
  const content = new Uint8Array(1_500_001).map((_, at) => at % 251);
  const entries: readonly Entry[] = [
    { kind: "file", path: "a", content: new Uint8Array([1]), isExecutable: false },
    { kind: "file", path: "b", content, isExecutable: true },
    { kind: "file", path: "c", content: new Uint8Array([2]), isExecutable: false },
  ];
  const packer = new Packer();
  const first = packer.tarGz(entries);
  expect(unpack(first).map(hashOf)).toEqual(entries.map(hashOf));
  expect(Buffer.compare(packer.tarGz(entries), first)).toBe(0);
  // Decompress with zlib, as npm does.
  expect(gunzipSync(first).length).toBe(3 * 512 + 2 * 512 + 1_500_160 + 1_024);
});

test("a path that is too long for the tar format is rejected with an error that names it", () => {
  const path = "x".repeat(101);
  expect(() => new Packer().tarGz([{ kind: "directory", path }])).toThrow(path);
});

test("members of an ar archive start at even offsets", () => {
  const archive = ar([
    ["odd", Buffer.from("123")],
    ["even", Buffer.from("12")],
  ]);
  expect(Buffer.from(archive).toString().split("\n")).toEqual([
    "!<arch>",
    "odd             499162500   0     0     100644  3         `",
    "123",
    "even            499162500   0     0     100644  2         `",
    "12",
  ]);
});

// Tests the Debian package by reading it with dpkg-deb. Installation on a host is covered by the lab tests.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type Entry, Packer } from "../../scripts/package/archive.ts";
import { debianPackage } from "../../scripts/package/debian.ts";

const BINARIES: readonly Entry[] = [
  { kind: "file", path: "davit", content: Buffer.from("#!/bin/sh\necho it runs\n"), isExecutable: true },
];

function make(): Promise<Uint8Array> {
  const input = {
    version: "1.2.3-4",
    architecture: "arm64",
    binaries: BINARIES,
    licenses: Buffer.from("free\n"),
  } as const;
  return debianPackage(input, new Packer());
}

test("dpkg-deb reads the package's name, version and architecture, and every file matches its checksum", async () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-deb-"));
  const path = join(folder, "davit.deb");
  writeFileSync(path, await make());
  const field = (name: string): string =>
    execFileSync("dpkg-deb", ["--field", path, name], { encoding: "utf8" }).trim();
  expect(["Package", "Version", "Architecture"].map(field)).toEqual(["davit", "1.2.3-4", "arm64"]);
  execFileSync("dpkg-deb", ["--raw-extract", path, join(folder, "to")]);
  const root = join(folder, "to");
  const sums = readFileSync(join(root, "DEBIAN/md5sums"), "utf8");
  execFileSync("md5sum", ["--check", "--strict", "--quiet"], { cwd: root, input: sums });
  expect(execFileSync(join(root, "usr/bin/davit"), { encoding: "utf8" })).toBe("it runs\n");
  expect(readFileSync(join(root, "usr/lib/systemd/system/davit.service"), "utf8")).toContain(
    "=/usr/lib/davit/davit up",
  );
  for (const name of readdirSync(join(root, "DEBIAN")).filter((each) => /^(pre|post)/.test(each))) {
    expect(statSync(join(root, "DEBIAN", name)).mode & 0o777).toBe(0o755);
    execFileSync("sh", ["-n", join(root, "DEBIAN", name)]);
  }
});

test("the same contents give the same Debian package, byte for byte", async () => {
  expect(Buffer.compare(await make(), await make())).toBe(0);
});

// Tests the check that keeps a badly signed program for macOS out of a release.

import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { signatureFault } from "../../scripts/package/mac-signature.ts";

const CODE_BYTES = 5_000;

/** Returns a program of one and a part of a second page, with a signature for its first `signedBytes`. */
function signedProgram(signedBytes = CODE_BYTES): Buffer {
  const code = Buffer.alloc(CODE_BYTES, 7);
  code.writeUInt32LE(0xfeed_facf, 0);
  code.writeUInt32LE(2, 16);
  [0x1b, 24].forEach((value, at) => code.writeUInt32LE(value, 32 + 4 * at));
  [0x1d, 16, CODE_BYTES].forEach((value, at) => code.writeUInt32LE(value, 56 + 4 * at));
  const index = Buffer.from("fade0cc0 00000000 00000001 00000000 00000014".replaceAll(" ", ""), "hex");
  const directory = Buffer.alloc(48);
  for (const [offset, value] of [
    [16, 48],
    [28, 2],
    [32, signedBytes],
  ] as const)
    directory.writeUInt32BE(value, offset);
  directory.set([32, 2, 0, 12], 36);
  const hashes = [code.subarray(0, 4_096), code.subarray(4_096, signedBytes)].map((page) =>
    createHash("sha256").update(page).digest(),
  );
  return Buffer.concat([code, index, directory, ...hashes]);
}

function changedAt(offset: number): Buffer {
  return signedProgram().fill(1, offset, offset + 1);
}

test("a program whose pages have their hashes is accepted", () => {
  expect(signatureFault(signedProgram())).toBeUndefined();
});

test.each([
  ["page 0 has changed", changedAt(100)],
  ["page 1 has changed", changedAt(CODE_BYTES - 1)],
  ["does not cover the whole file", signedProgram(4_500)],
  ["has no signature", changedAt(56)],
  ["does not use SHA-256", changedAt(CODE_BYTES + 20 + 37)],
  ["is no Mach-O program", Buffer.from("#!/bin/sh")],
])("a program is refused with '%s'", (fault, program) => {
  expect(signatureFault(program)).toContain(fault);
});

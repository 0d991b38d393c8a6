// Checks the code signature of a program for macOS, on any system: it must cover the whole file, and each page must have
// its hash. The formats are those of Apple's mach-o/loader.h and cs_blobs.h. Pure.

import { createHash } from "node:crypto";

const MACH_O_64 = 0xfeed_facf;
const HEADER_BYTES = 32;
const LC_CODE_SIGNATURE = 0x1d;
const CODE_DIRECTORY_SLOT = 0;
const SHA_256 = 2;

/** Returns what is wrong with the signature, or undefined if it is valid. */
export function signatureFault(program: Buffer): string | undefined {
  if (program.length < HEADER_BYTES || program.readUInt32LE(0) !== MACH_O_64) return "it is no Mach-O program";
  const signatureOffset = findSignature(program);
  const directory = signatureOffset === undefined ? undefined : findCodeDirectory(program.subarray(signatureOffset));
  if (directory === undefined) return "it has no signature";
  if (directory.readUInt8(37) !== SHA_256) return "its signature does not use SHA-256";
  const [hashesOffset, pageCount] = [directory.readUInt32BE(16), directory.readUInt32BE(28)];
  const [signedBytes, hashBytes] = [directory.readUInt32BE(32), directory.readUInt8(36)];
  const pageBytes = 2 ** directory.readUInt8(39);
  if (signedBytes !== signatureOffset || pageCount !== Math.ceil(signedBytes / pageBytes))
    return "its signature does not cover the whole file";
  for (let page = 0; page < pageCount; page++) {
    const content = program.subarray(page * pageBytes, Math.min((page + 1) * pageBytes, signedBytes));
    const hash = directory.subarray(hashesOffset + page * hashBytes).subarray(0, hashBytes);
    if (!createHash("sha256").update(content).digest().equals(hash))
      return `page ${page} has changed since it was signed`;
  }
  return undefined;
}

function findSignature(program: Buffer): number | undefined {
  let offset = HEADER_BYTES;
  for (let remaining = program.readUInt32LE(16); remaining > 0; remaining--) {
    if (program.readUInt32LE(offset) === LC_CODE_SIGNATURE) return program.readUInt32LE(offset + 8);
    offset += program.readUInt32LE(offset + 4);
  }
  return undefined;
}

function findCodeDirectory(signature: Buffer): Buffer | undefined {
  for (let index = 0; index < signature.readUInt32BE(8); index++) {
    const entry = signature.subarray(12 + 8 * index);
    if (entry.readUInt32BE(0) === CODE_DIRECTORY_SLOT) return signature.subarray(entry.readUInt32BE(4));
  }
  return undefined;
}

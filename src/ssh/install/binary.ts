// Uploads a davit binary to a host, for an agent or for the coordinator. The upload is verified by hash and by a test
// run before it replaces the existing binary, which is kept as `<path>.previous`.

import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { DavitError } from "#core/base/errors.ts";
import type { ExecResult, HostCommands } from "#ports/host-shell.ts";
import { scriptArgv, lastLine } from "../base/script.ts";
import uploadScript from "./upload-binary.sh" with { type: "text" };

export type CompressedBinary = {
  /** The gzip-compressed binary. */
  readonly gz: Uint8Array;
  /** SHA-256 of the uncompressed binary, in lower-case hex. */
  readonly sha256: string;
};

export async function hashOfFile(path: string): Promise<string> {
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path)) hash.update(chunk as Uint8Array);
  return hash.digest("hex");
}

/** A binary that is compressed lazily, when a host needs it. */
export type CompressibleBinary = {
  /** SHA-256 of the uncompressed binary, in lower-case hex. */
  readonly sha256: string;
  /** The uncompressed file. */
  readonly path: string;
  /** Returns the gzip-compressed binary. */
  readonly compress: () => Promise<Uint8Array>;
};

/** The size of a chunk to compress. Each chunk blocks the event loop for about 20 ms, which delays heartbeats. */
const CHUNK_BYTES = 1024 * 1024;
/** A libdeflate level. Compared with zlib's fastest level, the output is 20% smaller and takes 50% longer. */
const COMPRESSION_LEVEL = 6;

/**
 * Compresses a file as a series of gzip members, which `gzip -d` concatenates. Updates `hash` with the uncompressed
 * data.
 */
export async function* gzipParts(path: string, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const chunk of createReadStream(path, { highWaterMark: CHUNK_BYTES })) {
    const part = chunk as Uint8Array<ArrayBuffer>;
    hash.update(part);
    yield Bun.gzipSync(part, { level: COMPRESSION_LEVEL, library: "libdeflate" });
  }
}

/** Compresses and hashes a binary for an upload. */
export async function compressBinary(path: string): Promise<CompressedBinary> {
  const hash = createHash("sha256");
  const gz = Buffer.concat(await Array.fromAsync(gzipParts(path, hash)));
  return { gz, sha256: hash.digest("hex") };
}

/** Timeout for an upload. It allows for about 60 MB over a slow connection. */
const UPLOAD_TIMEOUT_MS = 15 * 60_000;

/** The exit code of upload-binary.sh if the binary does not run. */
const TEST_RUN_FAILED = 3;

type UploadOptions = {
  /** False if the binary is meant for other machines, so that it cannot be test-run on this host. */
  readonly shouldTestRun?: boolean;
  /** Called with the number of bytes sent so far. */
  readonly onSent?: (bytes: number) => void;
};

/** Uploads a binary and replaces the file at `path` with it. Rejects with `bootstrap_failed`. */
export async function uploadBinary(
  shell: HostCommands,
  path: string,
  { gz, sha256 }: CompressedBinary,
  { shouldTestRun = true, onSent }: UploadOptions = {},
): Promise<void> {
  const argv = scriptArgv("davit-upload", uploadScript, path, sha256, shouldTestRun ? "--version" : "");
  const progressOption = onSent === undefined ? {} : { onSent };
  const result = await shell.exec(argv, { root: true, stdin: gz, timeoutMs: UPLOAD_TIMEOUT_MS, ...progressOption });
  checkInstallation(shell, path, result);
}

/** Like `uploadBinary`, but takes the binary from the file `source` on the host. */
export async function installBinaryFrom(
  shell: HostCommands,
  path: string,
  source: string,
  sha256: string,
): Promise<void> {
  const argv = scriptArgv("davit-upload", uploadScript, path, sha256, "--version", source);
  checkInstallation(shell, path, await shell.exec(argv, { root: true, timeoutMs: UPLOAD_TIMEOUT_MS }));
}

function checkInstallation(shell: HostCommands, path: string, result: ExecResult): void {
  if (result.exitCode === 0) return;
  const directory = path.slice(0, path.lastIndexOf("/"));
  throw new DavitError("bootstrap_failed", `cannot copy davit to ${shell.target}: ${lastLine(result.stderr)}`, {
    hint:
      result.exitCode === TEST_RUN_FAILED
        ? `check that an x86 processor has SSE4.2 (grep sse4_2 /proc/cpuinfo), and that ${directory} is not mounted noexec`
        : `check the free space for ${directory} (\`df -h ${directory}\`), then try again`,
  });
}

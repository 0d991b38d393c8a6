// Sends a binary to a host in pieces, for slow and metered links. Only the pieces that differ from the host's copy are
// sent. So an upload continues after a cut, and an upgrade leaves out the JavaScript runtime, which rarely changes.

import { createHash } from "node:crypto";
import { type FileHandle, open } from "node:fs/promises";
import { DavitError } from "#core/base/errors.ts";
import type { ExecResult, HostCommands } from "#ports/host-shell.ts";
import { scriptArgv, lastLine } from "../base/script.ts";
import { installBinaryFrom } from "./binary.ts";
import stageScript from "./stage-binary.sh" with { type: "text" };
import writePieceScript from "./write-piece.sh" with { type: "text" };

/** A piece takes two or three seconds at 1 Mbit/s. Other requests to the host wait for at most one piece. */
export const PIECE_BYTES = 512 * 1024;
/** Enough for one piece at 3 kbit/s. A dead link ends the connection much earlier. */
const PIECE_TIMEOUT_MS = 15 * 60_000;

export type PieceProgress = { readonly sentCount: number; readonly totalCount: number; readonly sentBytes: number };

/** Replaces the binary at `path` on the host with the local file `binary.path`. Returns the compressed bytes sent. */
export async function uploadInPieces(
  shell: HostCommands,
  path: string,
  binary: { readonly path: string; readonly sha256: string },
  onProgress: (progress: PieceProgress) => void,
): Promise<number> {
  await using file = await open(binary.path);
  const { size } = await file.stat();
  const run = async (script: string, args: readonly (string | number)[], stdin: Uint8Array | string = "") => {
    const argv = scriptArgv("davit-pieces", script, ...args.map(String), String(PIECE_BYTES));
    return outputOf(shell, path, await shell.exec(argv, { root: true, stdin, timeoutMs: PIECE_TIMEOUT_MS }));
  };
  const hashesOnHost = (await run(stageScript, [path, size])).split("\n");
  const missing: number[] = [];
  for (let index = 0; index * PIECE_BYTES < size; index++) {
    const hash = createHash("sha256").update(await readPiece(file, index));
    if (hash.digest("hex").slice(0, 16) !== hashesOnHost[index]) missing.push(index);
  }
  let sentBytes = 0;
  for (const [sentCount, index] of missing.entries()) {
    onProgress({ sentCount, totalCount: missing.length, sentBytes });
    const gz = Bun.gzipSync(await readPiece(file, index), { level: 9, library: "libdeflate" });
    await run(writePieceScript, [`${path}.staged`, index], gz);
    sentBytes += gz.length;
  }
  await installBinaryFrom(shell, path, `${path}.staged`, binary.sha256);
  return sentBytes;
}

async function readPiece(file: FileHandle, index: number): Promise<Uint8Array<ArrayBuffer>> {
  const piece = new Uint8Array(PIECE_BYTES);
  const { bytesRead } = await file.read(piece, 0, PIECE_BYTES, index * PIECE_BYTES);
  return piece.subarray(0, bytesRead);
}

function outputOf(shell: HostCommands, path: string, { exitCode, stdout, stderr }: ExecResult): string {
  if (exitCode === 0) return stdout;
  const directory = path.slice(0, path.lastIndexOf("/"));
  throw new DavitError("bootstrap_failed", `cannot copy davit to ${shell.target}: ${lastLine(stderr)}`, {
    hint: `check the free space for ${directory} (\`df -h ${directory}\`), then try again`,
  });
}

// Provides the agent binary that nodes run. This is the coordinator's own executable if the node has the same
// architecture, and otherwise a binary from the same directory. The binary is compressed on first use and cached in the
// data directory. Hosts that join at the same time share one memory mapping of the cached file, which is released soon
// after the last join.

import { createHash } from "node:crypto";
import { createWriteStream, existsSync } from "node:fs";
import { open, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import { gzipParts, hashOfFile, type CompressibleBinary } from "#ssh/install/binary.ts";
import type { Architecture } from "#ssh/preflight/architecture.ts";

/**
 * Returns the agent binary for an architecture. With `usePreviousVersion`, returns the version that the coordinator ran
 * before its last upgrade.
 */
export type AgentBinaryProvider = (
  architecture: Architecture,
  usePreviousVersion?: boolean,
) => Promise<CompressibleBinary>;

const OWN_ARCHITECTURE: Architecture = process.arch === "arm64" ? "arm64" : "x64";
/**
 * How long an unused memory mapping is kept. The mapping counts towards this process's memory, so it is kept only long
 * enough for consecutive joins to share it.
 */
const MAPPING_TTL_MS = 60_000;

/**
 * Returns a provider of agent binaries that compresses each binary at most once. `findBinary` returns a binary's path.
 */
export function createAgentBinaryProvider(
  dataDir: string,
  clock: Clock,
  findBinary: typeof binaryPathOf = binaryPathOf,
): AgentBinaryProvider {
  const hashes = new Map<string, Promise<string>>();
  const pendingCompressions = new Map<string, Promise<void>>();
  const mapFile = createFileMapper(clock);

  function hashOf(source: string): Promise<string> {
    const hash = hashes.get(source) ?? hashOfFile(source);
    hashes.set(source, hash);
    // Do not cache a failure: the file may exist by the next join.
    hash.catch(() => hashes.delete(source));
    return hash;
  }

  async function ensureCompressed(source: string, sha256: string, path: string): Promise<void> {
    if (existsSync(path)) return;
    const pending =
      pendingCompressions.get(path) ??
      compressToFile(source, sha256, path).finally(() => pendingCompressions.delete(path));
    pendingCompressions.set(path, pending);
    await pending;
  }

  /**
   * Deletes the compressed binaries of other versions, which would otherwise pile up. A running upload can still read
   * its deleted file.
   */
  async function deleteOtherVersions(architecture: Architecture, currentPath: string): Promise<void> {
    const names = (await readdir(dataDir)).filter((name) => name.startsWith(`agent-${architecture}-`));
    for (const path of names.map((name) => join(dataDir, name)))
      if (path !== currentPath && !pendingCompressions.has(path.replace(/\.new$/, ""))) await rm(path, { force: true });
  }

  return async (architecture, usePreviousVersion = false) => {
    const source = findBinary(architecture, usePreviousVersion);
    const sha256 = await hashOf(source);
    const path = join(dataDir, `agent-${architecture}-${sha256.slice(0, 16)}.gz`);
    return {
      sha256,
      path: source,
      compress: async () => {
        await ensureCompressed(source, sha256, path);
        const gz = mapFile(path);
        await deleteOtherVersions(architecture, path);
        return gz;
      },
    };
  };
}

/** Returns a function that maps a file into memory. Callers share the mapping until it has been unused for a while. */
function createFileMapper(clock: Clock): (path: string) => Uint8Array {
  const mappings = new Map<string, { readonly gz: Uint8Array; readonly timer: Timer }>();

  function mapFile(path: string): Uint8Array {
    const cached = mappings.get(path);
    cached?.timer.cancel();
    const gz = cached?.gz ?? Bun.mmap(path);
    mappings.set(path, { gz, timer: clock.after(MAPPING_TTL_MS, () => release(path)) });
    return gz;
  }

  function release(path: string): void {
    mappings.delete(path);
    // Force garbage collection. The collector sees only a small object, not its 60 MB mapping, and would otherwise keep
    // the mapping for hours.
    Bun.gc(true);
  }

  return mapFile;
}

/** Compresses the binary `source` into the file `path`. Throws if the binary no longer has this hash. */
async function compressToFile(source: string, sha256: string, path: string): Promise<void> {
  const [dataDir, tempPath] = [dirname(path), `${path}.new`];
  const hash = createHash("sha256");
  try {
    await pipeline(gzipParts(source, hash), createWriteStream(tempPath, { mode: 0o600 }));
    // Sync before the rename, or a power cut could leave a truncated file.
    const file = await open(tempPath, "r+");
    try {
      await file.sync();
    } finally {
      await file.close();
    }
    if (hash.digest("hex") === sha256) return await rename(tempPath, path);
  } catch (cause) {
    // Delete the partial file, because the database needs the disk space.
    await rm(tempPath, { force: true });
    throw new DavitError("storage_failed", `cannot prepare the agent in ${dataDir}: ${reasonOf(cause)}`, {
      hint: "make sure that the directory is writable and has 70 MB free, then run the same command again",
      cause,
    });
  }
  await rm(tempPath, { force: true });
  throw new DavitError(
    "bootstrap_failed",
    `cannot prepare the agent: ${source} was replaced while the coordinator is running`,
    {
      hint: "restart the coordinator (`systemctl restart davit`), then run the same command again",
    },
  );
}

function binaryPathOf(architecture: Architecture, usePreviousVersion: boolean): string {
  const isCompiled = import.meta.url.startsWith("file:///$bunfs/");
  const isThisExecutable = isCompiled && architecture === OWN_ARCHITECTURE && process.platform === "linux";
  if (isThisExecutable && !usePreviousVersion) return process.execPath;
  const name = `davit-linux-${architecture}`;
  const directory = isCompiled ? dirname(process.execPath) : join(import.meta.dirname, "../../../dist");
  const path = `${isThisExecutable ? process.execPath : join(directory, name)}${usePreviousVersion ? ".previous" : ""}`;
  if (existsSync(path)) return path;
  if (usePreviousVersion)
    throw new DavitError("not_found", `cannot return to the previous version: ${path} does not exist`, {
      hint: "agents of this version also work with an older coordinator, so it is enough to return the coordinator to its previous version",
    });
  throw new DavitError("bootstrap_failed", `cannot find the agent for linux-${architecture}: ${path} does not exist`, {
    hint: `put ${name} of the same release beside the coordinator's binary (\`npm run build\` creates it in dist/), then run the same command again`,
  });
}

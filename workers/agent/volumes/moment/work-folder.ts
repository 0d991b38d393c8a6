// Creates and removes the folders for the temporary copies of a backup or an export. The agent notes each of them, so
// that its next start can remove those that a crash has left.

import { randomUUID } from "node:crypto";
import { mkdir, readdir, readlink, rm, symlink } from "node:fs/promises";
import { basename, join } from "node:path";
import { reasonOf } from "#core/base/errors.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import type { Log } from "#ports/log.ts";
import type { VolumeOperationDeps } from "../base/operation.ts";
import { runProgram } from "../base/program.ts";
import { listingsDirOf } from "../base/scan-changes.ts";
import { ignoreMissingFile } from "../base/walk.ts";

const NOTES = "temporary-copies";

export type WorkFolder = AsyncDisposable & { readonly path: string };

export async function createWorkFolder(host: VolumeOperationDeps, volume: string): Promise<WorkFolder> {
  const name = `davit-moment-${randomUUID()}`;
  // What is beside a folder of the host is not davit's.
  const path = isHostPath(volume) ? join(host.stateDir, name) : await listingsDirOf(host, { volume, staging: name });
  const note = join(host.stateDir, NOTES, name);
  // A full disk must not prevent a backup. The folder is then in memory.
  await mkdir(join(host.stateDir, NOTES), { recursive: true })
    .then(() => symlink(path, note))
    .catch(() => undefined);
  await mkdir(path, { recursive: true, mode: 0o700 });
  return { path, [Symbol.asyncDispose]: () => removeWithNote(path, note) };
}

/** Call it before the agent serves requests. Never rejects. */
export async function removeLeftoverCopies(stateDir: string, log: Log): Promise<void> {
  try {
    for (const name of (await ignoreMissingFile(readdir(join(stateDir, NOTES)))) ?? []) {
      const note = join(stateDir, NOTES, name);
      const path = await readlink(note);
      if (basename(path) === name) await removeWithNote(path, note);
    }
  } catch (error) {
    log.warn("cannot remove the temporary copies of a backup", { reason: reasonOf(error) });
  }
}

/** Returns false if something is left. */
export async function removeFolder(path: string): Promise<boolean> {
  return (await runProgram(["rm", "--recursive", "--force", "--one-file-system", path])).exitCode === 0;
}

async function removeWithNote(path: string, note: string): Promise<void> {
  if (await removeFolder(path)) await rm(note, { force: true });
}

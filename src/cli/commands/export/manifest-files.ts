// Writes Kubernetes manifests to a directory, one file each. Files that were not written by an export are never
// overwritten. Files of an earlier export that are no longer needed are reported but not deleted. Only their owner can
// read the files, because they hold the values of variables.

import { existsSync, mkdirSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { readTextOrEmpty } from "#disk/read-file.ts";
import { replaceFileSync } from "#disk/replace-file.ts";
import type { Manifest, Note } from "#kubernetes/base/manifest.ts";
import { HEADER_LINE, formatManifest, formatNotes } from "#kubernetes/print.ts";

const NOTES_FILE = "notes.txt";

/**
 * Writes the files, and returns the names of stale files from an earlier export. If a file would overwrite a user's
 * file, throws `already_exists` before anything is written.
 */
export function writeManifests(
  cwd: string,
  outputDir: string,
  manifests: readonly Manifest[],
  notes: readonly Note[],
): { readonly staleFiles: readonly string[] } {
  const directory = resolve(cwd, outputDir);
  const files = new Map(
    manifests.map((manifest) => [
      `${manifest.kind.toLowerCase()}-${manifest.metadata.name}.yaml`,
      `${HEADER_LINE}\n${formatManifest(manifest)}`,
    ]),
  );
  files.set(NOTES_FILE, `${formatNotes(notes).join("\n")}\n`);
  try {
    const existingFiles = existsSync(directory) ? readdirSync(directory) : [];
    const exportedFiles = existingFiles.filter(
      (file) => (files.has(file) || file.endsWith(".yaml")) && isExportedFile(join(directory, file)),
    );
    const conflictingFiles = existingFiles.filter((file) => files.has(file) && !exportedFiles.includes(file));
    if (conflictingFiles.length > 0) throw conflictingFilesError(outputDir, conflictingFiles);
    mkdirSync(directory, { recursive: true });
    for (const [file, content] of files) replaceFileSync(join(directory, file), content, { isSynced: false });
    return { staleFiles: exportedFiles.filter((file) => !files.has(file)).sort() };
  } catch (error) {
    if (error instanceof DavitError) throw error;
    throw new DavitError("storage_failed", `cannot write ${outputDir}: ${reasonOf(error)}`, {
      hint: "choose a directory that you can write to",
      cause: error,
    });
  }
}

function isExportedFile(path: string): boolean {
  // The path may be a directory, or unreadable.
  return readTextOrEmpty(path).startsWith(HEADER_LINE);
}

function conflictingFilesError(outputDir: string, files: readonly string[]): DavitError {
  return new DavitError(
    "already_exists",
    `cannot write ${outputDir}: ${files.join(", ")} ${files.length === 1 ? "exists and does" : "exist and do"} not come from an export`,
    {
      hint: "choose another directory, or move these files. Nothing was written",
    },
  );
}

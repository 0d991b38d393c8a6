// Defines the notes that go with an edit which a node must merge into its data. They can name as many files as a
// folder has, so they travel as one more file among the sent ones, and not in the records. No task sees it. Pure.

import { canonicalJson } from "../base/canonical.ts";
import { DavitError } from "../base/errors.ts";
import type { ListedFile } from "./folder-changes.ts";
import type { DeployedFile, DeployedFiles } from "./merge-files.ts";

export const NOTES_FILE = ".davit-edit.json";
/** Allows 400 bytes for each entry of the largest folder in `kept` and in `earlier`. */
export const MAX_NOTES_BYTES = 16_000_000;

export type EditNotes = {
  /** The files of earlier deployments that stay as they are. The edit does not have their contents. */
  readonly kept: readonly DeployedFile[];
  /** The paths of the sent files with `isFound`. */
  readonly found: readonly string[];
  readonly earlier: DeployedFiles["earlier"];
};

export function encodeNotes(notes: EditNotes): Uint8Array {
  return Buffer.from(canonicalJson(notes));
}

/** The notes come from a user. Throws `invalid_input` if they are damaged, or a path leaves the folder. */
export function decodeNotes(bytes: Uint8Array): EditNotes {
  try {
    const { kept, found, earlier } = JSON.parse(Buffer.from(bytes).toString()) as EditNotes;
    if ([...kept, ...earlier].every(isListedFile) && found.every(isInside)) return { kept, found, earlier };
  } catch {
    // The error below says it.
  }
  throw new DavitError("invalid_input", `cannot read a folder's files: ${NOTES_FILE} is damaged`, {
    hint: "davit uses that name. If you have such a file, rename it",
  });
}

function isListedFile({ path, content }: ListedFile): boolean {
  return isInside(path) && typeof content === "string";
}

function isInside(path: string): boolean {
  return !path.includes("\0") && path.split("/").every((name) => !["", ".", ".."].includes(name));
}

/** `files` are those that came with the notes. Files for a volume without writes come without notes. */
export type SentListing = { readonly files: readonly DeployedFile[]; readonly notes: EditNotes | undefined };

export function deployedFilesOf({ files: sent, notes }: SentListing): DeployedFiles {
  const found = new Set(notes?.found);
  const files = sent.map((file): DeployedFile => (found.has(file.path) ? { ...file, isFound: true } : file));
  return { files: [...files, ...(notes?.kept ?? [])], earlier: notes?.earlier ?? [] };
}

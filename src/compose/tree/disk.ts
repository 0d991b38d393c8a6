// Defines the interface through which the Compose loader reads files. The loader itself does not access the disk.

import type { FolderEntry, Permissions } from "#core/model/volumes/folder-contents.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";

/** The result of reading a path. `isExecutable` means that the file has at least one execute bit set. */
export type FileContent =
  | {
      readonly kind: "file";
      readonly bytes: Uint8Array;
      readonly isExecutable: boolean;
      readonly permissions?: Permissions;
    }
  /** `readContents` reads the files in the directory. */
  | { readonly kind: "directory"; readonly readContents?: () => FolderContents; readonly isLink?: boolean }
  | { readonly kind: "missing" }
  /** Not read, because it is larger than MAX_FILE_BYTES. `read` reads it anyway, and throws if that fails. */
  | {
      readonly kind: "tooLarge";
      readonly size: number;
      readonly read?: () => Uint8Array;
      readonly permissions?: Permissions;
    }
  /** The path exists but cannot be read: permission is denied, or it is not a regular file. */
  | { readonly kind: "failed"; readonly reason: string };

export type FolderContents<Entry = FolderEntry> =
  /**
   * The folder is within the size limits and was read. `entries` includes the folder itself, unless the folder is
   * empty. `skippedPaths` lists paths such as .git and sockets. `symlinkTarget` is set if the folder is a symbolic
   * link.
   */
  | {
      readonly kind: "ok";
      readonly entries: readonly Entry[];
      readonly skippedPaths: readonly string[];
      readonly symlinkTarget?: string;
      /** The folder itself, if it has nothing in it. One with a placeholder comes from Git, which keeps no owners. */
      readonly emptyRoot?: Entry;
    }
  /**
   * The folder is too large for configs. `reason` names the exceeded limit: "more than 200 files". `listLarge` tries
   * again with the higher limits of a folder that is uploaded as an image.
   */
  | ({
      readonly kind: "tooLarge";
      readonly reason: string;
      readonly listLarge?: () => FolderContents<LocalEntry>;
    } & WithPart)
  /** `path` is the unreadable entry. It is empty if the folder itself is unreadable. */
  | ({ readonly kind: "failed"; readonly path: string; readonly reason: string } & WithPart);

/** What can be sent of a folder: all but its databases and the `unreadPaths`. The empty path is the folder itself. */
export type FolderPart = { readonly entries: readonly LocalEntry[]; readonly unreadPaths: readonly string[] };
type WithPart = { readonly listPart?: () => FolderPart };

/** Reads an absolute path, following links. Never throws. */
export type ReadFile = (path: string) => FileContent;

/** Decodes a file as text. On failure, `error` is a message to append to the file name. */
export function textOfFile(content: FileContent): { readonly text: string } | { readonly error: string } {
  switch (content.kind) {
    case "file":
      try {
        return { text: new TextDecoder("utf-8", { fatal: true }).decode(content.bytes) };
      } catch {
        return { error: "is not valid UTF-8: save it with that encoding" };
      }
    case "directory":
      return { error: "is a directory" };
    case "missing":
      return { error: "does not exist" };
    case "tooLarge":
      return { error: `is too large (${content.size} bytes)` };
    case "failed":
      return { error: `cannot be read: ${content.reason}` };
  }
}

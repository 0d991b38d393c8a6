// Defines the interface through which the Compose loader reads files. The loader itself does not access the disk.

import type { FolderEntry } from "../../core/model/folder-contents.ts";

/** The result of reading a path. `isExecutable` means that the file has at least one execute bit set. */
export type FileContent =
  | { readonly kind: "file"; readonly bytes: Uint8Array; readonly isExecutable: boolean }
  /** `contents` reads the files in the directory. */
  | { readonly kind: "directory"; readonly contents?: () => FolderContents }
  | { readonly kind: "missing" }
  /** Not read, because it is larger than MAX_FILE_BYTES. */
  | { readonly kind: "large"; readonly size: number }
  /** The path exists but cannot be read: permission is denied, or it is not a regular file. */
  | { readonly kind: "failed"; readonly reason: string };

export type FolderContents =
  /**
   * The folder is within the size limits and was read. `entries` includes the folder itself, unless it is empty.
   * `leftOut` lists skipped paths, such as .git and sockets. `from` is the link target if the folder is a symbolic
   * link.
   */
  | {
      readonly kind: "small";
      readonly entries: readonly FolderEntry[];
      readonly leftOut: readonly string[];
      readonly from?: string;
    }
  /** The folder is too large. `reason` names the exceeded limit: "more than 200 files". */
  | { readonly kind: "large"; readonly reason: string }
  /** `path` is the unreadable entry. It is empty if the folder itself is unreadable. */
  | { readonly kind: "failed"; readonly path: string; readonly reason: string };

/** Reads an absolute path, following links. Never throws. */
export type ReadFile = (path: string) => FileContent;

/** Decodes a file as text. On failure, `fault` is a message to append to the file name. */
export function textOfFile(content: FileContent): { readonly text: string } | { readonly fault: string } {
  switch (content.kind) {
    case "file":
      try {
        return { text: new TextDecoder(encodingOf(content.bytes), { fatal: true }).decode(content.bytes) };
      } catch {
        return { fault: "is not valid UTF-8" };
      }
    case "directory":
      return { fault: "is a directory" };
    case "missing":
      return { fault: "does not exist" };
    case "large":
      return { fault: `is too large (${content.size} bytes)` };
    case "failed":
      return { fault: `cannot be read: ${content.reason}` };
  }
}

/** Detects the encoding from the byte order mark. Windows editors and shells can write UTF-16. */
function encodingOf([first, second]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : "utf-8";
}

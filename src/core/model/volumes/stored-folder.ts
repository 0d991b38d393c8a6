// Defines how a folder that is too large for configs is stored: as an image of the cluster's own store. So the folder
// is uploaded, limited, cleaned up and copied to the standby coordinator like a pushed image. The first layer is an
// index of the entries, and the others hold the contents of files. Nodes unpack the folder themselves, without the
// container engine. Pure.

import { concatBytes } from "../../base/bytes.ts";
import { canonicalJson } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import { type ImageBlob, type ImageContent, manifestOf, referenceOf } from "../services/image.ts";
import type { Mount } from "../services/mounts.ts";
import type { VolumeSpec } from "../services/service-spec.ts";
import {
  decodeEntries,
  type DirectoryOrLink,
  type FileEntry,
  isIntegerUpTo,
  type Permissions,
  trackingOf,
} from "./folder-contents.ts";
import { allSentFilesOf, type WithSentFiles } from "./sent-files.ts";

const OS = "davit";
const ARCHITECTURE = "folder";
/** The `platform` of an image that is a stored folder. */
export const FOLDER_PLATFORM = `${OS}/${ARCHITECTURE}`;
const MIB = 1024 * 1024;
export const MAX_STORED_FOLDER_BYTES = 200 * MIB;
/** The limit for a folder that a Compose file mounts. */
export const MAX_MOUNTED_FOLDER_BYTES = 100 * MIB;
export const MAX_STORED_FOLDER_ENTRIES = 20_000;
export type FolderLimits = { readonly bytes: number; readonly entries: number };
/** The limits for a function's project with its packages. Nodes unpack nothing larger. */
export const PROJECT_LIMITS: FolderLimits = { bytes: 1024 * MIB, entries: 150_000 };
/** A node reads the index into memory. This limit allows 330 bytes for each entry of a project. */
export const MAX_INDEX_BYTES = 48 * MIB;
/** A file of at least this size gets its own layer. */
const OWN_LAYER_BYTES = MIB;
/** Only this many of the largest files do, so that the number of layers stays within MAX_LAYERS. */
const MAX_OWN_LAYERS = 200;
/**
 * Smaller files share this many layers. The hash of a file's path selects its layer, so a changed file changes only one
 * layer.
 */
const SHARED_LAYERS = 48;
/**
 * Each build of a project changes many small files, and so most shared layers. To keep these small, its largest files
 * get their own layers from a much smaller size on.
 */
const PROJECT_OWN_LAYER_BYTES = 32 * 1024;
const MAX_NAME_CHARS = 100;

/** A file on the user's machine. It is read only when needed, so that a folder is never in memory as a whole. */
type LocalFile = FileEntry<{ readonly sizeBytes: number; readonly read: () => Uint8Array }>;
/** `source` is the entry's absolute path. It is optional. `davit function dev` watches that path for changes. */
export type LocalEntry = (LocalFile | DirectoryOrLink) & { readonly source?: string };

/** `layer` is an index into the image's layers. */
type FileLocation = { readonly layer: number; readonly offset: number; readonly sizeBytes: number };
export type IndexEntry = FileEntry<FileLocation> | DirectoryOrLink;

export type PackedFolder = {
  /** The folder's name in messages. */
  readonly label: string;
  /** The image's name, with its tag. */
  readonly name: string;
  readonly reference: string;
  readonly content: ImageContent;
  /** Reads the files of a blob again. */
  readonly read: (blob: ImageBlob) => Uint8Array;
};

/** `hash` returns SHA-256 in hex. Throws if a file cannot be read, or has changed its size. */
export function packFolder(
  { stack, label, isProject = false }: { readonly stack: string; readonly label: string; readonly isProject?: boolean },
  entries: readonly LocalEntry[],
  hash: (bytes: Uint8Array) => string,
): PackedFolder {
  const readers = new Map<string, () => Uint8Array>();
  const addBlob = (read: () => Uint8Array): ImageBlob => {
    const bytes = read();
    const digest = `sha256:${hash(bytes)}`;
    readers.set(digest, read);
    return { digest, sizeBytes: bytes.length };
  };
  const sorted = entries.toSorted((a, b) => (a.path < b.path ? -1 : 1));
  const groups = groupIntoLayers(sorted, hash, isProject ? PROJECT_OWN_LAYER_BYTES : OWN_LAYER_BYTES);
  const locations = new Map<string, FileLocation>();
  for (const [index, files] of groups.entries())
    files.reduce((offset, { path, sizeBytes }) => {
      locations.set(path, { layer: index + 1, offset, sizeBytes });
      return offset + sizeBytes;
    }, 0);
  const index = sorted.map((entry): IndexEntry => {
    if (entry.kind === "link") return { kind: "link", path: entry.path, to: entry.to, ...trackingOf(entry) };
    const { kind, path, mode } = entry;
    if (kind === "directory") return { kind, path, mode, ...ownerOf(entry) };
    const location = locations.get(path) ?? { layer: 0, offset: 0, sizeBytes: 0 };
    return { kind, path, mode, ...ownerOf(entry), ...trackingOf(entry), ...location };
  });
  const layers = [
    addBlob(() => utf8(canonicalJson(index))),
    ...groups.map((files) => addBlob(() => concatBytes(files.map(readUnchanged)))),
  ];
  const rootfs = { diff_ids: layers.map(({ digest }) => digest) };
  const config = addBlob(() => utf8(canonicalJson({ os: OS, architecture: ARCHITECTURE, rootfs })));
  const content = { config, layers, platform: FOLDER_PLATFORM };
  const name = `files/${toNamePart(stack)}/${toNamePart(label)}:latest`;
  const reference = referenceOf(name, hash(utf8(manifestOf(content))));
  return { label, name, reference, content, read: ({ digest }) => readers.get(digest)?.() ?? new Uint8Array() };
}

/** Only the files of a writable folder have an owner. */
export function ownerOf({ uid, gid }: Permissions): Omit<Permissions, "mode"> {
  return uid === undefined || gid === undefined ? {} : { uid, gid };
}

// The dashboard's page imports this file, so it cannot use `Buffer`.
function utf8(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

function groupIntoLayers(
  entries: readonly LocalEntry[],
  hash: (bytes: Uint8Array) => string,
  ownLayerBytes: number,
): readonly (readonly LocalFile[])[] {
  const files = entries.filter((entry) => entry.kind === "file").filter(({ sizeBytes }) => sizeBytes > 0);
  const large = files.filter(({ sizeBytes }) => sizeBytes >= ownLayerBytes).sort((a, b) => b.sizeBytes - a.sizeBytes);
  const ownLayers = new Set(large.slice(0, MAX_OWN_LAYERS).map(({ path }) => path));
  const layerOf = ({ path }: LocalFile): string | number =>
    ownLayers.has(path) ? path : Number.parseInt(hash(utf8(path)).slice(0, 8), 16) % SHARED_LAYERS;
  return [...Map.groupBy(files, layerOf).values()];
}

function readUnchanged({ path, sizeBytes, read }: LocalFile): Uint8Array {
  const bytes = read();
  if (bytes.length === sizeBytes) return bytes;
  throw new DavitError("invalid_input", `${path} changed while davit was reading it`, { hint: "deploy again" });
}

function toNamePart(text: string): string {
  const words = text.toLowerCase().match(/[a-z0-9]+/g) ?? ["folder"];
  return words
    .join("-")
    .slice(-MAX_NAME_CHARS / 2)
    .replace(/^-/, "");
}

/**
 * Returns the entries sorted by path. Throws `invalid_input` if a path leaves the folder, a file lies outside its layer,
 * or the files are too large together.
 */
export function decodeIndex(bytes: Uint8Array, layers: readonly ImageBlob[]): readonly IndexEntry[] {
  const entries = decodeEntries<FileLocation>(bytes, PROJECT_LIMITS.entries, ({ layer, offset, sizeBytes }) => {
    const layerBytes = typeof layer === "number" ? (layers[layer]?.sizeBytes ?? -1) : -1;
    return isIntegerUpTo(offset, layerBytes) && isIntegerUpTo(sizeBytes, layerBytes - Number(offset));
  });
  // Entries may overlap, and equal files share a blob. That must not let a small upload fill a node's disk.
  const blobs = new Map(layers.map(({ digest, sizeBytes }) => [digest, sizeBytes]));
  const uploadedBytes = [...blobs.values()].reduce((sum, sizeBytes) => sum + sizeBytes, 0);
  const maxBytes = Math.min(PROJECT_LIMITS.bytes, MAX_STORED_FOLDER_BYTES + uploadedBytes);
  if (fileBytesOf(entries) <= maxBytes) return entries;
  const excess =
    maxBytes < PROJECT_LIMITS.bytes ? `${MAX_STORED_FOLDER_BYTES / MIB} MiB of duplicates` : `${maxBytes / MIB} MiB`;
  throw new DavitError("invalid_input", `cannot read a folder's files: they have more than ${excess}`);
}

export function fileBytesOf(entries: readonly (LocalEntry | IndexEntry)[]): number {
  return entries.reduce((sum, entry) => sum + (entry.kind === "file" ? entry.sizeBytes : 0), 0);
}

/** Returns the references of the stored folders that a container mounts. */
export function storedFoldersOf({ mounts }: { readonly mounts: readonly Mount[] }): readonly string[] {
  return mounts.flatMap((mount) => (mount.kind === "folder" ? (mount.image ?? []) : []));
}

/** Returns the references of the stored folders that were sent for a container's volumes. */
export function sentFoldersOf(
  volumes: readonly (WithSentFiles & Pick<VolumeSpec, "name">)[],
  { mounts }: { readonly mounts: readonly Mount[] },
): readonly string[] {
  return volumes
    .filter(({ name }) => mounts.some((mount) => mount.kind === "volume" && mount.volume === name))
    .flatMap((volume) => allSentFilesOf(volume).flatMap(({ image }) => image ?? []));
}

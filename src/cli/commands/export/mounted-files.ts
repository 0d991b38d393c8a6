// Writes the files and folders that were sent with a stack, at the paths that its Compose file has for them.

import { posix } from "node:path";
import type { DavitClient } from "#client/types.ts";
import type { MountedFiles } from "#contract/services/stack-export.ts";
import { ignoreNotFound } from "#core/base/errors.ts";
import type { ImageBlob } from "#core/model/services/image.ts";
import { decodeFolder } from "#core/model/volumes/folder-contents.ts";
import { decodeIndex } from "#core/model/volumes/stored-folder.ts";
import { NOTES_FILE } from "#core/volumes/edit-notes.ts";
import { bytesOf } from "#core/volumes/folder-changes.ts";
import { tarEntries } from "#images/tar-entries.ts";
import type { CombinedFile } from "./combine-files.ts";
import { contains, EXPORT_FOLDER, isOutside, placeOf } from "./layout.ts";
import type { FileToWrite, ProjectFolder } from "./project-folder.ts";

/** Mounted files whose `name` is their path. */
export function withPaths(files: readonly MountedFiles[], { configFiles, labelFiles }: CombinedFile): MountedFiles[] {
  const pathOf = ({ name, kind }: MountedFiles): string | undefined =>
    kind === "file" && Object.hasOwn(configFiles, name) ? configFiles[name] : /^[./~]/.test(name) ? name : undefined;
  return [
    // The other configs have their contents from the Compose file or from a variable.
    ...files.flatMap((one) => [pathOf(one) ?? []].flat().map((name) => ({ ...one, name }))),
    ...Object.entries(labelFiles).map(([name, text]): MountedFiles => ({
      name,
      kind: "file",
      contents: Buffer.from(text).toString("base64"),
    })),
  ];
}

export type Destination = {
  readonly client: DavitClient;
  readonly stack: string;
  readonly folder: ProjectFolder;
  readonly projectFolder: string;
};

/** Returns the warnings. */
export async function writeMountedFiles(
  destination: Destination,
  mounted: MountedFiles,
  privateFiles: readonly string[],
): Promise<readonly string[]> {
  const { folder, projectFolder } = destination;
  const { name, kind } = mounted;
  const files = await readFiles(destination, mounted);
  if (files === undefined) return [`the coordinator has lost the files of ${name}, so the export lacks them`];
  const privatePlaces = new Set([...privateFiles, "compose.yaml"].map((path) => placeOf(projectFolder, path)));
  const root = placeOf(projectFolder, kind === "volume_file" ? posix.dirname(name) : name);
  const warnings = isOutside(name)
    ? [`${name} is outside the project: copy ${placeOf(projectFolder, name)} there`]
    : [];
  for (const [path, file] of files) {
    const place = posix.join(root, path);
    if (path === NOTES_FILE || (!isOutside(name) && contains(EXPORT_FOLDER, place))) continue;
    const shown = kind === "folder" ? `${name.replace(/\/$/, "")}/${path}` : name;
    if (privatePlaces.has(place))
      warnings.push(`${shown} is mounted, but not written: it may have variables or secrets`);
    else if (!(await folder.add(place, file))) warnings.push(`the services have different versions of ${shown}`);
  }
  return warnings;
}

/** Returns them by their paths in the folder, or undefined if they are lost. */
async function readFiles(
  { client, stack }: Destination,
  { kind, contents, image, isExecutable }: MountedFiles,
): Promise<readonly (readonly [path: string, file: FileToWrite])[] | undefined> {
  if (image !== undefined) return await readLargeFolder(client.exportStackImage(stack, image)).catch(ignoreNotFound);
  if (contents === undefined) return undefined;
  const bytes = Buffer.from(contents, "base64");
  if (kind === "file") return [[".", { kind, bytes, isExecutable }]];
  return (bytes.length === 0 ? [] : decodeFolder(bytes)).map((entry) => [
    entry.path,
    entry.kind === "file" ? fileOf(bytesOf(entry), entry.mode) : entry,
  ]);
}

function fileOf(bytes: Uint8Array, mode: number): FileToWrite {
  return { kind: "file", bytes, isExecutable: (mode & 0o100) !== 0 };
}

/** A mounted folder has at most 100 MiB, so it fits into memory. */
async function readLargeFolder(archive: AsyncIterable<Uint8Array>): ReturnType<typeof readFiles> {
  const files = new Map<string, Buffer>();
  for await (const { name, content } of tarEntries(archive))
    files.set(posix.basename(name), Buffer.concat(await Array.fromAsync(content)));
  const [{ Layers }]: [{ Layers: readonly string[] }] = JSON.parse(String(files.get("manifest.json")));
  const layers = Layers.map((path) => files.get(posix.basename(path)) ?? Buffer.alloc(0));
  const blobs = layers.map(({ length }, index): ImageBlob => ({ digest: Layers[index] ?? "", sizeBytes: length }));
  return decodeIndex(layers[0] ?? Buffer.alloc(0), blobs).map((entry) => {
    if (entry.kind !== "file") return [entry.path, entry];
    const { path, layer, offset, sizeBytes, mode } = entry;
    return [path, fileOf(layers[layer]?.subarray(offset, offset + sizeBytes) ?? Buffer.alloc(0), mode)];
  });
}

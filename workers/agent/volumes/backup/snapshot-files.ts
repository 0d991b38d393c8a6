// Outputs a file or folder of a snapshot as the tar archive that `davit cp` expects. Nothing is written to the disk. As
// after a restore, the consistent copy of a SQLite file takes the place of the live one and its journals. The archive
// gets its end only after restic has succeeded.

import { posix } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { isWithin } from "#core/facts/volumes/host-folders.ts";
import { plainPath } from "#core/facts/volumes/local-data.ts";
import { SNAPSHOT_FOLDER, UNFINISHED_SNAPSHOT_FOLDER } from "#core/model/functions/function-files.ts";
import type { SnapshotFilesRequest, SnapshotFilesResult } from "#core/protocol/backup-calls.ts";
import type { TarEntry } from "#core/volumes/tar-header.ts";
import { toBytes } from "../../copy/container-files.ts";
import { type Attributes, BLOCK_BYTES, headers, paddingFor, TYPE } from "../../copy/tar-headers.ts";
import { databaseOf } from "../moment/sqlite-copies.ts";
import { DumpedArchive, type WriteBytes } from "./dumped-archive.ts";
import { type Restic, resticError, type ResticHost } from "./restic.ts";
import { findNodes, type SnapshotNode } from "./snapshot-nodes.ts";

/** `name` is the first name in the archive, with one character for each byte. */
type Reader = {
  readonly restic: Restic<ResticHost>;
  readonly snapshot: string;
  readonly name: string;
  readonly output: WriteBytes;
};

export async function readSnapshotFiles(
  restic: Restic<ResticHost>,
  { snapshot, path, name }: SnapshotFilesRequest,
  output: WriteBytes,
): Promise<SnapshotFilesResult> {
  const [root, ...others] = (await findNodes(restic, [snapshot, "/"], () => true)).keys();
  if (root === undefined || others.length > 0)
    throw new DavitError("conflict", `davit did not make backup ${snapshot}: its files are not in one folder`);
  const [wanted, copyPath] = [plainPath(`${root}/${path}`), plainPath(`${root}/${SNAPSHOT_FOLDER}/${path}`)];
  const paths = [...new Set([wanted, copyPath, databaseOf(copyPath)])];
  const nodes = await findNodes(restic, [snapshot, ...paths], (node) => paths.includes(node.path));
  const [node, copy, database] = [wanted, copyPath, databaseOf(copyPath)].map((one) => nodes.get(one));
  const isReplacedJournal = copy === undefined && database?.type === "file";
  if (node === undefined || isReplacedJournal) return "missing";
  const reader = { restic, snapshot, name: toBytes(name), output };
  if (node.type === "file") await writeFile(reader, copy?.type === "file" ? copy : node, node);
  else if (node.type === "dir")
    await writeFolder(reader, node, copy?.type === "dir" ? copy : undefined, wanted === root);
  else return "special";
  await output(new Uint8Array(2 * BLOCK_BYTES));
  return "read";
}

async function writeFile(reader: Reader, { path, sizeBytes }: SnapshotNode, attributes: Attributes): Promise<void> {
  const { name, output } = reader;
  await output(Buffer.concat([...headers(TYPE.file, name, attributes, sizeBytes)]));
  let readBytes = 0;
  await dump(reader, path, async (bytes) => {
    readBytes += bytes.length;
    if (readBytes <= sizeBytes) await output(bytes);
  });
  if (readBytes !== sizeBytes)
    throw new DavitError("unavailable", `restic has read ${readBytes} bytes of a file that has ${sizeBytes}`);
  await output(paddingFor(sizeBytes));
}

async function writeFolder(
  reader: Reader,
  folder: SnapshotNode,
  copiesFolder: SnapshotNode | undefined,
  isRoot: boolean,
): Promise<void> {
  const { name, output } = reader;
  const copies = copiesFolder === undefined ? new Set() : await filesBelow(reader, copiesFolder.path);
  const hidden = isRoot ? [SNAPSHOT_FOLDER, UNFINISHED_SNAPSHOT_FOLDER] : [];
  const databases = new Map<string, TarEntry>();
  const keep = async (path: string, entry: TarEntry, attributes: Attributes = entry): Promise<WriteBytes> => {
    const { type, sizeBytes, target } = entry;
    const entryName = `${name}/${path}${type === TYPE.folder ? "/" : ""}`;
    await output(Buffer.concat([...headers(type, entryName, attributes, sizeBytes, target)]));
    return output;
  };
  await output(Buffer.concat([...headers(TYPE.folder, `${name}/`, folder)]));
  await dumpFolder(reader, folder.path, async (path, entry) => {
    const isReplaced = entry.type === TYPE.file && (copies.has(path) || copies.has(databaseOf(path)));
    if (isReplaced && copies.has(path)) databases.set(path, entry);
    return isReplaced || hidden.some((one) => isWithin(path, one)) ? undefined : await keep(path, entry);
  });
  if (copiesFolder === undefined || databases.size === 0) return;
  await dumpFolder(reader, copiesFolder.path, async (path, entry) =>
    databases.has(path) ? await keep(path, entry, databases.get(path)) : undefined,
  );
}

async function filesBelow({ restic, snapshot }: Reader, folder: string): Promise<ReadonlySet<string>> {
  const files = await findNodes(restic, ["--recursive", snapshot, folder], ({ type }) => type === "file");
  return new Set(files.keys().map((path) => toBytes(posix.relative(folder, path))));
}

/** `onEntry` gets each path below the folder. */
async function dumpFolder(
  reader: Reader,
  folder: string,
  onEntry: (path: string, entry: TarEntry) => Promise<WriteBytes | undefined>,
): Promise<void> {
  const prefix = `${toBytes(folder)}/`;
  const archive = new DumpedArchive((entry) => {
    const path = plainPath(entry.name);
    if (path.startsWith(prefix) && !path.split("/").includes("..")) return onEntry(path.slice(prefix.length), entry);
    throw new DavitError("conflict", `davit did not make backup ${reader.snapshot}: a name leads out of its folder`);
  });
  await dump(reader, folder, (bytes) => archive.push(bytes));
  if (!archive.isComplete) throw new DavitError("unavailable", "restic has written only a part of the folder");
}

async function dump({ restic, snapshot }: Reader, path: string, output: WriteBytes): Promise<void> {
  const result = await restic.run(["dump", "--no-lock", snapshot, path], { output, maxOutputChars: 0 });
  if (result.exitCode !== 0) throw resticError(result);
}

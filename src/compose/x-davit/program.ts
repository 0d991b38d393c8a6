// Reads `x-davit.program`, which makes a service run under systemd instead of in a container. The service gets a
// reserved image name, which marks it as a program, and its file or folder becomes a mount. Pure except for reading
// files.

import { posix } from "node:path";
import { PROGRAM_FOLDER, PROGRAM_IMAGE } from "#core/model/services/program.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import { FOLDER_ROOT, type FolderEntry } from "#core/model/volumes/folder-contents.ts";
import { type LocalEntry, MAX_STORED_FOLDER_BYTES } from "#core/model/volumes/stored-folder.ts";
import type { ServiceContext } from "../resources/service-context.ts";
import type { FileContent, FolderContents } from "../tree/disk.ts";
import { type MapNode, textNode, withEntry } from "../tree/node.ts";
import { absolutePath } from "../tree/paths.ts";
import type { ComposeReader } from "../values/reader.ts";
import { nodeAt } from "./function-defaults.ts";
import { checkCommand, EXECUTE_BITS, linkProblem } from "./program-checks.ts";

const KEY = "x-davit.program";
const CONFLICTING_KEYS = ["image", "build", "pull_policy", "x-davit.function"];
/** The program runs as a user who does not own its files, so the files must be readable by everyone. */
const READABLE_MODE = 0o444;
const EXECUTABLE_MODE = 0o555;

/** `problem` is the rest of an error message that starts with the program's path. */
type ProgramFiles = { readonly entries: readonly LocalEntry[] } | { readonly problem: string };

/** Gives a program its image. Other services are returned unchanged. */
export function withProgramImage(reader: ComposeReader, serviceName: string, map: MapNode): MapNode {
  if (!hasProgram(map)) return map;
  for (const key of CONFLICTING_KEYS) {
    const node = nodeAt(map, key);
    if (node !== undefined)
      reader.reportProblem(
        node.at,
        `services.${serviceName}.${key}`,
        `cannot be combined with ${KEY}: remove one of them`,
      );
  }
  return withEntry(map, "image", textNode(PROGRAM_IMAGE, map.at));
}

function hasProgram(map: MapNode): boolean {
  const node = nodeAt(map, KEY);
  return node !== undefined && !(node.kind === "scalar" && node.text === "false");
}

/** Adds the mount for a program's files. A single file is also the default command. `platform` is that of a binary. */
export function withProgramFiles(
  { reader, configs, secrets, readFile, directory, environment }: ServiceContext,
  map: MapNode,
  servicePath: string,
  container: ContainerSpec,
): { readonly container: ContainerSpec; readonly platform?: string } {
  const node = nodeAt(map, KEY);
  const path = `${servicePath}.${KEY}`;
  const source = hasProgram(map) ? reader.text(node, path) : undefined;
  if (node === undefined || source === undefined || source === "true") return { container };
  const localPath = absolutePath(source, directory, environment["HOME"]);
  const name = posix.basename(localPath);
  const content = readFile(localPath);
  const files = source === "" ? { problem: "is empty: write a path, or true" } : readProgramFiles(content, name);
  if ("problem" in files) {
    reader.reportProblem(node.at, path, `'${source}' ${files.problem}`);
    return { container };
  }
  if (files.entries.some((entry) => entry.path === ".env"))
    reader.reportWarning(node.at, path, `'${source}' contains .env, which is sent to the nodes with the other files`);
  const secretFiles = secrets.plainFiles().map((file) => posix.relative(localPath, file));
  for (const entry of files.entries.filter((one) => secretFiles.includes(one.path)))
    reader.reportProblem(
      node.at,
      path,
      `'${source}' contains ${entry.path}, a secret's file, which would reach the nodes in clear text: move it out of that folder`,
    );
  const stored = configs.storeLocalFolder(node.at, path, name, files.entries.map(withProgramMode));
  if (stored === undefined) return { container };
  const mounts = [...container.mounts, { kind: "folder", name, target: PROGRAM_FOLDER, ...stored } as const];
  if (container.mounts.some(({ target }) => target === PROGRAM_FOLDER))
    reader.reportProblem(node.at, servicePath, `has two mounts at ${PROGRAM_FOLDER}`);
  const runsFile = content.kind !== "directory" && (container.entrypoint ?? container.command) === undefined;
  const result = { ...container, ...(runsFile && { command: [`${PROGRAM_FOLDER}/${name}`] }), mounts };
  const { problem, warning, platform } = checkCommand(result, files.entries);
  for (const message of [problem, linkProblem(result, files.entries)])
    if (message !== undefined) reader.reportProblem(node.at, path, message);
  if (warning !== undefined) reader.reportWarning(node.at, path, warning);
  return { container: result, ...(platform !== undefined && { platform }) };
}

function readProgramFiles(content: FileContent, name: string): ProgramFiles {
  switch (content.kind) {
    case "missing":
      return { problem: "does not exist on this machine: for a program of the nodes, write true and set command" };
    case "failed":
      return { problem: `cannot be read: ${content.reason}` };
    case "file":
      return singleFile(name, content.bytes.length, () => content.bytes);
    case "tooLarge":
      return content.read === undefined || content.size > MAX_STORED_FOLDER_BYTES
        ? { problem: `is larger than ${MAX_STORED_FOLDER_BYTES / 1_048_576} MiB` }
        : singleFile(name, content.size, content.read);
    case "directory": {
      const folder = content.readContents?.() ?? { kind: "ok", entries: [], skippedPaths: [] };
      if (folder.kind === "tooLarge" && folder.listLarge !== undefined) return filesOf(folder.listLarge());
      if (folder.kind !== "ok") return filesOf(folder);
      const { emptyRoot: _root, ...contents } = folder;
      return filesOf({ ...contents, entries: folder.entries.map(toLocalEntry) });
    }
  }
}

function singleFile(name: string, sizeBytes: number, read: () => Uint8Array): ProgramFiles {
  return {
    entries: [
      { kind: "directory", path: FOLDER_ROOT, mode: EXECUTABLE_MODE },
      { kind: "file", path: name, mode: EXECUTABLE_MODE, sizeBytes, read },
    ],
  };
}

function filesOf(folder: FolderContents<LocalEntry>): ProgramFiles {
  if (folder.kind === "tooLarge") return { problem: `has ${folder.reason}: use an image` };
  if (folder.kind === "failed") return { problem: `cannot be read: ${folder.path || "."}: ${folder.reason}` };
  return folder.entries.length === 0 ? { problem: "is an empty folder: build the program first" } : folder;
}

function toLocalEntry(entry: FolderEntry): LocalEntry {
  if (entry.kind === "link") return entry;
  const { path, mode } = entry;
  if (entry.kind === "directory") return { kind: "directory", path, mode };
  const bytes = Buffer.from(entry.data, "base64");
  return { kind: "file", path, mode, sizeBytes: bytes.length, read: () => bytes };
}

/**
 * Drops a file's owner and normalizes its mode, so that another user or umask does not replace the tasks.
 */
function withProgramMode(entry: LocalEntry): LocalEntry {
  if (entry.kind === "link") return entry;
  const isExecutable = entry.kind === "directory" || (entry.mode & EXECUTE_BITS) !== 0;
  const { uid: _uid, gid: _gid, ...withoutOwner } = entry;
  return { ...withoutOwner, mode: isExecutable ? EXECUTABLE_MODE : READABLE_MODE };
}

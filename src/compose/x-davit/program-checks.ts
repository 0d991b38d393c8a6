// Compares a program's command and links with its files, to report at the deployment what would fail on the node. Pure
// except for reading files.

import { posix } from "node:path";
import { elfArchitectureOf, isElf } from "#core/base/elf.ts";
import { isInside, isSandboxed, PROGRAM_FOLDER, SANDBOX_HOST_FOLDERS } from "#core/model/services/program.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";

export const EXECUTE_BITS = 0o111;
/** Linux reads this much of a script's first line. */
const FIRST_LINE_BYTES = 256;
/** The folders that systemd creates in a sandbox. */
const SANDBOX_OWN_FOLDERS = ["/dev", "/proc", "/sys", "/tmp", "/var/tmp"];

/** `platform` is set if the command is a binary, which runs on only one architecture. */
type CommandCheck = { readonly problem?: string; readonly warning?: string; readonly platform?: string };

export function checkCommand(container: ContainerSpec, entries: readonly LocalEntry[]): CommandCheck {
  const { entrypoint = [], command = [], workingDir = PROGRAM_FOLDER, env } = container;
  const [first = ""] = [...entrypoint, ...command];
  const pathOnNode = posix.resolve("/", workingDir, first);
  if (!isInside(pathOnNode, PROGRAM_FOLDER)) return {};
  const path = posix.relative(PROGRAM_FOLDER, pathOnNode);
  const entry = entries.find((candidate) => candidate.path === path);
  if (!first.includes("/"))
    return entry?.kind === "file" && env["PATH"] === undefined
      ? { warning: `the command '${first}' is looked up in the node's PATH: to run your file, write ./${first}` }
      : {};
  if (entries.some((link) => link.kind === "link" && (link.path === path || isInside(path, link.path)))) return {};
  if (entry?.kind !== "file")
    return {
      problem: `the command '${first}' is not among the program's files, which are at ${PROGRAM_FOLDER}: write a file's path relative to that folder`,
    };
  if ((entry.mode & EXECUTE_BITS) === 0) return { problem: `'${path}' is not executable: run \`chmod +x\` on it` };
  return checkFormat(path, entry.read().subarray(0, FIRST_LINE_BYTES));
}

function checkFormat(path: string, start: Uint8Array): CommandCheck {
  if (isElf(start)) {
    const architecture = elfArchitectureOf(start);
    return architecture === undefined
      ? { problem: `'${path}' is built for another processor: build it for amd64 or arm64` }
      : { platform: `linux/${architecture}` };
  }
  const [firstLine = ""] = Buffer.from(start).toString("latin1").split("\n");
  if (!firstLine.startsWith("#!"))
    return {
      problem: `'${path}' is neither a program for Linux nor a script that starts with #!: build it for Linux, or name its interpreter in command`,
    };
  return firstLine.endsWith("\r")
    ? { problem: `'${path}' has Windows line ends (CRLF), which Linux reads as part of the #! line: save it with LF` }
    : {};
}

/** Finds a link to a path that the sandbox does not have. A link to the node's files, such as its Python, is fine. */
export function linkProblem(container: ContainerSpec, entries: readonly LocalEntry[]): string | undefined {
  if (!isSandboxed(container)) return undefined;
  const folders = [...SANDBOX_HOST_FOLDERS, ...SANDBOX_OWN_FOLDERS, ...container.mounts.map(({ target }) => target)];
  for (const entry of entries) {
    if (entry.kind !== "link") continue;
    const target = posix.resolve(PROGRAM_FOLDER, posix.dirname(entry.path), entry.to);
    if (!folders.some((folder) => target === folder || isInside(target, folder) || isInside(folder, target)))
      return `'${entry.path}' is a link to ${entry.to}, which is not sent to the nodes: put the file itself into the folder, or remove the link`;
  }
  return undefined;
}

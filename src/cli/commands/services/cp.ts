// Defines `davit cp`, which copies files between this machine and a service's containers with the rules of
// `docker cp`. The files travel as a tar archive, which this machine's tar program writes or extracts.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, lstatSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, posix, resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import type { ExecStream } from "#client/exec.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { YES_FLAG, type YesFlag } from "../../operations/project/conflict.ts";
import { confirmFolderStack } from "../../operations/project/other-project.ts";
import { findService, PROJECT_ALIASES, PROJECT_FLAGS, type ProjectFlags } from "../../operations/project/project.ts";
import { findRunningTasks, INDEX_FLAG } from "./tasks.ts";

type OpenArchive = (direction: "download" | "upload", path: string) => Promise<ExecStream>;

const COPY_OPTIONS = { recursive: true, verbatimSymlinks: true, preserveTimestamps: true } as const;

export const cp = buildCommand<ProjectFlags & YesFlag & { readonly index?: number }, [string, string], CliContext>({
  docs: {
    brief: "copy files from or to a service's containers: davit cp web:/app/log.txt .",
    fullDescription:
      "Copies a file or directory from the first running task of a service, or into all its running tasks. 'DIR/.' copies the contents of a directory. The local path '-' means a tar archive on standard input or output. An overwritten file keeps its owner, and a new file in a volume belongs to the program's user. Files outside volumes are lost when a task is replaced.",
  },
  parameters: {
    aliases: { ...PROJECT_ALIASES, y: "yes" },
    positional: {
      kind: "tuple",
      parameters: [
        { parse: String, placeholder: "SOURCE", brief: "SERVICE:PATH, or a local path" },
        { parse: String, placeholder: "TARGET", brief: "a local path, or SERVICE:PATH" },
      ],
    },
    flags: { index: INDEX_FLAG, ...PROJECT_FLAGS, yes: YES_FLAG },
  },
  async func(flags, source, target) {
    const [from, to] = [parseContainerPath(source), parseContainerPath(target)];
    const remote = from ?? to;
    if (remote === undefined || (from !== undefined && to !== undefined))
      throw new DavitError("invalid_input", "exactly one of the two paths must be in a container", {
        hint: "write davit cp web:/app/log.txt . or davit cp ./file web:/app/",
      });
    if (to !== undefined && !(await confirmFolderStack(this, flags, "copy into", [remote.service]))) return;
    const tasks = await findRunningTasks(this, await findService(this, flags, remote.service), flags.index);
    if (source === "-" && tasks.length > 1)
      throw new DavitError("invalid_input", "standard input can be copied into only one task", {
        hint: "choose one with --index",
      });
    const client = await this.client();
    for (const task of from === undefined ? tasks : [tasks[0]]) {
      const remoteLabel = `${task.name}:${remote.path}`;
      const description = from === undefined ? `${source} to ${remoteLabel}` : `${remoteLabel} to ${target}`;
      const open: OpenArchive = (direction, path) =>
        client.copyFiles(task.id, { direction, path }, `cannot copy ${description}`);
      await (from === undefined ? upload(this, open, source, remote.path) : download(this, open, remote.path, target));
      printInfo(this, `copied ${description}`);
    }
  },
});

/**
 * Parses `SERVICE:PATH`. Returns undefined for a local path. As in Docker, a local path with a colon must start with
 * `.` or `/`, and container paths are relative to the root.
 */
function parseContainerPath(text: string): { readonly service: string; readonly path: string } | undefined {
  const [, service, path = ""] = /^([^./:][^/:]*):\/?(.*)$/s.exec(text) ?? [];
  return service === undefined ? undefined : { service, path: `/${path}` };
}

/** Extracts into a temporary directory first, so that a broken download leaves the target as it was. */
async function download(context: CliContext, open: OpenArchive, path: string, targetText: string): Promise<void> {
  if (targetText === "-") {
    const { writeStdoutBytes } = context;
    if (writeStdoutBytes === undefined)
      throw new DavitError("invalid_input", "cannot write a tar archive to a terminal");
    return await readArchive(await open("download", path), writeStdoutBytes);
  }
  const target = resolve(context.cwd, targetText);
  const isIntoDirectory = isDirectory(target);
  const parent = isIntoDirectory ? target : dirname(target);
  if (!isDirectory(parent)) throw new DavitError("invalid_input", `there is no directory ${parent}`);
  const name = posix.basename(posix.resolve(path));
  await withTemporaryDirectory(parent, async (staging) => {
    const stream = await open("download", path.replace(/\/\.$/, "/"));
    const tar = startTar(["-x", "--no-same-owner", "-f", "-", "-C", staging]);
    const write = (bytes: Uint8Array) => new Promise<void>((done) => void tar.stdin.write(bytes, () => done()));
    try {
      await readArchive(stream, write);
    } finally {
      tar.stdin.end();
      await tar.exited.catch(() => undefined);
    }
    await tar.exited;
    const extracted = join(staging, name);
    if (targetText.endsWith("/") && !isIntoDirectory && !lstatSync(extracted).isDirectory())
      throw new DavitError("invalid_input", `there is no directory ${targetText}`);
    const destination = isIntoDirectory && !path.endsWith("/.") ? join(target, name) : target;
    if (isDirectory(destination)) cpSync(extracted, destination, COPY_OPTIONS);
    else renameSync(extracted, destination);
  });
}

async function readArchive(stream: ExecStream, write: (bytes: Uint8Array) => Promise<void>): Promise<void> {
  stream.end();
  let written = Promise.resolve();
  stream.onOutput((_name, bytes) => {
    stream.setOutputPaused(true);
    written = write(bytes).then(() => stream.setOutputPaused(false));
  });
  await stream.exited;
  await written;
}

async function upload(context: CliContext, open: OpenArchive, sourceText: string, path: string): Promise<void> {
  if (sourceText === "-") {
    if (context.readStdinBytes === undefined)
      throw new DavitError("invalid_input", "cannot read a tar archive from a terminal");
    return await writeArchive(await open("upload", path), context.readStdinBytes());
  }
  const source = resolve(context.cwd, sourceText);
  if (!existsSync(source)) throw new DavitError("not_found", `there is no file or directory ${sourceText}`);
  if (await isContainerDirectory(open, path)) {
    const copiesOnlyContents = sourceText === "." || sourceText.endsWith("/.");
    const names = copiesOnlyContents ? readdirSync(source) : [basename(source)];
    return await uploadEntries(open, copiesOnlyContents ? source : dirname(source), names, path);
  }
  if (path.endsWith("/") && !isDirectory(source))
    throw new DavitError("not_found", `there is no directory ${path} in the container`);
  const name = posix.basename(path);
  if (name === basename(source)) return await uploadEntries(open, dirname(source), [name], posix.dirname(path));
  // The tar programs of Linux and macOS have no common flag that renames an entry.
  await withTemporaryDirectory(tmpdir(), async (staging) => {
    cpSync(source, join(staging, name), COPY_OPTIONS);
    await uploadEntries(open, staging, [name], posix.dirname(path));
  });
}

async function uploadEntries(
  open: OpenArchive,
  directory: string,
  names: readonly string[],
  path: string,
): Promise<void> {
  if (names.length === 0) return;
  const stream = await open("upload", path);
  const entries = names.map((name) => `./${name}`);
  const tar = startTar(["-c", "--numeric-owner", "--owner=0", "--group=0", "-f", "-", "-C", directory, ...entries]);
  try {
    await writeArchive(stream, tar.stdout);
    await tar.exited;
  } finally {
    tar.stdout.destroy();
  }
}

async function writeArchive(stream: ExecStream, archive: AsyncIterable<Uint8Array>): Promise<void> {
  try {
    await Promise.all([stream.exited, stream.writeAll(archive)]);
  } finally {
    stream.close();
  }
}

/**
 * Whether the path is a directory in the container. A node rejects a download of `PATH/.` unless the path is a
 * directory. So this function starts such a download, and returns true as soon as any data arrives.
 */
async function isContainerDirectory(open: OpenArchive, path: string): Promise<boolean> {
  const stream = await open("download", `${path.replace(/\/+$/, "")}/.`);
  try {
    await Promise.race([new Promise((onOutput) => stream.onOutput(onOutput)), stream.exited]);
    return true;
  } catch (error) {
    if (error instanceof DavitError && error.code === "engine_failed") return false;
    throw error;
  } finally {
    stream.close();
  }
}

function startTar(args: readonly string[]) {
  // COPYFILE_DISABLE keeps the tar of macOS from adding metadata files.
  const child = spawn("tar", args, { env: { ...process.env, COPYFILE_DISABLE: "1" } });
  let errorOutput = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (errorOutput = (errorOutput + text).slice(-1_000)));
  // Ignore write errors: tar's exit code reports the failure.
  child.stdin.on("error", () => undefined);
  const exited = once(child, "close").then(
    ([code]) => {
      if (code !== 0) throw new DavitError("storage_failed", `cannot copy the files: ${errorOutput.trim()}`);
    },
    (cause: unknown) => {
      throw new DavitError("preflight_failed", `cannot run tar on this machine: ${reasonOf(cause)}`, {
        hint: "install tar",
        cause,
      });
    },
  );
  exited.catch(() => undefined);
  return { stdin: child.stdin, stdout: child.stdout, exited };
}

function isDirectory(path: string): boolean {
  return existsSync(path) && statSync(path).isDirectory();
}

async function withTemporaryDirectory(parent: string, use: (directory: string) => Promise<void>): Promise<void> {
  let directory: string | undefined;
  try {
    directory = mkdtempSync(join(parent, ".davit-cp-"));
    await use(directory);
  } catch (cause) {
    if (cause instanceof DavitError) throw cause;
    throw new DavitError("invalid_input", `cannot copy the files: ${reasonOf(cause)}`, { cause });
  } finally {
    if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
  }
}

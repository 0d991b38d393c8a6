// Defines `davit cp`, which copies files between this machine and a service's containers with the rules of
// `docker cp`. The files travel as a tar archive, which this machine's tar program writes or extracts.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, lstatSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, posix, resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import type { ExecStream } from "#client/exec.ts";
import { formatAge } from "#client/units.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { YES_FLAG, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { parsedFlag } from "../../base/flags.ts";
import { requireOwnStack } from "../../operations/project/other-project.ts";
import { findService, PROJECT_ALIASES, PROJECT_FLAGS, type ProjectFlags } from "../../operations/project/project.ts";
import { findRunningTasks, INDEX_FLAG } from "./tasks.ts";

type CpFlags = ProjectFlags & YesFlag & { readonly index?: number; readonly snapshot?: string };
type OpenArchive = (direction: "download" | "upload", path: string) => Promise<ExecStream>;

const COPY_OPTIONS = { recursive: true, verbatimSymlinks: true, preserveTimestamps: true } as const;

export const cp = buildCommand<CpFlags, [string, string], CliContext>({
  docs: {
    brief: "copy files from or to a service's containers: davit cp web:/app/log.txt .",
    fullDescription:
      "Copies a file or directory from the first running task of a service, or into all its running tasks. 'DIR/.' copies the contents of a directory. The local path '-' means a tar archive on standard input or output. An overwritten file keeps its owner, and a new file in a volume belongs to the program's user. Files outside volumes are lost when a task is replaced. With --snapshot, the source is read from a backup, also while the service is stopped.",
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
    flags: {
      index: INDEX_FLAG,
      snapshot: parsedFlag("ID", String, "copy out of this backup, or out of the 'latest'"),
      ...PROJECT_FLAGS,
      yes: YES_FLAG,
    },
  },
  async func(flags, source, target) {
    const [from, to] = [parseContainerPath(source), parseContainerPath(target)];
    const { snapshot } = flags;
    if (snapshot !== undefined) return await copyFromBackup(this, { ...flags, snapshot }, source, target);
    const remote = from ?? to;
    if (remote === undefined || (from !== undefined && to !== undefined))
      throw new DavitError("invalid_input", "exactly one of the two paths must be in a container", {
        hint: "write `davit cp web:/app/log.txt .` or `davit cp ./file web:/app/`",
      });
    if (to !== undefined) await requireOwnStack(this, flags, [remote.service]);
    const tasks = await findRunningTasks(this, await findService(this, flags, remote.service), flags.index);
    if (source === "-" && tasks.length > 1)
      throw new DavitError("invalid_input", "standard input can be copied into only one task", {
        hint: "choose one with --index",
      });
    if (from === undefined) return await uploadToTasks(this, tasks, { source, label: source }, remote.path);
    const [client, [task]] = [await this.client(), tasks];
    const description = `${task.name}:${remote.path} to ${target}`;
    const open: OpenArchive = (direction, path) =>
      client.copyFiles(task.id, { direction, path }, `cannot copy ${description}`);
    await download(this, open, remote.path, target);
    printInfo(this, `copied ${description}`);
  },
});

/** If the target is in a container, the files pass through a temporary directory of this machine. */
async function copyFromBackup(
  context: CliContext,
  flags: CpFlags & { readonly snapshot: string },
  source: string,
  target: string,
): Promise<void> {
  const { snapshot, index } = flags;
  const [from, to] = [parseContainerPath(source), parseContainerPath(target)];
  if (from === undefined || snapshot === "")
    throw new DavitError(
      "invalid_input",
      "--snapshot needs the ID of a backup, and a source of the form SERVICE:PATH",
      {
        hint: "write `davit cp --snapshot latest web:/data/file .`",
      },
    );
  const [client, service] = [await context.client(), await findService(context, flags, from.service)];
  const open: OpenArchive = (_direction, path) =>
    client.readSnapshotFiles(service.id, { snapshot, path, index }, `cannot copy ${source} from its backup`);
  const downloadTo = async (place: string): Promise<string> => {
    const { id, at } = JSON.parse(await download(context, open, from.path, place)) as SnapshotView;
    return `${service.name}:${from.path} from backup ${id} (${formatAge(at, context.nowMs())} ago)`;
  };
  if (to === undefined) return printInfo(context, `copied ${await downloadTo(target)} to ${target}`);
  await requireOwnStack(context, flags, [to.service]);
  const tasks = await findRunningTasks(context, await findService(context, flags, to.service), index);
  await withTemporaryDirectory(tmpdir(), async (staging) => {
    const copy = join(staging, posix.basename(posix.resolve(from.path)));
    const label = await downloadTo(copy);
    await uploadToTasks(context, tasks, { source: from.path.endsWith("/.") ? `${copy}/.` : copy, label }, to.path);
  });
}

async function uploadToTasks(
  context: CliContext,
  tasks: readonly TaskView[],
  { source, label }: { readonly source: string; readonly label: string },
  targetPath: string,
): Promise<void> {
  const client = await context.client();
  for (const task of tasks) {
    const description = `${label} to ${task.name}:${targetPath}`;
    const open: OpenArchive = (direction, path) =>
      client.copyFiles(task.id, { direction, path }, `cannot copy ${description}`);
    await upload(context, open, source, targetPath);
    printInfo(context, `copied ${description}`);
  }
}

/**
 * Parses `SERVICE:PATH`. Returns undefined for a local path. As in Docker, a local path with a colon must start with
 * `.` or `/`, and container paths are relative to the root.
 */
function parseContainerPath(text: string): { readonly service: string; readonly path: string } | undefined {
  const [, service, path = ""] = /^([^./:][^/:]*):\/?(.*)$/s.exec(text) ?? [];
  return service === undefined ? undefined : { service, path: `/${path}` };
}

/**
 * Extracts into a temporary directory first, so that a broken download leaves the target as it was. Returns what
 * `readArchive` does.
 */
async function download(context: CliContext, open: OpenArchive, path: string, targetText: string): Promise<string> {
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
  let note = "";
  await withTemporaryDirectory(parent, async (staging) => {
    const stream = await open("download", path.replace(/\/\.$/, "/"));
    const tar = startTar(["-x", "--no-same-owner", "-f", "-", "-C", staging]);
    const write = (bytes: Uint8Array) => new Promise<void>((done) => void tar.stdin.write(bytes, () => done()));
    try {
      note = await readArchive(stream, write);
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
  return note;
}

/** Returns the stream's standard error, in which a backup names itself. */
async function readArchive(stream: ExecStream, write: (bytes: Uint8Array) => Promise<void>): Promise<string> {
  stream.end();
  let written = Promise.resolve();
  let note = "";
  stream.onOutput((name, bytes) => {
    if (name === "stderr") return void (note += Buffer.from(bytes).toString());
    stream.setOutputPaused(true);
    written = write(bytes).then(() => stream.setOutputPaused(false));
  });
  await stream.exited;
  await written;
  return note;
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

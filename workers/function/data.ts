// Keeps the SQLite files in a function's data folder consistent in backups. A backup copies file after file, so before
// it starts, a second process writes a snapshot of each database into the folder. A restore replaces the databases
// with these snapshots (volumes/moment/sqlite-copies.ts). The runtime never does, so a start never loses a write.

import { closeSync, existsSync, mkdirSync, openSync, readdirSync, readSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { reasonOf } from "#core/base/errors.ts";
import {
  FILE_VARIABLES,
  SNAPSHOT_ARGUMENTS,
  SNAPSHOT_FOLDER,
  UNFINISHED_SNAPSHOT_FOLDER,
} from "#core/model/functions/function-files.ts";

const SQLITE_HEADER = "SQLite format 3\0";
/** This byte of the header is 2 if the database has a write-ahead log. */
const WRITE_VERSION_OFFSET = 18;
/** A database may be locked by a transaction that waits for something. Together the attempts take 10 s. */
const COPY_ATTEMPTS = 50;
const COPY_RETRY_MS = 200;

type Copy = { readonly source: string; readonly target: string; readonly hasLog: boolean };

/** Prepares the data folder for the function's own process. */
export function openData(folder: string): void {
  // A snapshot that an interrupted backup has left would be in later backups, with old data.
  removeSnapshot(folder);
  process.once("exit", () => removeSnapshot(folder));
  serveCopyRequests();
}

/** Runs a backup's command, and resolves with its exit code. Resolves with undefined for any other argument. */
export async function runSnapshotCommand(argument: string): Promise<number | undefined> {
  if (argument !== SNAPSHOT_ARGUMENTS.before && argument !== SNAPSHOT_ARGUMENTS.after) return undefined;
  try {
    const folder = process.env[FILE_VARIABLES.data];
    if (folder === undefined) throw new Error("the function has no data folder");
    removeSnapshot(folder);
    if (argument === SNAPSHOT_ARGUMENTS.before) await createSnapshot(folder);
    return 0;
  } catch (error) {
    console.error(`cannot copy the function's SQLite files: ${reasonOf(error)}`);
    return 1;
  }
}

function removeSnapshot(folder: string): void {
  // Renamed first, so that a snapshot is either complete or absent.
  rmSync(join(folder, UNFINISHED_SNAPSHOT_FOLDER), { recursive: true, force: true });
  if (existsSync(join(folder, SNAPSHOT_FOLDER)))
    renameSync(join(folder, SNAPSHOT_FOLDER), join(folder, UNFINISHED_SNAPSHOT_FOLDER));
  rmSync(join(folder, UNFINISHED_SNAPSHOT_FOLDER), { recursive: true, force: true });
}

async function createSnapshot(folder: string): Promise<void> {
  const copies = listFiles(folder).flatMap((path): readonly Copy[] => {
    const header = readHeader(join(folder, path));
    if (header.toString("latin1", 0, SQLITE_HEADER.length) !== SQLITE_HEADER) return [];
    const hasLog = header[WRITE_VERSION_OFFSET] === 2;
    return [{ source: join(folder, path), target: join(folder, UNFINISHED_SNAPSHOT_FOLDER, path), hasLog }];
  });
  for (const copy of copies) {
    mkdirSync(dirname(copy.target), { recursive: true });
    await copyWhenUnlocked(copy);
  }
  if (copies.length > 0) renameSync(join(folder, UNFINISHED_SNAPSHOT_FOLDER), join(folder, SNAPSHOT_FOLDER));
}

/**
 * Without a write-ahead log, a reader makes the function's writes fail. So the function's own thread copies such a
 * database, and its requests wait instead.
 */
async function copyWhenUnlocked(copy: Copy): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const failure = copy.hasLog ? copyDatabase(copy) : await requestCopy(copy);
    if (failure === "") return;
    if (attempt === COPY_ATTEMPTS || !failure.includes("locked")) throw new Error(`${copy.source}: ${failure}`);
    await Bun.sleep(COPY_RETRY_MS);
  }
}

/** Returns the reason of a failure, or an empty text. */
function copyDatabase({ source, target, hasLog }: Copy): string {
  try {
    const { Database } = process.getBuiltinModule("bun:sqlite") as typeof import("bun:sqlite");
    rmSync(target, { force: true });
    using database = new Database(source, { readonly: true });
    database.run("VACUUM INTO ?", [target]);
    using snapshot = new Database(target);
    if (hasLog) snapshot.run("PRAGMA journal_mode = WAL");
    return "";
  } catch (error) {
    return reasonOf(error);
  }
}

function socketPath(): string {
  return join(tmpdir(), ".davit-snapshot.sock");
}

/** A request is one line of JSON. The answer is one line with the result of `copyDatabase`. */
function serveCopyRequests(): void {
  rmSync(socketPath(), { force: true });
  Bun.listen<string>({
    unix: socketPath(),
    data: "",
    socket: {
      data(socket, bytes) {
        socket.data += bytes.toString("latin1");
        if (!socket.data.endsWith("\n")) return;
        socket.end(`${copyDatabase(JSON.parse(Buffer.from(socket.data, "latin1").toString()) as Copy)}\n`);
      },
    },
  }).unref();
}

async function requestCopy(copy: Copy): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  let answer = "";
  await Bun.connect({
    unix: socketPath(),
    socket: {
      open: (socket) => void socket.write(`${JSON.stringify(copy)}\n`),
      data: (_socket, bytes) => void (answer += bytes.toString()),
      close: () => resolve(answer.endsWith("\n") ? answer.trim() : "the function ended during the copy"),
    },
  });
  return await promise;
}

/**
 * Lists the files below a folder without following links. The data folder may contain the function's working directory,
 * which has a link back to the data folder, so following links would never end.
 */
function listFiles(folder: string, prefix = ""): readonly string[] {
  return readdirSync(join(folder, prefix), { withFileTypes: true }).flatMap((entry) => {
    const path = join(prefix, entry.name);
    if (entry.isDirectory()) return listFiles(folder, path);
    return entry.isFile() ? [path] : [];
  });
}

/** Returns zeros for a file that the function has just deleted. */
function readHeader(path: string): Buffer {
  const header = Buffer.alloc(WRITE_VERSION_OFFSET + 1);
  try {
    const file = openSync(path, "r");
    readSync(file, header);
    closeSync(file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  }
  return header;
}

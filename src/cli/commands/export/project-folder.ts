// Writes the files of an export into a directory that was empty. Only their owner can read them. Nothing is written
// through a symbolic link, because the links come from the cluster.

import { chmod, lstat, mkdir, open, readdir, readFile, readlink, rm, symlink, writeFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";

export type FileToWrite =
  | { readonly kind: "directory" }
  | { readonly kind: "link"; readonly to: string }
  | { readonly kind: "file"; readonly bytes: Uint8Array; readonly isExecutable?: boolean | undefined };

export class ProjectFolder {
  readonly #path: string;
  readonly #name: string;

  /** `name` is the path as the user has typed it. */
  constructor(path: string, name: string) {
    this.#path = path;
    this.#name = name;
  }

  /** Runs `write`, and removes what it has written if it fails. Throws `already_exists` unless the directory is empty. */
  async fill<Result>(write: () => Promise<Result>): Promise<Result> {
    const wasCreated = await this.#onDisk(async () => {
      const created = await mkdir(this.#path, { recursive: true });
      if ((await readdir(this.#path)).length > 0)
        throw new DavitError("already_exists", `cannot write ${this.#name}: it is not empty`, {
          hint: "choose a new directory. Nothing was written",
        });
      await chmod(this.#path, 0o700);
      return created !== undefined;
    });
    try {
      return await write();
    } catch (error) {
      const paths = wasCreated ? [this.#path] : (await readdir(this.#path)).map((name) => join(this.#path, name));
      for (const path of paths) await rm(path, { recursive: true, force: true });
      throw error;
    }
  }

  /** Returns false if something else is at that place, or a file or a link is above it. */
  add(place: string, file: FileToWrite): Promise<boolean> {
    return this.#onDisk(async () => {
      if (file.kind === "directory") return await this.#addDirectory(place);
      if (!(await this.#addDirectory(posix.dirname(place)))) return false;
      const path = join(this.#path, place);
      const found = await lstat(path).catch(() => undefined);
      if (found !== undefined)
        return file.kind === "link"
          ? found.isSymbolicLink() && (await readlink(path)) === file.to
          : found.isFile() && (await readFile(path)).equals(file.bytes);
      if (file.kind === "link") await symlink(file.to, path);
      else await writeFile(path, file.bytes, { flag: "wx", mode: file.isExecutable === true ? 0o700 : 0o600 });
      return true;
    });
  }

  /** Errors of `chunks` pass as they are, and leave no file. */
  async addArchive(place: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const path = join(this.#path, place);
    await using file = await this.#onDisk(async () => {
      if (!(await this.#addDirectory(posix.dirname(place))))
        throw new Error(`a mounted file is in the way of ${place}`);
      return await open(path, "ax", 0o600);
    });
    try {
      for await (const chunk of chunks) await this.#onDisk(() => file.appendFile(chunk));
      await this.#onDisk(() => file.sync());
    } catch (error) {
      await rm(path);
      throw error;
    }
  }

  remove(place: string): Promise<void> {
    return this.#onDisk(() => rm(join(this.#path, place), { force: true }));
  }

  async #addDirectory(place: string): Promise<boolean> {
    let path = this.#path;
    for (const name of place.split("/")) {
      path = name === "." ? path : join(path, name);
      const found = path === this.#path ? undefined : await lstat(path).catch(() => mkdir(path, 0o700));
      if (found?.isDirectory() === false) return false;
    }
    return true;
  }

  async #onDisk<Result>(act: () => Promise<Result>): Promise<Result> {
    try {
      return await act();
    } catch (cause) {
      if (cause instanceof DavitError) throw cause;
      throw new DavitError("storage_failed", `cannot write ${this.#name}: ${reasonOf(cause)}`, {
        hint: "choose a directory that you can write to, and that has enough space",
        cause,
      });
    }
  }
}

// Reserves disk space and inodes for the writes that must succeed on a full disk. Without this reserve, an agent could
// not store its assignments (what to run) or stop tasks, and the coordinator could not revoke a token or remove a
// stack.

import { randomBytes } from "node:crypto";
import { mkdir, readdir, rm, stat, writeFile } from "node:fs/promises";
import { DiskFullError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { swapWithSpare } from "./overwrite.ts";

/**
 * The reserve consists of many small files, called parts, which are deleted one at a time. If all were deleted at once,
 * the program that filled the disk would take the freed space.
 */
const PART_BYTES = 256 * 1024;
const DEFAULT_BYTES = 8 * 1024 * 1024;

export class DiskReserve {
  readonly #directory: string;
  readonly #partCount: number;
  readonly #queue = new SerialQueue();
  #mayHaveSmallParts = true;

  constructor(directory: string, sizeBytes: number = DEFAULT_BYTES) {
    this.#directory = directory;
    this.#partCount = sizeBytes / PART_BYTES;
  }

  /** Creates the parts that are missing or too small. Their content is random, so that a file system cannot compress it. */
  fill(): Promise<void> {
    return this.#queue.run(async () => {
      const existing = await this.#parts();
      if (existing.length === 0) await mkdir(this.#directory, { recursive: true, mode: 0o700 });
      if (existing.length === this.#partCount && !this.#mayHaveSmallParts) return;
      for (let part = 0; part < this.#partCount; part++) {
        const path = `${this.#directory}/${part}`;
        if (!existing.includes(String(part)) || (await stat(path)).size < PART_BYTES)
          await writeFile(path, randomBytes(PART_BYTES), { mode: 0o600 });
      }
      this.#mayHaveSmallParts = false;
    });
  }

  /**
   * Runs `write`, which replaces the file at `path` with `text`. On a full disk, a part takes that file's place, and the
   * file becomes a part. That works any number of times, but the text is then followed by spaces.
   */
  async replace(path: string, text: string, write: () => Promise<void>): Promise<void> {
    try {
      return await write();
    } catch (error) {
      if (!isFull(error) || (await this.#parts()).length === 0) throw error;
    }
    const bytes = Buffer.from(text);
    // If no part is large enough, or the file system never overwrites in place, parts are deleted to make room.
    await this.#queue.run(() =>
      this.use(async () => {
        const spare = await this.#spareFor(bytes.length);
        this.#mayHaveSmallParts = true;
        await (spare === undefined ? write() : swapWithSpare(path, spare, bytes));
      }),
    );
  }

  /** Returns the smallest part that is large enough, or else the largest. */
  async #spareFor(bytes: number): Promise<string | undefined> {
    const paths = (await this.#parts()).map((part) => `${this.#directory}/${part}`);
    const parts = await Promise.all(paths.map(async (path) => ({ path, size: (await stat(path)).size })));
    parts.sort((a, b) => a.size - b.size);
    return (parts.find(({ size }) => size >= bytes) ?? parts.at(-1))?.path;
  }

  /**
   * Runs `write`. Each time it fails because the disk is full, deletes one part and runs `write` again. The last
   * `keptBytes` of the reserve are left for more important writes.
   */
  async use<Result>(write: () => Promise<Result>, keptBytes = 0): Promise<Result> {
    for (;;) {
      try {
        return await write();
      } catch (error) {
        const part = isFull(error) ? (await this.#parts())[keptBytes / PART_BYTES] : undefined;
        if (part === undefined) throw error;
        await rm(`${this.#directory}/${part}`, { force: true });
      }
    }
  }

  async #parts(): Promise<readonly string[]> {
    return (await readdir(this.#directory).catch(() => [])).filter((name) => /^\d+$/.test(name));
  }
}

function isFull(error: unknown): boolean {
  return error instanceof DiskFullError || (error as NodeJS.ErrnoException).code === "ENOSPC";
}

// Reserves disk space and inodes for the writes that must succeed on a full disk. Without this reserve, an agent could
// not store its assignments (what to run) or stop tasks, and the coordinator could not revoke a token or remove a
// stack.

import { randomBytes } from "node:crypto";
import { mkdir, readdir, rm, writeFile } from "node:fs/promises";
import { DiskFullError } from "#core/base/errors.ts";

/**
 * The reserve consists of many small files, called parts, which are deleted one at a time. If all were deleted at once,
 * the program that filled the disk would take the freed space.
 */
const PART_BYTES = 256 * 1024;
const DEFAULT_BYTES = 8 * 1024 * 1024;

export class DiskReserve {
  readonly #directory: string;
  readonly #partCount: number;

  constructor(directory: string, sizeBytes: number = DEFAULT_BYTES) {
    this.#directory = directory;
    this.#partCount = sizeBytes / PART_BYTES;
  }

  /** Creates the parts that are missing. Their content is random, so that a file system cannot compress it. */
  async fill(): Promise<void> {
    const existing = await this.#parts();
    if (existing.length === 0) await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    for (let part = 0; part < this.#partCount; part++)
      if (!existing.includes(String(part)))
        await writeFile(`${this.#directory}/${part}`, randomBytes(PART_BYTES), { mode: 0o600 });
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
        const isFull = error instanceof DiskFullError || (error as NodeJS.ErrnoException).code === "ENOSPC";
        const part = isFull ? (await this.#parts())[keptBytes / PART_BYTES] : undefined;
        if (part === undefined) throw error;
        await rm(`${this.#directory}/${part}`, { force: true });
      }
    }
  }

  #parts(): Promise<readonly string[]> {
    return readdir(this.#directory).catch(() => []);
  }
}

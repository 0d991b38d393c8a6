// Reserves disk space and inodes for the agent's own files. On a full disk the agent could not store its assignments,
// so it would lose its session, and could neither report the full disk nor stop tasks.

import { randomBytes } from "node:crypto";
import { mkdir, readdir, rm, writeFile } from "node:fs/promises";

/**
 * The reserve consists of many small files, called parts, which are deleted one at a time. If all were deleted at once,
 * the program that filled the disk would take the freed space.
 */
const PART_COUNT = 32;
const PART_BYTES = 256 * 1024;

export class DiskReserve {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Creates the parts that are missing. Their content is random, because file systems may compress it. */
  async fill(): Promise<void> {
    const existing = await this.#parts();
    if (existing.length === 0) await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    for (let part = 0; part < PART_COUNT; part++)
      if (!existing.includes(String(part))) await writeFile(`${this.#directory}/${part}`, randomBytes(PART_BYTES));
  }

  /** Runs `write`. While that fails because the disk is full, deletes one part and runs it again. */
  async use(write: () => Promise<void>): Promise<void> {
    for (;;) {
      try {
        return await write();
      } catch (error) {
        const [part] = (error as NodeJS.ErrnoException).code === "ENOSPC" ? await this.#parts() : [];
        if (part === undefined) throw error;
        await rm(`${this.#directory}/${part}`, { force: true });
      }
    }
  }

  #parts(): Promise<readonly string[]> {
    return readdir(this.#directory).catch(() => []);
  }
}

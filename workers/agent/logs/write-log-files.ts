// Writes a container's whole log to the archive in one pass, with one file for each attempt that has lines.

import { writeArchiveFile } from "./archive-format.ts";
import { periodComparer } from "./attempt-logs.ts";
import type { LogLine } from "./log-lines.ts";
import type { SaveJob } from "./start-helper.ts";

/** A line goes to the first file whose period has not ended before it. The last period has no end. */
export async function writeLogFiles(
  batches: AsyncIterator<readonly LogLine[]> | Iterator<readonly LogLine[]>,
  { files, maxBytes }: Pick<SaveJob, "files" | "maxBytes">,
): Promise<void> {
  let pending: readonly LogLine[] = [];
  const hasLines = async (): Promise<boolean> => {
    while (pending.length === 0) {
      const next = await batches.next();
      if (next.done === true) return false;
      pending = next.value;
    }
    return true;
  };
  for (const { path, ...period } of files) {
    const compare = periodComparer(period);
    const isLater = (line: LogLine): boolean => compare(line) === 1;
    const hasOwnLines = async (): Promise<boolean> => (await hasLines()) && !pending.slice(0, 1).some(isLater);
    const ownLines = async function* (): AsyncGenerator<readonly LogLine[]> {
      while (await hasOwnLines()) {
        const index = pending.findIndex(isLater);
        const own = index === -1 ? pending : pending.slice(0, index);
        pending = pending.slice(own.length);
        yield own;
      }
    };
    if (await hasOwnLines()) await writeArchiveFile(path, ownLines(), maxBytes);
  }
}

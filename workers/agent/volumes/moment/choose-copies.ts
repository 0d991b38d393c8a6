// Guesses which resting files and folders will change while a backup reads them, so that they are copied too. A wrong
// guess costs another attempt or some disk space, and never a wrong backup: the files are checked afterwards. Pure.

import { parentOf } from "#core/volumes/merge-files.ts";
import { type FileState } from "./file-states.ts";

const MEBIBYTE = 1024 * 1024;
/** Limits the work for a volume that turns out to be too busy for a pause. */
const MAX_GUESSED_BYTES = 4_096 * MEBIBYTE;
const RECENT_MS = 3_600_000;
/** A file that was last written this soon after its creation is probably written only once, like a photo. */
const CREATION_MS = 2_000;

/**
 * How much is copied only because it has changed more recently than the rest. Each name in a copied folder needs a
 * mount, and Linux allows 100,000 by default.
 */
export type Allowance = { readonly bytes: number; readonly files: number; readonly names: number };

export function allowanceAfter(failedPauses: number): Allowance {
  if (failedPauses === 0) return { bytes: 16 * MEBIBYTE, files: 2_000, names: 10_000 };
  return { bytes: failedPauses === 1 ? 1_024 * MEBIBYTE : MAX_GUESSED_BYTES, files: 5_000, names: 65_000 };
}

/** `createdAtMs` is 0 if the file system does not record it. */
export type MeasuredFile = FileState & {
  readonly diskBytes: number;
  readonly createdAtMs: number;
  readonly modifiedAtMs: number;
};

export type CopyGuess = {
  /** The start of the backup's first attempt. */
  readonly sinceMs: number;
  readonly isLogSegment: (file: FileState) => boolean;
  readonly allowance: Allowance;
  readonly maxBytes: number;
};

/** Databases create their next log files in advance, beside the current one and with the same size. */
export function logSegmentTest(changing: readonly FileState[]): CopyGuess["isLogSegment"] {
  const keyOf = ({ sizeBytes, path }: FileState): string => `${sizeBytes} ${parentOf(path)}`;
  const keys = new Set(changing.map(keyOf));
  return (file) => file.sizeBytes >= MEBIBYTE && keys.has(keyOf(file));
}

/** `resting` begins with the file that has changed last. A file with several names is copied only when it changes. */
export function chooseFiles(
  resting: readonly MeasuredFile[],
  { sinceMs, isLogSegment, allowance, maxBytes }: CopyGuess,
): readonly MeasuredFile[] {
  const isRewritten = ({ createdAtMs, modifiedAtMs }: MeasuredFile): boolean =>
    createdAtMs > 0 && modifiedAtMs > Math.max(createdAtMs + CREATION_MS, sinceMs - RECENT_MS);
  const {
    0: changed = [],
    1: likely = [],
    2: others = [],
  } = Object.groupBy(
    resting.filter(({ links }) => links === 1),
    (file) => (file.changedAtMs >= sinceMs ? 0 : isRewritten(file) || isLogSegment(file) ? 1 : 2),
  );
  const bytesOf = ({ diskBytes }: MeasuredFile): number => diskBytes;
  const wanted = [...changed, ...likely, ...takeThoseThatFit(others, bytesOf, allowance.bytes)];
  return takeThoseThatFit(wanted, bytesOf, Math.min(maxBytes, MAX_GUESSED_BYTES));
}

/** `nameCounts` has the number of names in each folder, and begins with the folder that has changed last. */
export function chooseFolders(nameCounts: ReadonlyMap<string, number>, maxNames: number): ReadonlySet<string> {
  return new Set(takeThoseThatFit([...nameCounts], ([, count]) => count + 1, maxNames).map(([path]) => path));
}

function takeThoseThatFit<Item>(
  items: readonly Item[],
  costOf: (item: Item) => number,
  limit: number,
): readonly Item[] {
  const taken: Item[] = [];
  let left = limit;
  for (const item of items) {
    if (costOf(item) > left) continue;
    left -= costOf(item);
    taken.push(item);
  }
  return taken;
}

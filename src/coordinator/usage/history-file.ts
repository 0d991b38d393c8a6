// Stores the history of resource usage in its own file next to the database. So the history causes no database commits
// and is not part of any backup. The file holds one line of JSON followed by the values of each time series. The file
// is gzipped, so gzip's checksum detects corruption. A write replaces the file atomically by renaming.

import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { gunzip, gzip } from "node:zlib";
import {
  emptyHistory,
  emptySeries,
  type History,
  MAX_SERIES,
  METRIC_LENGTH,
  SERIES_LENGTH,
} from "#core/usage/history.ts";
import { replaceFile } from "#disk/replace-file.ts";

const FORMAT_VERSION = 2;
/** The length of a series in each format. Format 1 lacks the last metric, the number of replicas. */
const SERIES_LENGTHS: Readonly<Record<number, number>> = { 1: 6 * METRIC_LENGTH, [FORMAT_VERSION]: SERIES_LENGTH };
const SERIES_BYTES = SERIES_LENGTH * Float32Array.BYTES_PER_ELEMENT;
/** Maximum size of the unpacked file. It allows 100 bytes for each series key. */
const MAX_BYTES = MAX_SERIES * (SERIES_BYTES + 100);

type Header = { readonly format: number; readonly minute: number; readonly keys: readonly string[] };

export type HistoryFile = {
  /** Resolves with an empty history if there is no file. Rejects if the file is corrupt. */
  readonly read: () => Promise<History>;
  readonly write: (history: History) => Promise<void>;
};

export function createHistoryFile(dataDir: string): HistoryFile {
  const path = join(dataDir, "usage.gz");
  return {
    read: async () => {
      try {
        return decode(await promisify(gunzip)(await readFile(path), { maxOutputLength: MAX_BYTES }));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === "ENOENT") return emptyHistory();
        throw error;
      }
    },
    write: async (history) => {
      try {
        await replaceFile(path, await promisify(gzip)(encode(history)));
      } finally {
        // Delete a partial file, because on a full disk the database needs the space.
        await rm(`${path}.new`, { force: true });
      }
    },
  };
}

function encode({ newestMinute, series }: History): Buffer {
  const header: Header = { format: FORMAT_VERSION, minute: newestMinute, keys: [...series.keys()] };
  const values = [...series.values()].map(({ buffer }) => new Uint8Array(buffer));
  return Buffer.concat([Buffer.from(`${JSON.stringify(header)}\n`), ...values]);
}

function decode(bytes: Buffer): History {
  const start = bytes.indexOf("\n") + 1;
  const { format, minute: newestMinute, keys } = JSON.parse(bytes.toString("utf8", 0, start)) as Header;
  const length = SERIES_LENGTHS[format];
  if (length === undefined || bytes.length !== start + keys.length * length * Float32Array.BYTES_PER_ELEMENT)
    throw new Error("the file has the format of another version of davit");
  const values = new Float32Array(new Uint8Array(bytes.subarray(start)).buffer);
  const series = keys.map((key, index) => {
    const one = emptySeries();
    one.set(values.subarray(index * length, (index + 1) * length));
    return [key, one] as const;
  });
  return { newestMinute, series: new Map(series) };
}

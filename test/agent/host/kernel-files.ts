// Makes a temporary folder with some files, such as copies of those in /proc and /sys.

import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

export function folderWith(files: Readonly<Record<string, string | Buffer>>): string {
  const root = mkdtempSync(join(tmpdir(), "davit-usage-"));
  for (const [path, contents] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), contents);
  }
  return root;
}

/** The text of /proc/swaps, for rows of a path, a size and its used part in KiB. */
export function swapsOf(...rows: readonly (readonly [string, number, number])[]): string {
  const lines = rows.map(([path, size, used]) => `${path.padEnd(40)}partition\t${size}\t\t${used}\t\t-2\n`);
  return `Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n${lines.join("")}`;
}

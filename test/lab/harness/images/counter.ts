// Counts in several files through memory maps, always in the order of its arguments, and never calls msync. At any one
// moment, the first file is at most one ahead of the last.

import { existsSync, writeFileSync } from "node:fs";

const FILE_BYTES = Number(process.env["FILE_BYTES"] ?? 4_000_000);

const counters = process.argv.slice(2).map((path) => {
  if (!existsSync(path)) writeFileSync(path, Buffer.alloc(FILE_BYTES, 1).fill(0, 0, 4));
  return new Uint32Array(Bun.mmap(path).buffer);
});
let count = counters[0]?.[0] ?? 0;
setInterval(() => {
  count++;
  for (const counter of counters) counter[0] = count;
}, 1);
process.on("SIGTERM", () => process.exit());

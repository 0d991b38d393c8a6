// Tests which processes count for the work and the listeners of a program.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readOwnListeners, readWork } from "#workers/agent/host/process-tree.ts";

test("the work of a program includes its descendants, but not its health check", () => {
  const proc = mkdtempSync(join(tmpdir(), "davit-proc-"));
  onTestFinished(() => rmSync(proc, { recursive: true }));
  const parents = { 10: 5, 11: 10, 7: 11, 20: 5 };
  for (const [pid, parent] of Object.entries(parents)) {
    mkdirSync(join(proc, pid));
    writeFileSync(join(proc, pid, "stat"), `${pid} (a) b) S ${parent} 9 9 0 -1 9 9 9 9 9 1 2 3 4 20 0 1`);
    writeFileSync(
      join(proc, pid, "io"),
      "rchar: 5\nwchar: 9\nread_bytes: 1\nwrite_bytes: 2\ncancelled_write_bytes: 9\n",
    );
  }
  expect(readWork(10, proc)).toEqual({ cpuMs: 300, readBytes: 15, diskBytes: 9 });
  expect(readWork(99, proc)).toBeUndefined();
});

test("a listener counts only for its own program, not for another one in the same network", async () => {
  await using other = Bun.spawn(["cat"], { stdin: "pipe" });
  using server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => {} } });
  expect(readOwnListeners(process.pid).map(({ port }) => port)).toContain(`${server.port}/tcp`);
  expect(readOwnListeners(other.pid)).toEqual([]);
});

// Tests reading a container's log directly from the files of Docker's json-file driver.

import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { readContainerLines } from "#workers/agent/logs/container-lines.ts";
import { SkippedFiles } from "#workers/agent/logs/skipped-files.ts";

const engine = {
  async *logs() {
    yield { stream: "stdout", bytes: Buffer.from("2026-01-01T00:00:00.000000000Z from the API\n") } as const;
  },
};

function entry(log: string, seconds: string, stream = "stdout"): string {
  return `${JSON.stringify({ log, stream, time: `2026-01-01T00:00:${seconds}Z` })}\n`;
}

async function read(files: Readonly<Record<string, string>>): Promise<string[]> {
  const folder = mkdtempSync(join(tmpdir(), "davit-json-log-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const source = { containerId: "c", tty: false, logPath: join(folder, "c.log") };
  const batches = await Array.fromAsync(readContainerLines(engine, source, {}, new AbortController().signal));
  return batches.flat().map(({ at, stream, text }) => `${at.slice(17)} ${stream} ${text}`);
}

test("rotated files are read in order, parts of long lines are joined, and damaged entries are skipped", async () => {
  expect(
    await read({
      "c.log.2": entry("first\r\n", "01"),
      "c.log.1": entry("long ", "02.5") + entry("größer\n", "03.25", "stderr"),
      "c.log": `${entry("line\n", "02.5")}{"log":"cut o\n\0\0${entry("no newline", "04.123456789")}{"log":"being wr`,
    }),
  ).toEqual([
    "01.000000000Z stdout first",
    "03.250000000Z stderr größer",
    "02.500000000Z stdout long line",
    "04.123456789Z stdout no newline",
  ]);
});

test("if a container's log file cannot be opened, the agent reads the log through Docker's API", async () => {
  expect(await read({})).toEqual(["00.000000000Z stdout from the API"]);
});

test.each([
  ["a whole file is skipped", ["01", "02", "07", "08"], ["02.000000000Z 07.000000000Z"]],
  ["all lines come, with pauses", ["01", "02", "04", "07"], []],
  ["it begins in a later file", ["07", "08"], []],
])("a follower hears of missing lines only if there are some: %s", async (_what, sent, gaps) => {
  const folder = mkdtempSync(join(tmpdir(), "davit-json-log-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "c.log");
  using skipped = new SkippedFiles(new FakeClock(), path);
  for (const first of ["01", "04", "07"]) {
    writeFileSync(path, "");
    await skipped.look();
    writeFileSync(path, entry("line\n", first));
    await skipped.look();
    renameSync(path, `${path}.${first}`);
  }
  const found = sent.flatMap((seconds) => skipped.gapBefore(`2026-01-01T00:00:${seconds}.000000000Z`) ?? []);
  expect(found.map(({ after, before }) => `${after.slice(17)} ${before.slice(17)}`)).toEqual(gaps);
});

// Tests which changes of real files count as a change of a task's data.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { template } from "#test/fakes/world-model.ts";
import { DataWatch } from "#workers/agent/volumes/data-watch.ts";

const TASK = { taskId: "t1", container: template({ volume: "data" }).container } as TaskAssignment;

async function checkAfter(script: string, { driver = "local", stepMs = 0, task = TASK } = {}) {
  const cwd = mkdtempSync(join(tmpdir(), "davit-watch-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const sh = (line: string) => execFileSync("sh", ["-ec", line], { cwd });
  const fileTimeMs = () => sh("touch now.lock") && statSync(join(cwd, "now.lock")).ctimeMs;
  sh("mkdir -p a/b/c/d; echo 1 | tee db other-wal a/b/c/file > a/b/c/d/file");
  const createdAtMs = fileTimeMs();
  let [startMs, bootMs] = [createdAtMs, 0];
  while (startMs === createdAtMs) startMs = fileTimeMs();
  const watch = new DataWatch(
    { inspect: async (name) => (name === "data" ? { name, path: cwd, driver, labels: {}, options: {} } : undefined) },
    { nowMs: () => startMs + 10, bootMs: () => (bootMs += stepMs), after: () => ({ cancel: () => undefined }) },
  );
  await watch.begin(task);
  sh(script);
  return await watch.check(task.taskId);
}

test.each([
  "cat db a/b/c/d/file",
  "chown $(id -u) . db a; chmod u+r db",
  "touch db-wal; echo 1 | tee db-shm > a/server.pid",
  "touch probe; rm probe",
])("data is unchanged after: %s", async (script) => {
  expect(await checkAfter(script)).toEqual({});
});

test.each([
  ["echo 2 > db", "/data/db"],
  ["echo 2 > db-wal", "/data/db-wal"],
  ["rm other-wal", "/data/other-wal"],
  ["chmod 400 db", "/data/db"],
  ["cp -p db new; mv new db", "/data/db"],
  ["mv db db.old", "/data"],
  ["rm a/b/c/file", "/data/a/b/c"],
  ["rm a/b/c/d/file", "/data/a/b/c/d"],
  ["echo 2 > a/b/c/d/file; touch -d 2020-01-01 a/b/c/d/file", "/data/a/b/c/d/file"],
])("data has changed after: %s", async (script, changedPath) => {
  expect(await checkAfter(script)).toEqual({ changedPath });
});

test("an image's volume is watched too", async () => {
  const task = { ...TASK, container: template().container, imageVolumes: { "/var/lib": "data" } };
  expect(await checkAfter("echo 2 > db", { task })).toEqual({ changedPath: "/var/lib/db" });
});

test("there is no result for a driver's volume, or if the check takes too long", async () => {
  expect(await checkAfter("true", { driver: "other" })).toBeUndefined();
  expect(await checkAfter("true", { stepMs: 10_000 })).toBeUndefined();
});

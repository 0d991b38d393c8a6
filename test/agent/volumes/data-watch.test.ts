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

async function checkAfter(script: string, { driver = "local", stepMs = 0, task = TASK, before = "true" } = {}) {
  const cwd = mkdtempSync(join(tmpdir(), "davit-watch-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const sh = (line: string) => execFileSync("sh", ["-ec", line], { cwd });
  const fileTimeMs = () => sh("touch now.lock") && statSync(join(cwd, "now.lock")).ctimeMs;
  sh("mkdir -p a/b/c/d; echo 1 | tee db other-wal a/b/c/file > a/b/c/d/file");
  sh(before);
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
  "mkdir new",
  "mkdir -p 18/docker a/b/c/new; chmod 700 18/docker",
  "mkdir run; echo 1 > run/server.pid",
  "mkdir __pycache__ a/__pycache__; echo 1 | tee __pycache__/app.pyc > a/__pycache__/views.pyc",
  "mkdir \"$(printf 'caf\\351')\"",
  "echo 1 > db",
  "cp -p db new; mv new db",
])("data is unchanged after: %s", async (script) => {
  expect(await checkAfter(script)).toEqual({});
});

test.each([
  ["echo 2 > db", "/data/db"],
  ["echo 2 > db-wal", "/data/db-wal"],
  ["rm other-wal", "/data/other-wal"],
  ["chmod 400 db", "/data/db"],
  ["cp -p db old; echo 2 > db; touch -r old db; rm old", "/data/db"],
  ["echo 1 > db; chmod +x db", "/data/db"],
  ["mkdir new; chmod 500 a", "/data/a"],
  ["touch new", "/data"],
  ["mkdir new; touch other", "/data"],
  ["mkdir -p 18/docker; touch 18/docker/PG_VERSION", "/data/18/docker/PG_VERSION"],
  ["mkdir new; ln -s missing new/link", "/data/new/link"],
  ["ln -s a/b new", "/data"],
  ["rm db; mkdir db", "/data/db"],
  ["mv a/b/c/d new", "/data/a/b/c"],
  ["rm a/b/c/file; mkdir a/b/c/file", "/data/a/b/c/file"],
  ["mkdir a/b/c/new; rm a/b/c/d/file", "/data/a/b/c"],
  ["echo 1 > a/b/c/file", "/data/a/b/c/file"],
  ["mkdir a/b/c/d/new", "/data/a/b/c/d"],
  ["mv db db.old", "/data"],
  ["rm a/b/c/file", "/data/a/b/c"],
  ["rm a/b/c/d/file", "/data/a/b/c/d"],
  ["echo 2 > a/b/c/d/file; touch -d 2020-01-01 a/b/c/d/file", "/data/a/b/c/d/file"],
])("data has changed after: %s", async (script, changedPath) => {
  expect(await checkAfter(script)).toEqual({ changedPath });
});

test("an empty folder that is deleted or renamed is a change", async () => {
  for (const script of ["rmdir empty", "mv empty other"])
    expect(await checkAfter(script, { before: "mkdir empty" })).toEqual({ changedPath: "/data" });
});

test("a link is compared by the path that it names, and is not followed", async () => {
  const before = "echo 1 > target.lock; ln -s target.lock link";
  expect(await checkAfter("ln -sfn target.lock link; echo 2 > target.lock", { before })).toEqual({});
  expect(await checkAfter("ln -sfn db link", { before })).toEqual({ changedPath: "/data/link" });
});

test.each([
  [65_536, {}],
  [65_537, { changedPath: "/data/big" }],
])("a file of %i bytes that is written again with the same content gives %j", async (size, result) => {
  const write = `head -c ${size} /dev/zero > big`;
  expect(await checkAfter(write, { before: write })).toEqual(result);
});

test("files that were not read for lack of time, or beyond 4 MiB in all, count as changed when they are written", async () => {
  expect(await checkAfter("echo 1 > db", { stepMs: 300 })).toEqual({ changedPath: "/data/db" });
  const write = "for n in $(seq 10 74); do head -c 65536 /dev/zero > $n; done";
  expect(await checkAfter(write, { before: write })).toEqual({ changedPath: "/data/74" });
});

test("an image's volume is watched too", async () => {
  const task = { ...TASK, container: template().container, imageVolumes: { "/var/lib": "data" } };
  expect(await checkAfter("echo 2 > db", { task })).toEqual({ changedPath: "/var/lib/db" });
});

test("there is no result for a driver's volume, or if the check takes too long", async () => {
  expect(await checkAfter("true", { driver: "other" })).toBeUndefined();
  expect(await checkAfter("true", { stepMs: 10_000 })).toBeUndefined();
});

// Tests that the commands of a backup wait while their container is paused for a second copy, and name their failures.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import type { BackupOperationDeps } from "#workers/agent/volumes/backup/backup-host.ts";
import { withHooks } from "#workers/agent/volumes/backup/hooks.ts";
import { takeTurn } from "#workers/agent/volumes/base/container-turns.ts";

function backupWithHook(state: string) {
  const clock = new FakeClock();
  const container = { id: "c1", state, labels: { "davit.service": "db" } };
  const commands: string[] = [];
  const run = async (argv: readonly string[]) => (
    commands.push(argv.join(" ")),
    { exitCode: 0, stdout: "", stderrTail: "" }
  );
  const host = { clock, run, volumes: { containersUsing: async () => [container] } } as unknown as BackupOperationDeps;
  const hooks = { services: ["db"], before: ["dump"] };
  const input = { volumeId: "v1", volume: "data", hooks, signal: new AbortController().signal };
  return { clock, container, commands, start: () => withHooks(host, input, async () => "saved") };
}

test("a backup that finds its container paused waits for the end of the pause, and then runs its command", async () => {
  const { clock, container, commands, start } = backupWithHook("paused");
  const done = start();
  await clock.advance(2_000);
  container.state = "running";
  await clock.advance(2_000);
  expect([(await done).warnings, commands]).toEqual([[], ["docker exec c1 dump"]]);
});

test("a backup's command does not start during the turn of a pause, and waits no longer than its limit", async () => {
  const { clock, commands, start } = backupWithHook("running");
  await takeTurn(clock, ["c1"], 10_000);
  const done = start();
  await clock.advance(9_000);
  expect(commands).toEqual([]);
  await clock.advance(1_000);
  await done;
  expect(commands).toEqual(["docker exec c1 dump"]);
});

test("a failed `after` does not hide that a line of `before` has failed", async () => {
  const container = { id: "c1", state: "running", labels: { "davit.service": "db" } };
  const run = async (argv: readonly string[]) => ({
    exitCode: Number(argv.join(" ") === "docker exec c1 clean"),
    stdout: "",
    stderrTail: argv.at(-1) === "dump" ? "no database\ndavit: exit code 2 in line 1" : "",
  });
  const volumes = { containersUsing: async () => [container] };
  const runtimeDir = mkdtempSync(join(tmpdir(), "davit-hooks-"));
  const host = { clock: new FakeClock(), run, volumes, runtimeDir } as unknown as BackupOperationDeps;
  const hooks = { services: ["db"], before: ["dump"], after: ["clean"] };
  const input = { volumeId: "v1", volume: "data", hooks, signal: new AbortController().signal };
  await expect(withHooks(host, input, async () => "saved")).rejects.toThrow(
    /^line 1 of the 'before' text failed with exit code 2: no database; the command after the backup failed/,
  );
});

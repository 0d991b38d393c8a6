// Tests that the commands of a backup wait while their container is paused for a second copy.

import { expect, test } from "vitest";
import type { BackupOperationDeps } from "../../../workers/agent/volumes/backup/backup-host.ts";
import { withHooks } from "../../../workers/agent/volumes/backup/hooks.ts";
import { takeTurn } from "../../../workers/agent/volumes/container-turns.ts";
import { FakeClock } from "../../fakes/fake-clock.ts";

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

// Tests how the agent reports a command that the container engine does not start, and one that meets a pause.

import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { EngineError } from "#ports/container-engine.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serveExec } from "#workers/agent/http/exec.ts";
import { takeTurn } from "#workers/agent/volumes/base/container-turns.ts";

/** Resolves with the error. The engine refuses each command that reaches it. */
function exec(clock: FakeClock, state: string): Promise<unknown> {
  const containers = [{ id: "c1", labels: { "davit.task": "t1" }, state }];
  const context = {
    core: { clock, engineView: { containers }, assignments: { tasks: new Map() } },
    engine: { exec: () => Promise.reject(new EngineError("invalid", "no such user")) },
  };
  const query = new URLSearchParams({ argv: '["id"]' });
  return serveExec(context as never, "t1", query, new PassThrough(), new Uint8Array()).catch((error: unknown) => error);
}

test("a command that the engine refuses is a conflict, so that scripts do not try it again", async () => {
  expect(await exec(new FakeClock(), "running")).toMatchObject({ code: "conflict", message: "no such user" });
});

test.each([
  ["reaches the engine after a short pause", 5_000, "no such user"],
  ["names a pause that lasts too long", 10_000, "it is paused for a backup or a copy"],
])("a command %s", async (_, pauseMs, message) => {
  const clock = new FakeClock();
  await takeTurn(clock, ["c1"], pauseMs);
  const result = exec(clock, "paused");
  await clock.advance(20_000);
  expect(String(await result)).toContain(message);
});

test("a command does not wait for the start of another one", async () => {
  const clock = new FakeClock();
  const endTurn = await takeTurn(clock, ["c1"], 2_000, { isShared: true });
  expect(await exec(clock, "running").finally(endTurn)).toMatchObject({ message: "no such user" });
});

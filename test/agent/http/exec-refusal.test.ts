// Tests how the agent reports a command that the container engine does not start.

import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { EngineError } from "#ports/container-engine.ts";
import { serveExec } from "#workers/agent/http/exec.ts";

test("a command that the engine refuses is a conflict, so that scripts do not try it again", async () => {
  const containers = [{ id: "c1", labels: { "davit.task": "t1" }, state: "running" }];
  const context = {
    core: { engineView: { containers }, assignments: { tasks: new Map() } },
    engine: { exec: () => Promise.reject(new EngineError("invalid", "no such user")) },
  };
  const query = new URLSearchParams({ argv: '["id"]' });
  const session = serveExec(context as never, "t1", query, new PassThrough(), new Uint8Array());
  await expect(session).rejects.toMatchObject({ code: "conflict", message: "no such user" });
});

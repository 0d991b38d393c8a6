// Tests that a waiting command reports crashes after an update, and the requests that it has cut.

import { expect, test } from "vitest";
import { waitUnlessDetached } from "#cli/operations/wait/wait.ts";
import type { CallRoute } from "#client/types.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";
import { progressView, taskView } from "../../views.ts";

const CRASHED = { attempt: 2, lastFailure: { reason: "exit code 3" } };
const web = (changes: Partial<ProgressView> = {}, task: Partial<TaskView> = {}) =>
  progressView("web", {
    state: "converged",
    done: true,
    tasks: [taskView("web.1", { specVersion: 2, ...task })],
    ...changes,
  });
const UPDATING = web({ state: "converging", done: false });
const db = (done: boolean, healthy = 1) =>
  progressView("db", { state: done ? "converged" : "converging", done, healthy });

/** Each of `streams` answers one request for the progress. */
async function waitThrough(streams: (readonly (readonly ProgressView[])[])[]) {
  const { client } = await serve();
  const watchProgress = async function* () {
    yield* streams.shift() ?? expect.fail("the command has asked too often");
  };
  const cli = new Harness({
    client: Object.assign((async () => []) as CallRoute, client, { watchProgress }),
  });
  const error = await waitUnlessDetached(cli.context(), [{ id: "web", name: "web" }], {
    detach: false,
    waitMonitor: false,
  }).then(
    () => undefined,
    (cause: unknown) => cause,
  );
  return { error, stderr: cli.stderr };
}

test("a finished update that crashes while the command waits for another service fails the command", async () => {
  const steps = [
    [UPDATING, db(false)],
    [web(), db(false)],
    [web({}, CRASHED), db(false)],
    [web({}, CRASHED), db(true)],
  ];
  expect((await waitThrough([steps])).error).toMatchObject({
    code: "rollout_failed",
    message: "web: web.1 crashed after its update: exit code 3",
    hint: expect.stringContaining("davit service rollback web"),
  });
});

test.each([
  ["while another service is down", [UPDATING, web()], {}, 0],
  ["in a first version", [UPDATING, web({}, { specVersion: 1 })], { specVersion: 1 }, 1],
  ["in a service that the command has not changed", [web()], {}, 1],
])("a crash %s does not fail the command", async (_, before, task, healthy) => {
  const after = web({}, { ...CRASHED, ...task });
  const steps = [...before.map((view) => [view, db(false)]), [after, db(false, healthy)], [after, db(true)]];
  expect((await waitThrough([steps])).error).toBeUndefined();
});

test("the command names the cut requests of its own update only", async () => {
  const cut = [web({ cutConnections: 2 })];
  expect((await waitThrough([[[UPDATING], cut]])).stderr).toMatch(/warning: web: 2 requests or .*x-davit\.drain/s);
  expect((await waitThrough([[[{ ...UPDATING, cutConnections: 2 }], cut]])).stderr).not.toContain("warning");
});

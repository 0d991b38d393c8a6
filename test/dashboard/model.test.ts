// Tests how the dashboard derives its data from the coordinator's responses: the problem list, specification diffs and
// graph points.

import { expect, test } from "vitest";
import type { WatchState } from "../../src/contract/watch.ts";
import { applyWatchState } from "../../src/dashboard/model/cluster.ts";
import { differences } from "../../src/dashboard/model/differences.ts";
import { appendPoint } from "../../src/dashboard/model/series.ts";
import { deploy, serve } from "../api/serving.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";

test("the dashboard keeps showing a task's failure reason while the task restarts, until it is healthy", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  backend.model.broken.add("web:v1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
  backend.run(1_000);
  const tasks = await client("GET /v1/tasks");
  const event = (change: object): WatchState => ({
    revision: 1,
    tasks: { set: tasks.map((task) => ({ ...task, ...change })), removed: [] },
  });
  const again = { state: "running", attempt: 2, reason: "" };
  const trying = applyWatchState(applyWatchState(undefined, event({})), event(again));
  expect([...trying.tasks.values()]).toMatchObject([{ reason: "exit code 1" }]);
  expect([...applyWatchState(trying, event({ ...again, healthy: true })).tasks.values()]).toMatchObject([
    { reason: "" },
  ]);
});

test("when the coordinator sends no list of problems, the dashboard treats the problems as unknown rather than as an empty list", () => {
  expect(applyWatchState(undefined, { revision: 1 }).problems).toBeUndefined();
  const reported = applyWatchState(undefined, { revision: 1, problems: { set: [], removed: [] } });
  expect(applyWatchState(reported, { revision: 2 }).problems).toEqual(new Map());
});

test("the diff of two service specifications lists each changed, removed and added setting", () => {
  const before = serviceOf("shop", "web", { env: { A: "1" } });
  expect(differences(before, serviceOf("shop", "web", { image: "web:v2", env: { B: "" } }))).toEqual([
    { path: "container.image", before: "web:v1", after: "web:v2" },
    { path: "container.env.A", before: "1" },
    { path: "container.env.B", after: "" },
  ]);
});

test("a dashboard graph drops old points, and points that lie in the future after the clock was set back", () => {
  const points = [0, 50, 200].map((atSeconds) => ({ atSeconds }));
  expect(appendPoint(points, { atSeconds: 100 }, 60)).toEqual([{ atSeconds: 50 }, { atSeconds: 100 }]);
});

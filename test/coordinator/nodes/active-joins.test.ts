// Tests the list of hosts whose join is in progress.

import { expect, test } from "vitest";
import { ActiveJoins } from "#coordinator/nodes/active-joins.ts";

test("while a host is joining the cluster, it is listed together with the join steps that are running", () => {
  const joins = new ActiveJoins();
  const host = { address: { host: "10.0.0.11", port: 22 }, name: undefined, startedAtMs: 5 };
  const tell = joins.begin("a", host);
  tell({ step: "engine", state: "started", message: "install Docker", elapsedMs: 0 });
  tell({ step: "agent", state: "started", message: "upload the agent", elapsedMs: 0 });
  tell({ step: "agent", state: "started", message: "upload the agent: 3 of 60 MB", elapsedMs: 900 });
  expect(joins.list()).toEqual([
    { ...host, steps: new Map(Object.entries({ engine: "install Docker", agent: "upload the agent: 3 of 60 MB" })) },
  ]);
  tell({ step: "engine", state: "done", message: "installed", elapsedMs: 9_000 });
  expect([...(joins.list()[0]?.steps.keys() ?? [])]).toEqual(["agent"]);
  joins.end("a");
  expect([joins.has("a"), joins.list()]).toEqual([false, []]);
});

// Tests job planning: when a run starts, which tasks it creates, how it ends, and what the history keeps.

import { describe, expect, test } from "vitest";
import { Jobs, MINUTE_MS, ONCE } from "./jobs-model.ts";

describe("a job without a schedule", () => {
  test("a job without a schedule runs once when it is deployed, and again only when its task template changes", () => {
    const jobs = new Jobs();
    jobs.job("seed");
    expect(jobs.states("seed")).toEqual(["1 running"]);
    expect(jobs.live("seed")).toMatchObject([{ slot: 1, run: 1 }]);
    jobs.endAll("seed");
    expect(jobs.states("seed")).toEqual(["1 succeeded"]);
    jobs.advance(MINUTE_MS);
    jobs.job("seed");
    expect(jobs.states("seed"), "the same template").toEqual(["1 succeeded"]);
    jobs.job("seed", {}, ONCE, "web:v2");
    expect(jobs.states("seed")).toEqual(["1 succeeded", "2 running"]);
  });

  test("a job starts tasks, within its concurrency limit, until it reaches the required number of completions", () => {
    const jobs = new Jobs();
    jobs.job("parts", {}, { kind: "replicated-job", completions: 5, concurrency: 2 });
    expect(jobs.live("parts")).toHaveLength(2);
    jobs.end(jobs.live("parts")[0]);
    expect(jobs.live("parts").map((task) => task.slot)).toEqual([1, 2, 3]);
    for (let round = 0; round < 4; round++) jobs.endAll("parts");
    expect(jobs.states("parts")).toEqual(["1 succeeded"]);
    expect(new Set(jobs.tasks("parts").map((task) => task.slot)).size).toBe(5);
    expect(jobs.live("parts"), "what has completed is kept for its logs, and is not to run").toEqual([]);
  });

  test("when one task of a job exhausts its retries, the run fails, stops its other tasks, and reports the failed task and the reason", () => {
    const jobs = new Jobs();
    jobs.job("parts", {}, { kind: "replicated-job", completions: 3, concurrency: 0 });
    const [first] = jobs.live("parts");
    jobs.end(first, false);
    expect(jobs.runs("parts")).toMatchObject([
      { state: "failed", message: expect.stringMatching(/^parts\.run-1\.1 on n\d: exit code 3$/) },
    ]);
    expect(jobs.live("parts")).toEqual([]);
    jobs.advance(10 * MINUTE_MS);
    expect(jobs.states("parts"), "nobody asked again").toEqual(["1 failed"]);
  });

  test("a job task on a lost node is recreated elsewhere, but if the node returns with the task completed, that completion counts", () => {
    const jobs = new Jobs();
    jobs.job("seed");
    const [first] = jobs.live("seed");
    jobs.lose(first?.nodeId ?? ("" as never));
    jobs.planUntilIdle();
    const [second] = jobs.live("seed");
    expect(second?.nodeId).not.toBe(first?.nodeId);
    expect(second?.replaces).toBe(first?.id);
    jobs.reconnect(first?.nodeId ?? ("" as never));
    jobs.end(first);
    expect(jobs.states("seed")).toEqual(["1 succeeded"]);
    expect(jobs.live("seed")).toEqual([]);
  });

  test.each(["confirmed dead", "removed"])(
    "when a job task fails at the same moment that its node is %s, the task is recreated elsewhere exactly once",
    (how) => {
      const jobs = new Jobs();
      jobs.job("seed");
      const [first] = jobs.live("seed");
      const node = jobs.state.node.get(first?.nodeId ?? "");
      if (node === undefined) expect.fail("the run has no node");
      if (how === "removed") jobs.state.node.delete(node.id);
      else jobs.state.node.set(node.id, { ...node, confirmedDeadAtMs: jobs.nowMs });
      jobs.end(first, false);
      expect(jobs.states("seed")).toEqual(["1 running"]);
      expect(jobs.live("seed").map((task) => task.nodeId === node.id)).toEqual([false]);
    },
  );

  test("a job task on a draining node is stopped before it is recreated elsewhere", () => {
    const jobs = new Jobs();
    jobs.job("seed");
    const [first] = jobs.live("seed");
    jobs.stepAgents();
    jobs.availability(first?.nodeId ?? ("" as never), "drain");
    jobs.planUntilIdle();
    expect(jobs.live("seed")).toEqual([]);
    jobs.stepAgents();
    jobs.planUntilIdle();
    expect(jobs.live("seed").map((task) => task.nodeId === first?.nodeId)).toEqual([false]);
  });

  test("after a rollback, the tasks of an active run finish, and the run is cancelled instead of starting more", () => {
    const jobs = new Jobs();
    const mode = { kind: "replicated-job", completions: 3, concurrency: 1 } as const;
    jobs.job("parts", { overlap: "allow" }, mode);
    for (let round = 0; round < 3; round++) jobs.endAll("parts");
    jobs.job("parts", { overlap: "allow" }, mode, "web:v2");
    const [task] = jobs.live("parts");
    const service = jobs.state.service.get("parts") ?? expect.fail("no such job");
    jobs.state.service.set("parts", { ...service, version: 1, isRollback: true, rejectedVersions: [2] });
    jobs.planUntilIdle();
    expect(jobs.states("parts")).toEqual(["1 succeeded", "2 running", "3 running"]);
    jobs.end(task);
    expect(jobs.runs("parts")[1]).toMatchObject({ state: "cancelled", message: "version 2 was rolled back" });
    expect(jobs.tasks("parts").filter(({ specVersion }) => specVersion === 2)).toHaveLength(1);
  });

  test("a job task keeps running on a draining node until the drain deadline", () => {
    const jobs = new Jobs();
    jobs.job("seed");
    const [first] = jobs.live("seed");
    jobs.stepAgents();
    const node = jobs.state.node.get(first?.nodeId ?? "");
    if (node === undefined) expect.fail("the run has no node");
    jobs.state.node.set(node.id, { ...node, availability: "drain", drainUntilMs: jobs.nowMs + MINUTE_MS });
    jobs.advance(MINUTE_MS - 1);
    expect(jobs.live("seed").map(({ id }) => id)).toEqual([first?.id]);
    jobs.advance(1);
    jobs.stepAgents();
    jobs.planUntilIdle();
    expect(jobs.live("seed").map((task) => task.nodeId === first?.nodeId)).toEqual([false]);
  });

  test("a job run fails when it exceeds its timeout", () => {
    const jobs = new Jobs();
    jobs.job("seed", { timeoutMs: MINUTE_MS });
    jobs.advance(MINUTE_MS - 1);
    expect(jobs.states("seed")).toEqual(["1 running"]);
    jobs.advance(1);
    expect(jobs.runs("seed")).toMatchObject([{ state: "failed", message: "it took longer than 60 s" }]);
    expect(jobs.live("seed")).toEqual([]);
  });

  test("a job run keeps the timeout that it started with, even if the job's timeout is removed", () => {
    const jobs = new Jobs();
    jobs.job("seed", { timeoutMs: MINUTE_MS });
    jobs.job("seed", { timeoutMs: 0 });
    jobs.advance(MINUTE_MS);
    expect(jobs.runs("seed")).toMatchObject([{ state: "failed", message: "it took longer than 60 s" }]);
  });

  test("deploying a changed job cancels its active run and starts a new one", () => {
    const jobs = new Jobs();
    jobs.job("seed");
    jobs.job("seed", {}, ONCE, "web:v2");
    expect(jobs.states("seed")).toEqual(["1 cancelled", "2 running"]);
    expect(jobs.live("seed").map((task) => task.run)).toEqual([2]);
  });

  test("a job task that fits on no node waits with a reason, and is placed once a node is available", () => {
    const jobs = new Jobs(0);
    jobs.job("seed");
    expect(jobs.live("seed")).toMatchObject([{ waitReason: expect.stringContaining("there are no nodes") }]);
    jobs.node("late");
    jobs.planUntilIdle();
    expect(jobs.live("seed").map((task) => task.nodeId)).toEqual(["late"]);
  });
});

describe("a global job", () => {
  test("a global job runs on the nodes that existed when the run started, and does not wait for a removed node", () => {
    const jobs = new Jobs(2);
    jobs.job("tidy", {}, { kind: "global-job" });
    expect(jobs.live("tidy").map((task) => task.boundNodeId)).toEqual(["n1", "n2"]);
    jobs.node("n3");
    jobs.planUntilIdle();
    expect(jobs.live("tidy")).toHaveLength(2);
    jobs.end(jobs.live("tidy")[0]);
    jobs.state.node.delete("n2");
    jobs.planUntilIdle();
    expect(jobs.states("tidy")).toEqual(["1 succeeded"]);
  });

  test("a global job fails immediately when no node is reachable", () => {
    const jobs = new Jobs(0);
    jobs.job("tidy", {}, { kind: "global-job" });
    expect(jobs.runs("tidy")).toMatchObject([
      { state: "failed", message: expect.stringContaining("no eligible node") },
    ]);
  });
});

describe("a job that runs after other jobs", () => {
  test("a job runs when all jobs in its `after` list have succeeded since its last run, ignoring successes from before it was deployed", () => {
    const jobs = new Jobs();
    jobs.job("a");
    jobs.endAll("a");
    jobs.job("b");
    jobs.job("report", { after: ["a", "b"] });
    jobs.endAll("b");
    expect(jobs.runs("report"), "a succeeded before it was there").toEqual([]);
    jobs.requestRun("a");
    jobs.endAll("a");
    expect(jobs.runs("report")).toMatchObject([{ number: 1, cause: "after", state: "running" }]);
    jobs.endAll("report");
    jobs.requestRun("a");
    jobs.endAll("a");
    expect(jobs.states("report"), "b has not run again").toEqual(["1 succeeded"]);
    jobs.requestRun("b");
    jobs.endAll("b");
    expect(jobs.states("report")).toEqual(["1 succeeded", "2 running"]);
  });

  test("a job is not triggered when a job in its `after` list fails, and is triggered again only once its own run has ended", () => {
    const jobs = new Jobs();
    jobs.job("a");
    jobs.job("report", { after: ["a"] });
    jobs.end(jobs.live("a")[0], false);
    expect(jobs.runs("report")).toEqual([]);
    for (let turn = 0; turn < 2; turn++) {
      jobs.requestRun("a");
      jobs.endAll("a");
    }
    expect(jobs.states("report")).toEqual(["1 running"]);
    jobs.endAll("report");
    expect(jobs.states("report")).toEqual(["1 succeeded", "2 running"]);
  });

  test("when jobs in a job's `after` list succeed while that job is suspended, those successes do not trigger it", () => {
    const jobs = new Jobs();
    jobs.job("a");
    jobs.job("report", { after: ["a"] });
    jobs.suspend("report", true);
    jobs.endAll("a");
    expect(jobs.runs("report")).toEqual([]);
    jobs.suspend("report", false);
    expect(jobs.runs("report"), "what passed meanwhile is not run").toEqual([]);
    jobs.requestRun("a");
    jobs.endAll("a");
    expect(jobs.states("report")).toEqual(["1 running"]);
  });

  test("when a job is added to another job's `after` list, only its later successes trigger the other job", () => {
    const jobs = new Jobs();
    jobs.job("a");
    jobs.job("b");
    jobs.job("report", { after: ["a"] });
    jobs.endAll("b");
    jobs.job("report", { after: ["a", "b"] });
    jobs.endAll("a");
    expect(jobs.runs("report"), "b succeeded before it was followed").toEqual([]);
    jobs.requestRun("b");
    jobs.endAll("b");
    expect(jobs.states("report"), "a has succeeded since it was followed").toEqual(["1 running"]);
  });
});

describe("job history", () => {
  test("the job history keeps the configured number of runs with their tasks and deletes older ones", () => {
    const jobs = new Jobs();
    jobs.job("seed", { keptRuns: 2 });
    for (let turn = 0; turn < 4; turn++) {
      jobs.endAll("seed");
      jobs.stepAgents();
      jobs.requestRun("seed");
    }
    jobs.endAll("seed");
    jobs.stepAgents();
    jobs.planUntilIdle();
    expect(jobs.states("seed")).toEqual(["4 succeeded", "5 succeeded"]);
    expect(jobs.tasks("seed").map((task) => task.run)).toEqual([4, 5]);
  });

  test("the history of a job is deleted when the job is removed", () => {
    const jobs = new Jobs();
    jobs.job("seed");
    jobs.state.service.delete("seed");
    for (let turn = 0; turn < 4; turn++) {
      jobs.planUntilIdle();
      jobs.stepAgents();
    }
    jobs.planUntilIdle();
    expect([jobs.runs("seed").length, jobs.state.job.size, jobs.tasks("seed").length]).toEqual([0, 0, 0]);
  });
});

test("the task of an ended job run is removed when its container blocks the deletion of volume data", () => {
  const jobs = new Jobs();
  jobs.job("seed");
  jobs.endAll("seed");
  const [task] = jobs.tasks("seed");
  if (task?.nodeId === undefined) expect.fail("the job has no task");
  jobs.state.task.set(task.id, { ...task, volumes: ["data"] });
  jobs.advance(MINUTE_MS);
  expect(jobs.state.task.get(task.id)?.desired).not.toBe("remove");
  jobs.state.volumeDeletion.set("data", { id: "data", targets: [{ nodeId: task.nodeId }], requestedAtMs: 0 });
  jobs.advance(MINUTE_MS);
  expect(jobs.state.task.get(task.id)?.desired).toBe("remove");
  expect(jobs.states("seed")).toEqual(["1 succeeded"]);
});

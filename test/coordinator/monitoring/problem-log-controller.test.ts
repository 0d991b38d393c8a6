// Tests the events that record the start and end of problems.

import { expect, test } from "vitest";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { ProblemLogController } from "#coordinator/monitoring/problem-log-controller.ts";
import { DiskFullError } from "#core/base/errors.ts";
import type { DavitEvent } from "#core/model/records.ts";
import { emptyState } from "#core/model/world.ts";
import { createProblem } from "#core/problems/problem.ts";
import type { Commit, Store } from "#ports/store.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const NODE = { kind: "node", id: "1", name: "n1" } as const;
const TEXTS = { severity: "error", remedy: "" } as const;
const LOW_DISK = createProblem(NODE, {
  ...TEXTS,
  kind: "node_disk_low",
  summary: "has a full disk",
  reason: "1 % is free",
});
const LOST = createProblem(NODE, { ...TEXTS, kind: "node_down", summary: "is lost", reason: "", presence: "lost" });

test("each problem has one event for its start and one for its end, also across a restart and a full disk", async () => {
  const clock = new FakeClock();
  const events: DavitEvent[] = [];
  let problems: readonly ClusterProblem[] = [];
  let isDiskFull = false;
  const store = {
    events: async () => ({ events }),
    commit: async (commit: Commit) => {
      if (isDiskFull) throw new DiskFullError("the disk is full");
      events.push(...commit.events.map((event) => ({ ...event, revision: 1, seq: 1, atMs: 0 })));
      return { revision: 1, events: events.slice(-commit.events.length) };
    },
  } as unknown as Store;
  const queue = new CommitQueue({
    store,
    clock,
    epoch: 1,
    state: emptyState(),
    revision: 0,
    onFatalError: () => undefined,
  });
  const context = { ...controllerContext(clock, new WorldModel()), queue };
  const runCoordinator = async (...phases: readonly (readonly ClusterProblem[])[]): Promise<void> => {
    const controller = new ProblemLogController(context, { store, problems: () => problems });
    controller.start();
    for (problems of phases) await clock.advance(60_000);
    expect(controller.status().failures).toBe(0);
    controller.stop();
  };
  await runCoordinator([], [LOW_DISK], [LOST]);
  isDiskFull = true;
  await runCoordinator([LOW_DISK]);
  isDiskFull = false;
  await runCoordinator([LOW_DISK], []);
  expect(events.map(({ type, message }) => `${type} ${message}`)).toEqual([
    "problem.started node n1 has a full disk: 1 % is free",
    "problem.started node n1 is lost",
    "problem.ended resolved: node n1 is lost",
    "problem.ended resolved: node n1 has a full disk",
  ]);
});

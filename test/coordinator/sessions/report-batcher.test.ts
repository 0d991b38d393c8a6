// Tests that agent reports reach the state, even when the batch that contained them is rejected.

import { expect, test } from "vitest";
import { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { BATCH_MS, ReportBatcher } from "#coordinator/sessions/report-batcher.ts";
import { DavitError, DiskFullError } from "#core/base/errors.ts";
import { asId, type TaskId } from "#core/base/ids.ts";
import type { EventDraft, TaskStatus } from "#core/model/records.ts";
import { emptyState, type MutableState, versionKey } from "#core/model/world.ts";
import type { Commit, CommitResult, Store } from "#ports/store.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";

const SILENT = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, with: () => SILENT };

/** Creates Observations on this state and collects the committed events. */
function createObservations(state: MutableState, refusalOf: () => DavitError | undefined = () => undefined) {
  const events: EventDraft[] = [];
  const commit = async (committed: Commit): Promise<CommitResult> => {
    const refusal = refusalOf();
    if (refusal !== undefined) throw refusal;
    events.push(...committed.events);
    return { revision: 1, events: committed.events.map((event) => ({ ...event, revision: 1, seq: 1, atMs: 0 })) };
  };
  const clock = new FakeClock();
  const store = { commit } as unknown as Store;
  const queue = new CommitQueue({ store, clock, epoch: 1, state, revision: 0, onFatalError: () => {} });
  return { observations: new ReportBatcher(queue, clock, SILENT), clock, queue, events };
}

function status(id: TaskId, attempt: number): TaskStatus {
  return { id, state: "running", attempt, reason: "", exhausted: false, stateAtMs: attempt };
}

test.each([
  ["a report whose group of changes is refused", new DavitError("out_of_sequence", "changed in between"), BATCH_MS],
  ["a report that fails on a full disk", new DiskFullError("the disk is full"), 1_000],
])(
  "the coordinator retries saving a task status report in its next commit, unless the agent has sent a newer status (case: %s)",
  async (_title, refusal, retryMs) => {
    const [task, other] = [asId<"task">("t1"), asId<"task">("t2")];
    const node = asId<"node">("n1");
    const state = emptyState();
    for (const id of [task, other])
      state.task.set(id, { id, nodeId: node, serviceId: asId<"service">("s1"), slot: 1 } as never);
    let refusals = 1;
    const { observations, clock, queue } = createObservations(state, () => (refusals-- > 0 ? refusal : undefined));
    observations.addTaskStatuses(node, [status(task, 1), status(other, 1)], []);
    await clock.advance(BATCH_MS);
    await settle();
    expect(queue.state.taskStatus.size).toBe(0);
    observations.addTaskStatuses(node, [status(other, 2)], []);
    await clock.advance(retryMs);
    await settle();
    expect([task, other].map((id) => queue.state.taskStatus.get(id)?.attempt)).toEqual([1, 2]);
  },
);

test("an event about a task still names the task and its service after the service was removed", async () => {
  const state = emptyState();
  const [id, nodeId, serviceId] = [asId<"task">("t1"), asId<"node">("node1"), asId<"service">("s1")];
  state.task.set(id, { id, nodeId, serviceId, specVersion: 2, slot: 3, desired: "shutdown" } as never);
  state.node.set(nodeId, { id: nodeId, name: "n1" } as never);
  state.serviceVersion.set(versionKey(serviceId, 2), { serviceId, version: 2, spec: { name: "shop_web" } } as never);
  const { observations, clock, events } = createObservations(state);
  observations.addTaskStatuses(nodeId, [{ ...status(id, 1), state: "shutdown" }], []);
  await clock.advance(BATCH_MS);
  await settle();
  expect(events).toMatchObject([
    {
      type: "task.shutdown",
      subject: { name: "shop_web.3" },
      message: "shop_web.3 on n1: shutdown",
      data: { service: "shop_web", node: "n1" },
    },
  ]);
});

test("while the coordinator's disk is full, users still see the agents' reports, although the coordinator cannot save them", async () => {
  const [id, nodeId] = [asId<"task">("t1"), asId<"node">("n1")];
  const state = emptyState();
  state.task.set(id, { id, nodeId, serviceId: asId<"service">("s1"), slot: 1 } as never);
  const { observations, clock, queue } = createObservations(state, () => new DiskFullError("the disk is full"));
  observations.addTaskStatuses(nodeId, [{ ...status(id, 1), state: "failed" }], []);
  await clock.advance(5_000);
  expect(observations.withUnsavedReports(queue.state).taskStatus.get(id)?.state).toBe("failed");
  expect(queue.state.taskStatus.size).toBe(0);
});

test("a crash's reason appears in exactly one event, and stays in the task's failure history while the next attempt runs", async () => {
  const state = emptyState();
  const [id, nodeId] = [asId<"task">("t1"), asId<"node">("n1")];
  state.task.set(id, { id, nodeId, serviceId: asId<"service">("s1"), slot: 1 } as never);
  const { observations, clock, queue, events } = createObservations(state);
  const reason = "exit code 3";
  for (const report of [
    { ...status(id, 1), state: "failed", reason },
    { ...status(id, 2), state: "preparing", reason },
    { ...status(id, 2), state: "starting", reason },
    status(id, 2),
  ] as const) {
    observations.addTaskStatuses(nodeId, [report], []);
    await clock.advance(BATCH_MS);
    await settle();
  }
  expect(events.map(({ message }) => message.includes(reason))).toEqual([true, false, false, false]);
  expect(queue.state.taskStatus.get(id)?.failureHistory).toMatchObject({ reason });
});

test.each([
  [
    'exec: "psql -p secret": executable file not found in $PATH',
    'exec: "psql …": executable file not found in $PATH (its',
  ],
  ['exec: "PW=secret": executable file not found', 'exec: "a command": executable file not found (its'],
  ['exec: "/bin/x secret": stat /bin/x secret: no such file', 'exec: "/bin/x …": stat /bin/x …: no such file (its'],
  ['exec: "psql": executable file not found', 'exec: "psql": executable file not found'],
])("a status is stored without the arguments that the container runtime has quoted (%s)", async (reason, start) => {
  const [task, node, state] = [asId<"task">("t1"), asId<"node">("n1"), emptyState()];
  state.task.set(task, { id: task, nodeId: node, serviceId: asId<"service">("s1"), slot: 1 } as never);
  const { observations, clock, queue } = createObservations(state);
  observations.addTaskStatuses(node, [{ ...status(task, 1), reason, probeAnswer: reason }], []);
  await clock.advance(BATCH_MS);
  const stored = queue.state.taskStatus.get(task);
  expect(stored?.reason.slice(0, start.length + 1).trimEnd()).toBe(start);
  expect(JSON.stringify(stored)).not.toContain("secret");
});

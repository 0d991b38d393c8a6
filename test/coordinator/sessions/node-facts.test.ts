// Tests how the coordinator stores the facts that an agent reports about itself and its network, and clears those that
// are no longer reported.

import { expect, test } from "vitest";
import type { CommitQueue, CommitRequest } from "#coordinator/base/commit-queue.ts";
import { ReportBatcher } from "#coordinator/sessions/report-batcher.ts";
import { asId } from "#core/base/ids.ts";
import type { State } from "#core/model/world.ts";
import { applyChanges } from "#core/model/world.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

test("a node's network error and protocol version are cleared when its agent stops reporting them", async () => {
  const world = new WorldModel();
  const id = world.node("n1");
  const clock = new FakeClock();
  const queue = {
    commit: async (build: (state: State) => CommitRequest) => applyChanges(world.state, build(world.state).changes),
  } as unknown as CommitQueue;
  const observations = new ReportBatcher(queue, clock, silentLog);
  const {
    id: _id,
    lostAtMs: _lost,
    protocol: _protocol,
    ...facts
  } = world.state.nodeStatus.get(id) ?? expect.fail("it has a status");
  observations.addNodeReport(id, { ...facts, networkError: "firewall: no", protocol: 2 });
  await clock.advance(200);
  expect(world.state.nodeStatus.get(id)?.networkError).toBe("firewall: no");
  expect(world.state.nodeStatus.get(id)?.protocol).toBe(2);
  observations.addNodeReport(id, facts);
  await clock.advance(200);
  expect(world.state.nodeStatus.get(asId(id))).not.toHaveProperty("networkTrouble");
  expect(world.state.nodeStatus.get(asId(id))).not.toHaveProperty("protocol");
});

test("a Docker outage emits one event when it starts and one when it ends, and an agent restart during the outage keeps the node's details", async () => {
  const world = new WorldModel();
  const id = world.node("n1");
  const clock = new FakeClock();
  const events: string[] = [];
  const commit = async (build: (state: State) => CommitRequest): Promise<void> => {
    const draft = build(world.state);
    applyChanges(world.state, draft.changes);
    events.push(...(draft.events ?? []).map(({ type }) => type));
  };
  const observations = new ReportBatcher({ commit } as unknown as CommitQueue, clock, silentLog);
  const { id: _id, lostAtMs: _lost, ...known } = world.state.nodeStatus.get(id) ?? expect.fail("it has a status");
  const facts = { ...known, engineLabels: { disk: "ssd" } };
  const conditions = { engine: { reason: "Docker does not answer" } };
  const restarted = { ...facts, engineVersion: "", engineLabels: {} };
  const report = async (told: Parameters<ReportBatcher["addNodeReport"]>[1]): Promise<unknown> => {
    observations.addNodeReport(id, told);
    await clock.advance(200);
    return world.state.nodeStatus.get(id);
  };
  const down = await report({ ...facts, conditions });
  expect(await report({ ...restarted, uncheckedConditions: ["engine"] })).toEqual(down);
  expect(await report({ ...restarted, conditions })).toEqual(down);
  expect(await report(facts)).not.toHaveProperty("conditions");
  expect(events).toEqual(["node.engine_failed", "node.engine_recovered"]);
});

// Tests the planner with random scenarios in which nodes are lost and return, images break, and users deploy changes.
// Every step must keep the invariants. When the events stop, all services must converge and planning again must change
// nothing.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { isHealthy } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import { versionKey } from "#core/model/world.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";
import { assertThat } from "./invariants.ts";
import { anyEvent, RandomScenario, type ScenarioEvent } from "./random-scenario.ts";

/** Asserts the conditions that must hold after the events have stopped. */
function assertConverged({ model }: RandomScenario): void {
  expect(model.plan()).toEqual([]);
  for (const task of model.state.task.values()) {
    const isReachable = task.nodeId !== undefined && model.presence.get(task.nodeId) === "ready";
    const runs = isReachable && model.state.taskStatus.get(task.id)?.state === "running";
    const isWanted = task.desired === "running" && task.deregistration === undefined;
    assertThat(!runs || isWanted, () => `S7: ${task.id} runs and is not wanted`);
  }
  for (const one of model.state.service.values()) assertServiceConverged(model, one);
}

function assertServiceConverged(model: WorldModel, one: Service): void {
  const world = model.world();
  const state = model.state.rollout.get(one.id)?.state ?? "none";
  const live = model.live(one.id);
  const slots = [...Map.groupBy(live, (task) => task.boundNodeId ?? task.slot).values()];
  const isWaiting = (task: Task): boolean => (task.waitReason ?? "") !== "";
  const tell = (): string => `${one.name} (${state}): ${JSON.stringify(live)}\n${model.told.slice(-12).join("\n")}`;
  // A version that failed after the switch gets no further task, and old tasks that are only kept for a rollback are
  // not recreated. The user must decide.
  const isUndecided = state === "paused" && model.state.rollout.get(one.id)?.paused?.previousState === "switched";
  if (one.mode.kind === "replicated" && !isUndecided)
    assertThat(slots.length === one.mode.replicas, () => `L1, slots: ${tell()}`);
  for (const slot of slots) {
    const isSettled = slot.some((task) => isHealthy(world, task) || isWaiting(task));
    assertThat(isSettled, () => `L1, L6: neither healthy nor a reason: ${tell()}`);
  }
  const isHeld = state === "trial" && model.state.rollout.get(one.id)?.healthySinceMs !== undefined;
  const isOver = ["completed", "rolled_back", "paused", "rollback_paused"].includes(state) || isHeld;
  assertThat(isOver || live.some(isWaiting), () => `L2: for ever under way: ${tell()}`);
  if (state !== "completed" || live.some(isWaiting)) return;
  const hashOf = (version: number): string | undefined =>
    model.state.serviceVersion.get(versionKey(one.id, version))?.templateHash;
  assertThat(live.length === slots.length, () => `twins: ${tell()}`);
  assertThat(
    live.every((task) => hashOf(task.specVersion) === hashOf(one.version)),
    () => `outdated: ${tell()}`,
  );
}

const USUAL = {
  parallelism: 0,
  order: "start-first",
  failureAction: "pause",
  delayMs: 0,
  monitorMs: 0,
  progressDeadlineMs: 30_000,
  strategy: undefined,
} as const;
/**
 * Regression: the canary has the template from two updates ago, and a task of that template, which the update in
 * between had not reached, is gone. It must not be recreated endlessly.
 */
const BACK_ON_TRIAL: readonly ScenarioEvent[] = [
  { kind: "deploy", service: "api", image: 4, replicas: 1, shape: "plain", update: USUAL },
  { kind: "deploy", service: "api", image: 0, replicas: 1, shape: "plain", update: { ...USUAL, parallelism: 1 } },
  { kind: "force", service: "api" },
  { kind: "exhaust", pick: 7 },
  {
    kind: "deploy",
    service: "api",
    image: 4,
    replicas: 1,
    shape: "plain",
    update: { ...USUAL, strategy: { kind: "canary", canaries: { percent: 50 }, weight: 100, holdMs: 10_000 } },
  },
  { kind: "wait", steps: 1, ms: 200 },
];

/**
 * Regression: a node loses the label that the new blue-green version requires before it has a task of that version. The
 * switch must not wait for that node.
 */
const UNLABELLED_ON_TRIAL: readonly ScenarioEvent[] = [
  { kind: "deploy", service: "api", image: 0, replicas: 1, shape: "plain", update: USUAL },
  { kind: "restart" },
  {
    kind: "deploy",
    service: "api",
    image: 0,
    replicas: 1,
    shape: "onSsd",
    update: { ...USUAL, strategy: { kind: "blue-green", holdMs: 0, keepMs: 20_000 } },
  },
  { kind: "label", node: "n4" },
  { kind: "wait", steps: 1, ms: 200 },
  { kind: "label", node: "n1" },
];

/**
 * Regression: all canaries are on one node, which is lost. The canary phase must wait for that node instead of ending
 * because no canary is left.
 */
const LOST_ON_TRIAL: readonly ScenarioEvent[] = [
  { kind: "restart" },
  { kind: "deploy", service: "api", image: 0, replicas: 1, shape: "onSsd", update: USUAL },
  { kind: "return", node: "n4" },
  {
    kind: "deploy",
    service: "api",
    image: 0,
    replicas: 1,
    shape: "plain",
    update: { ...USUAL, strategy: { kind: "canary", canaries: { tasks: 1 }, weight: 10 } },
  },
  { kind: "lose", node: "n4" },
  { kind: "valve" },
  { kind: "wait", steps: 1, ms: 200 },
];

const RUNS = Number(process.env["PLANNER_RUNS"] ?? 200);

describe("random scenarios", () => {
  test("in random scenarios, every planner step keeps the invariants and all services converge once the faults stop", async () => {
    await fc.assert(
      fc.property(fc.array(anyEvent, { minLength: 5, maxLength: 40, size: "max" }), (events) => {
        const story = new RandomScenario();
        for (const one of events) story.apply(one);
        story.heal();
        assertConverged(story);
      }),
      { numRuns: RUNS, examples: [[BACK_ON_TRIAL], [UNLABELLED_ON_TRIAL], [LOST_ON_TRIAL]] },
    );
  }, 120_000);
});

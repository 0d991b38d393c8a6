// Tests that incremental planning, which skips up-to-date services, always produces the same plan as full planning.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { UpToDateServices } from "#coordinator/scheduler/up-to-date-services.ts";
import { asId, idSourceFrom, type NodeId } from "#core/base/ids.ts";
import { copyState, type World } from "#core/model/world.ts";
import { plan, type UpToDateService } from "#core/plan/plan.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { anyEvent, RandomScenario } from "#test/core/plan/random-scenario.ts";
import { diffStates } from "#test/fakes/difference.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const nextRunTime = createNextRunCalculator();

/** Plans a model's world both fully and incrementally, and expects the same result. */
class PlanComparison {
  readonly #model: WorldModel;
  readonly #upToDate: UpToDateServices;
  #before: ReturnType<typeof copyState>;
  #progress = "";

  constructor(model: WorldModel) {
    this.#model = model;
    this.#upToDate = new UpToDateServices(model.state);
    this.#before = copyState(model.state);
  }

  /** Compares the two plans and returns the number of services that the incremental one skipped. */
  compare(): number {
    const { state, nowMs } = this.#model;
    this.#upToDate.trackChanges(diffStates(this.#before, state));
    this.#before = copyState(state);
    const progress = JSON.stringify([...this.#model.progress]);
    if (progress !== this.#progress) this.#upToDate.invalidateClusterDependent();
    this.#progress = progress;
    // A change of presence is detected by the identity of the map.
    const world: World = { ...this.#model.world(), presence: new Map(this.#model.presence) };
    const isSettled = this.#upToDate.skipPredicate(world, nowMs);
    const skipped = [...state.service.keys()].filter(isSettled).length;
    const all = plan(world, nowMs, idSourceFrom("new"), nextRunTime);
    const some = plan(world, nowMs, idSourceFrom("new"), nextRunTime, { isUpToDate: isSettled });
    expect(some.steps).toEqual(all.steps);
    this.#upToDate.add(some.upToDate, nowMs);
    const wakesMs = [some.wakeAtMs, this.#upToDate.nextWakeAtMs].filter((wakeAtMs) => wakeAtMs !== undefined);
    if (all.steps.length === 0) expect(Math.min(...wakesMs)).toBe(all.wakeAtMs ?? Number.POSITIVE_INFINITY);
    return skipped;
  }
}

describe("incremental planning", () => {
  test("incremental scheduling produces the same steps and the same next run time as scheduling all services from scratch", async () => {
    let skipped = 0;
    await fc.assert(
      fc.property(fc.array(anyEvent, { minLength: 5, maxLength: 30, size: "max" }), (events) => {
        const story = new RandomScenario();
        const twice = new PlanComparison(story.model);
        for (const one of events) {
          story.apply(one);
          skipped += twice.compare();
        }
      }),
      { numRuns: 100 },
    );
    expect(skipped).toBeGreaterThan(100);
  });

  test("incremental scheduling skips unchanged services, but rechecks those with a node that stopped responding", () => {
    const model = new WorldModel();
    const [one] = ["n1", "n2"].map((name) => model.node(name));
    model.deploy("web", { kind: "replicated", replicas: 2 }, template());
    model.deploy("api", { kind: "global" }, template());
    model.run(60_000);
    const twice = new PlanComparison(model);
    expect(twice.compare()).toBe(0);
    expect(twice.compare()).toBe(2);
    model.scale("web", 3);
    expect(twice.compare()).toBe(1);
    if (one === undefined) expect.fail();
    model.planUntilIdle();
    model.run(60_000);
    twice.compare();
    expect(twice.compare()).toBe(2);
    model.presence.set(one, "silent");
    expect(twice.compare()).toBe(0);
  });

  test("when incremental scheduling has skipped services for 30 seconds, it rechecks them in batches, oldest first", () => {
    const settled = new UpToDateServices(new WorldModel().state);
    const rest = { wakeAtMs: undefined, nodes: new Set<NodeId>() };
    const one = (name: string, isByItself = true): UpToDateService => ({
      ...rest,
      id: asId(name),
      dependsOnlyOnItself: isByItself,
    });
    settled.add([one("a"), one("b", false)], 0);
    settled.add(
      Array.from({ length: 25 }, (_, at) => one(`c${at}`)),
      1_000,
    );
    settled.add([one("a"), { ...one("due"), wakeAtMs: 0 }], 2_000);
    expect(settled.hasOverdueServices(29_999)).toBe(false);
    expect(settled.evictOverdue(0, 29_999)).toEqual([]);
    // A service that depends on others may need steps, so it is not returned.
    expect(settled.hasOverdueServices(30_000)).toBe(true);
    expect(settled.evictOverdue(0, 30_000)).toEqual([]);
    const rechecked = settled.evictOverdue(0, 31_000);
    expect(rechecked).toEqual(Array.from({ length: 20 }, (_, at) => `c${at}`));
    const isSettled = settled.skipPredicate(new WorldModel().world(), 0);
    expect(["a", "b", "c0", "c24"].map(isSettled)).toEqual([true, false, false, true]);
    expect(settled.evictOverdue(0, 31_000)).toHaveLength(5);
    expect(settled.hasOverdueServices(31_000)).toBe(false);
    // A service whose wake-up time has passed needs steps, so it is not returned.
    expect(settled.evictOverdue(0, 32_000)).toEqual(["a"]);
  });

  test("incremental scheduling rechecks all services after a status update for an unknown task", () => {
    const settled = new UpToDateServices(new WorldModel().state);
    settled.add([{ wakeAtMs: undefined, nodes: new Set(), id: asId("a"), dependsOnlyOnItself: true }], 0);
    const status = {
      id: asId<"task">("t1"),
      attempt: 1,
      state: "running",
      stateAtMs: 0,
      reason: "",
      exhausted: false,
    } as const;
    settled.trackChanges([{ op: "put", kind: "taskStatus", record: status }]);
    expect(settled.skipPredicate(new WorldModel().world(), 0)("a")).toBe(false);
  });

  test("incremental scheduling still handles the tasks of a removed service", () => {
    const model = new WorldModel();
    model.node("n1");
    model.deploy("web", { kind: "replicated", replicas: 1 }, template());
    model.run(60_000);
    model.state.service.delete("web");
    const { steps } = plan(model.world(), model.nowMs, idSourceFrom("new"), nextRunTime, { isUpToDate: () => true });
    expect(steps.map(({ kind }) => kind)).toEqual(["deregister"]);
  });
});

// Tests tasks that must never run twice in a slot: a replacement starts only when the previous task has certainly
// stopped. Each test ends by checking that planning again changes nothing.

import { afterEach, describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { safeReplacementDelayMs } from "#core/facts/services/tasks.ts";
import type { Task } from "#core/model/records.ts";
import { versionKey } from "#core/model/world.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const one = { kind: "replicated", replicas: 1 } as const;
const bounded = template({ onLeaseLost: "stop", leaseMs: 30_000 });
/** (30 s lease + 10 s grace period) × 1.004 + 2 s. */
const SAFE_REPLACEMENT_DELAY_MS = 42_160;

let world: WorldModel;
afterEach(() => expect(world.plan(), "planning again changes nothing").toEqual([]));

function running(from = bounded): { readonly first: Task } {
  world = new WorldModel();
  world.routesGeneration = 1;
  for (const name of ["n1", "n2", "n3"]) world.node(name);
  world.deploy("db", one, from);
  world.run(12_000);
  const [first] = world.running("db");
  if (first?.nodeId === undefined) expect.fail("nothing runs");
  return { first };
}

function nodeOf(task: Task | undefined): string {
  return task?.nodeId ?? "";
}

/** Advances time. As in the coordinator, each commit creates a new routes generation. */
function advance(ms: number): void {
  for (let passed = 0; passed < ms; passed += 500) {
    world.run(500);
    world.routesGeneration += 1;
    for (const id of world.state.node.keys())
      world.progress.set(asId(id), { routesApplied: world.routesGeneration, assignmentsApplied: 0 });
  }
  world.planUntilIdle();
}

function setReplaceAfter(replaceAfterMs: number): void {
  const key = versionKey("db", 1);
  const version = world.state.serviceVersion.get(key);
  if (version !== undefined)
    world.state.serviceVersion.set(key, { ...version, spec: { ...version.spec, replaceAfterMs } });
}

describe("at-most-one tasks", () => {
  test("the delay before an at-most-one task is replaced equals its lease plus its grace period, with margins for clock drift and killing the container", () => {
    expect(safeReplacementDelayMs(bounded)).toBeCloseTo(SAFE_REPLACEMENT_DELAY_MS);
    expect(safeReplacementDelayMs(template())).toBeUndefined();
    running();
  });

  test("when the node of an at-most-one task is lost, the replacement waits until the task has certainly stopped, and reports that reason", () => {
    const { first } = running();
    world.lose(asId(nodeOf(first)));
    advance(SAFE_REPLACEMENT_DELAY_MS - 7_000);
    expect(world.live("db").map(({ id }) => id)).toEqual([first.id]);
    expect(world.live("db")[0]?.waitReason).toBe(
      `${nodeOf(first)} is lost; the task is replaced 43 s after the node's last heartbeat`,
    );
    advance(8_000);
    const [next] = world.live("db");
    expect(next?.replaces).toBe(first.id);
    expect(nodeOf(next)).not.toBe(nodeOf(first));
    expect(world.state.task.get(first.id)?.desiredReason).toBe(
      `${nodeOf(first)} is lost, and the task's lease has expired`,
    );
  });

  test("an at-most-one task on a lost node is shut down in a separate commit before its replacement is placed", () => {
    const { first } = running();
    world.lose(asId(nodeOf(first)));
    world.nowMs += SAFE_REPLACEMENT_DELAY_MS;
    world.planUntilIdle();
    const [next] = world.live("db");
    expect(world.state.task.get(first.id)).toMatchObject({
      desired: "shutdown",
      stopGeneration: world.routesGeneration + 1,
    });
    expect(next?.nodeId).toBeUndefined();
    expect(next?.waitReason).toContain("the old task may run there until its lease has expired");
    world.routesGeneration += 1;
    world.planUntilIdle();
    expect(nodeOf(world.live("db")[0])).not.toBe("");
  });

  test("when a lost node returns after its at-most-one task was marked for replacement, the new task waits until the node confirms that the old one has stopped", () => {
    const { first } = running();
    world.lose(asId(nodeOf(first)));
    world.nowMs += SAFE_REPLACEMENT_DELAY_MS;
    world.planUntilIdle();
    world.reconnect(asId(nodeOf(first)));
    world.routesGeneration += 1;
    world.planUntilIdle();
    expect(world.live("db").map(nodeOf)).toEqual([""]);
    advance(2_000);
    expect(world.live("db").map(nodeOf)).not.toContain("");
    expect(world.state.taskStatus.get(first.id)?.state).toBe("shutdown");
  });

  test("an at-most-one task is not replaced when its lost node returns in time", () => {
    const { first } = running();
    world.lose(asId(nodeOf(first)));
    advance(20_000);
    world.reconnect(asId(nodeOf(first)));
    advance(60_000);
    expect(world.live("db").map(({ id }) => id)).toEqual([first.id]);
    expect(world.live("db")[0]?.waitReason).toBeUndefined();
  });

  test("an at-most-one task is not replaced while failover is suspended, and node downtime before a coordinator restart does not count towards its delay", () => {
    const { first } = running();
    const node = asId<"node">(nodeOf(first));
    world.lose(node);
    world.failoverSuspended = true;
    advance(SAFE_REPLACEMENT_DELAY_MS * 2);
    expect(world.live("db").map(({ id }) => id)).toEqual([first.id]);
    world.failoverSuspended = false;
    world.heardMs.set(node, world.nowMs);
    advance(SAFE_REPLACEMENT_DELAY_MS - 2_000);
    expect(world.live("db").map(({ id }) => id)).toEqual([first.id]);
    advance(4_000);
    expect(nodeOf(world.live("db")[0])).not.toBe(nodeOf(first));
  });

  test("an at-most-one task is replaced immediately when a user confirms that its node is dead", () => {
    const { first } = running();
    const node = world.state.node.get(nodeOf(first));
    if (node === undefined) return expect.fail("no node");
    world.lose(node.id);
    world.state.node.set(node.id, { ...node, confirmedDeadAtMs: world.nowMs });
    advance(1_000);
    expect(world.live("db").map(nodeOf)).not.toContain(node.id);
    expect(world.running("db").length).toBe(1);
  });

  test("an at-most-one task stops before its next version starts, even if its node is lost during the update", () => {
    const { first } = running();
    world.deploy(
      "db",
      one,
      { ...bounded, container: { ...bounded.container, image: "web:v2" } },
      { order: "start-first" },
    );
    world.planUntilIdle();
    world.lose(asId(nodeOf(first)));
    let least = Number.POSITIVE_INFINITY;
    const lostAtMs = world.nowMs;
    for (let at = 0; at < 100; at++) {
      advance(500);
      if (world.running("db").some((task) => task.specVersion === 2)) least = Math.min(least, world.nowMs - lostAtMs);
    }
    expect(least).toBeGreaterThanOrEqual(SAFE_REPLACEMENT_DELAY_MS - 6_000);
    expect(world.running("db").map((task) => task.specVersion)).toEqual([2]);
  });

  test("an at-most-one task on a draining node stops before its replacement starts", () => {
    const { first } = running();
    world.availability(asId(nodeOf(first)), "drain");
    for (let at = 0; at < 60; at++) {
      advance(500);
      const up = world.tasks("db").filter((task) => world.state.taskStatus.get(task.id)?.state === "running");
      expect(up.length).toBeLessThanOrEqual(1);
    }
    expect(nodeOf(world.running("db")[0])).not.toBe(nodeOf(first));
  });
});

describe("replace_after", () => {
  test("a task on a lost node is replaced when its replace_after delay has passed, and not earlier", () => {
    const { first } = running(template());
    setReplaceAfter(60_000);
    world.lose(asId(nodeOf(first)));
    advance(50_000);
    expect(world.live("db").map(({ id }) => id)).toEqual([first.id]);
    expect(world.live("db")[0]?.waitReason).toBe(
      `${nodeOf(first)} is lost; the task is replaced 60 s after the node's last heartbeat`,
    );
    advance(6_000);
    expect(world.live("db").map(nodeOf)).toContainEqual(expect.not.stringMatching(nodeOf(first)));
    advance(70_000);
  });

  test("an at-most-one task on a lost node is replaced only after replace_after, if that is longer than the time the task needs to certainly stop", () => {
    const { first } = running();
    setReplaceAfter(90_000);
    world.lose(asId(nodeOf(first)));
    advance(80_000);
    expect(world.live("db").map(({ id }) => id)).toEqual([first.id]);
    advance(8_000);
    expect(nodeOf(world.live("db")[0])).not.toBe(nodeOf(first));
  });
});

// Tests scale to zero. A service sleeps when it has been idle long enough, is not being updated, and all nodes that are
// not lost are connected. A connection or a user's scale command wakes it.

import { describe, expect, test } from "vitest";
import { asId, type ServiceId } from "#core/base/ids.ts";
import { scaleDownIdle, canScaleDown, planIdleScaleDown, wakeServices } from "#core/commands/services/idle-scaling.ts";
import { scaleService } from "#core/commands/services/services.ts";
import type { Service } from "#core/model/records.ts";
import { desiredReplicas } from "#core/model/scale.ts";
import { applyChanges, emptyState, type MutableState, type World } from "#core/model/world.ts";
import { template } from "#test/fakes/world-model.ts";

const ID = asId<"service">("s1");

function stateWith(changes: Partial<Service> = {}): MutableState {
  const state = emptyState();
  const scale = { min: 0, idleMs: 60_000, ports: [8080] };
  const service = { id: ID, index: 1, name: "web", version: 1, mode: { kind: "replicated", replicas: 3 }, ...changes };
  state.service.set(ID, service as never);
  state.serviceVersion.set(`${ID}/1`, {
    id: `${ID}/1`,
    serviceId: ID,
    version: 1,
    spec: { name: "web", scale, template: template() },
  } as never);
  state.node.set("n1", { id: "n1", name: "n1" } as never);
  return state;
}

function worldOf(state: MutableState, presence: "ready" | "suspect" | "lost" = "ready"): World {
  return { state, presence: new Map([["n1", presence]]) } as never;
}

function serviceOf(state: MutableState): Service {
  const service = state.service.get(ID);
  if (service === undefined) throw new Error("no service");
  return service;
}

describe("scale-to-zero planning", () => {
  test("a scale-to-zero service is scaled down after its configured idle time, and the scheduler sets a timer for that moment", () => {
    const world = worldOf(stateWith());
    expect(planIdleScaleDown(world, () => 1_000, 60_999)).toEqual({ idleServiceIds: [], nextCheckMs: 61_000 });
    expect(planIdleScaleDown(world, () => 1_000, 61_000)).toEqual({ idleServiceIds: [ID], nextCheckMs: undefined });
  });

  test("idle services are not scaled to zero while a node is disconnected, unless that node is marked as lost", () => {
    expect(planIdleScaleDown(worldOf(stateWith(), "suspect"), () => 0, 100_000).idleServiceIds).toEqual([]);
    expect(planIdleScaleDown(worldOf(stateWith(), "lost"), () => 0, 100_000).idleServiceIds).toEqual([ID]);
  });

  test("an idle service is not scaled down if it is already scaled down, is at its minimum replicas, or is being updated", () => {
    expect(canScaleDown(stateWith(), serviceOf(stateWith()))).toBe(true);
    expect(canScaleDown(stateWith(), serviceOf(stateWith({ idleReplicas: 0 })))).toBe(false);
    expect(canScaleDown(stateWith(), serviceOf(stateWith({ mode: { kind: "replicated", replicas: 0 } })))).toBe(false);
    const state = stateWith();
    state.rollout.set(ID, { id: ID, state: "updating" } as never);
    expect(canScaleDown(state, serviceOf(state))).toBe(false);
  });
});

describe("sleeping and waking", () => {
  test("a scale-to-zero service runs its minimum replicas while idle and all replicas once woken, and each transition emits an event", () => {
    const state = stateWith();
    const asleep = scaleDownIdle(state, [ID]);
    expect(asleep.events[0]?.message).toBe("service web asleep: no connections; no task until the next connection");
    applyChanges(state, asleep.changes);
    expect(desiredReplicas(serviceOf(state))).toBe(0);
    expect(scaleDownIdle(state, [ID]).changes).toEqual([]);
    const woken = wakeServices(state, [ID], "n1");
    expect(woken.events[0]?.message).toBe("service web woken: connection on n1");
    applyChanges(state, woken.changes);
    expect(desiredReplicas(serviceOf(state))).toBe(3);
    expect(wakeServices(state, [ID, "gone" as ServiceId], "n1").changes).toEqual([]);
  });

  test("manually scaling a service that was scaled down for being idle wakes it, even if the replica count is unchanged", () => {
    const state = stateWith({ idleReplicas: 0 });
    const { result, events } = scaleService({ ref: "web", replicas: 3 })(state, { nowMs: 5 } as never);
    expect(desiredReplicas(result)).toBe(3);
    expect(events[0]?.message).toContain("replicas 0 → 3");
  });
});

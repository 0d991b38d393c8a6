// Provides shared helpers for placement tests: templates with placement rules, test clusters, and queries for where
// tasks run.

import { expect } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { PlacementSpec, ResourceAmounts, TaskTemplate } from "#core/model/services/service-spec.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

/** Returns a task template with the given placement rules, reservations and image. */
export function placing(
  placement: Partial<PlacementSpec>,
  reserved: Partial<ResourceAmounts> = {},
  image = "web:v1",
): TaskTemplate {
  return template({
    image,
    placement: { constraints: [], spreadOver: [], maxPerNode: 0, platforms: [], ...placement },
    resources: {
      limits: { cpus: 0, memoryBytes: 0, pids: 0 },
      reservations: { cpus: 0, memoryBytes: 0, generic: {}, ...reserved },
    },
  });
}

/** Returns a cluster of the nodes n1, n2, …, each with four CPUs. */
export function nodes(count: number, labelsOf: (at: number) => Record<string, string> = () => ({})): WorldModel {
  const world = new WorldModel();
  for (let at = 1; at <= count; at++) world.node(`n${at}`, labelsOf(at));
  return world;
}

export function replicated(replicas: number) {
  return { kind: "replicated", replicas } as const;
}

/** Returns the nodes of a service's running tasks, sorted. */
export function placesOf(world: WorldModel, service: string): readonly string[] {
  return world
    .running(service)
    .map((task) => String(task.nodeId))
    .sort();
}

/** Returns the wait reasons of the service's tasks that have no node. */
export function waitReasons(world: WorldModel, service: string): readonly string[] {
  return world.live(service).flatMap((task) => (task.nodeId === undefined ? [task.waitReason ?? ""] : []));
}

/** Returns the node of a service's running task in a slot. */
export function placeOf(world: WorldModel, service: string, slot: number): string {
  const task = world.running(service).find((one) => one.slot === slot && one.deregistration === undefined);
  return task?.nodeId === undefined ? "nowhere" : String(task.nodeId);
}

/** Asserts the steady state: planning again changes nothing. */
export function expectSteadyState(world: WorldModel): void {
  expect(world.plan()).toEqual([]);
}

export function nodeId(name: string) {
  return asId<"node">(name);
}

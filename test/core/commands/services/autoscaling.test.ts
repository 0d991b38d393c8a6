// Tests how deployments, limits, sleep and the commands of users treat a service that scales with its load.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { applyScalingChanges } from "#core/commands/services/autoscaling.ts";
import { scaleDownIdle, servicesToWake, wakeServices } from "#core/commands/services/idle-scaling.ts";
import { scaleService, updateService } from "#core/commands/services/services.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { guarded } from "#core/confinement/guard.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import type { Service } from "#core/model/records.ts";
import { desiredReplicas } from "#core/model/scale.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, emptyState } from "#core/model/world.ts";
import { serviceWarnings } from "#core/problems/services.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { usageView } from "#core/usage/usage-view.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { type ServiceChanges, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import { setList } from "#test/set-list.ts";

const AUTOSCALE = { min: 1, max: 6, cpuCores: 0.5 };
const DEMAND = { tasks: 5, signal: "cpu", load: 2.3, target: 0.5, windowMs: 30_000 } as const;

class Shop {
  readonly state = emptyState();

  constructor() {
    const cluster = { id: asId<"cluster">("c"), name: "default", createdAtMs: 0, addressPool: "10.210.0.0/16" };
    this.state.cluster.set(cluster.id, cluster);
    setList(this.state, "limitSetting", [{ values: { tasks: 10 } }]);
  }

  get service(): Service {
    return [...this.state.service.values()][0] ?? expect.fail("the service exists");
  }

  /** Returns the messages of the command's events. */
  run(command: Command<unknown>): readonly string[] {
    const { changes, events } = guarded(command)(this.state, commandContext(0));
    applyChanges(this.state, changes);
    return events.map(({ message }) => message);
  }

  deploy(fields: Partial<ServiceSpec> = {}, changes: ServiceChanges = {}): readonly string[] {
    const spec = { ...serviceOf("shop", "web", { replicas: 1, ...changes }), autoscale: AUTOSCALE, ...fields };
    return this.run(deployStack(stackOf("shop", [spec])));
  }

  growToFive(service = this.service): readonly string[] {
    const step = { from: 1, to: 5, cause: "load", demand: DEMAND } as const;
    return this.run((state) => applyScalingChanges(state, [{ service, step, obstacle: undefined }]));
  }
}

function grown(fields: Partial<ServiceSpec> = {}): Shop {
  const shop = new Shop();
  shop.deploy(fields);
  expect(shop.growToFive()).toEqual([
    "service shop_web autoscaled: replicas 1 → 5: 2.30 cores in the last 30 s; the target is 0.5 for each task",
  ]);
  return shop;
}

test("a deployment keeps the present count, and moves it within new bounds", () => {
  const shop = grown();
  expect(shop.deploy()).toEqual([]);
  shop.deploy({}, { image: "web:v2" });
  expect(desiredReplicas(shop.service)).toBe(5);
  expect(shop.deploy({ autoscale: { ...AUTOSCALE, max: 3 } }, { image: "web:v2" })).toEqual([
    "service shop_web updated: autoscaling 1 to 6 (cpu 0.5) → 1 to 3 (cpu 0.5), replicas 5 → 3",
  ]);
});

test("a step is dropped if the service has changed since the decision", () => {
  const shop = new Shop();
  shop.deploy();
  const before = shop.service;
  shop.deploy({ autoscale: { ...AUTOSCALE, max: 2 } });
  expect(shop.growToFive(before)).toEqual([]);
});

test("the maximum counts against a stack's limit of tasks", () => {
  expect(() => new Shop().deploy({ autoscale: { ...AUTOSCALE, max: 11 } })).toThrow("11 tasks, and the limit is 10");
  const shop = grown();
  const other = { ...serviceOf("shop", "api", { replicas: 1 }), autoscale: AUTOSCALE };
  const web = { ...serviceOf("shop", "web", { replicas: 1 }), autoscale: AUTOSCALE };
  expect(() => shop.run(deployStack(stackOf("shop", [web, other])))).toThrow("12 tasks, and the limit is 10");
});

test("a user can set the count within the bounds, but not outside", () => {
  const shop = grown();
  expect(shop.run(scaleService({ ref: "shop_web", replicas: 2 }))).toHaveLength(1);
  for (const replicas of [0, 7]) {
    expect(() => shop.run(scaleService({ ref: "shop_web", replicas }))).toThrow("from 1 to 6");
    expect(() => shop.run(updateService({ ref: "shop_web", patch: { replicas } }))).toThrow("from 1 to 6");
  }
});

test.each([
  [0, 0, 1],
  [2, 2, 2],
])("an idle service with a min of %i has %i tasks, and %i after the next connection", (min, idle, woken) => {
  const shop = grown({ autoscale: { ...AUTOSCALE, min }, scale: { min, idleMs: 10_000, ports: [80] } });
  shop.run((state) => scaleDownIdle(state, [shop.service.id]));
  expect(desiredReplicas(shop.service)).toBe(idle);
  shop.run((state) => wakeServices(state, [shop.service.id], "n1"));
  expect(desiredReplicas(shop.service)).toBe(woken);
});

test.each([
  ["maximum", "service_at_maximum"],
  ["room", "service_without_room"],
  ["figures", "service_load_unknown"],
] as const)("the obstacle %s is the problem %s", (cause, kind) => {
  const shop = grown();
  const service = { ...shop.service, scalingObstacle: { cause, reason: "why" } };
  const version = currentVersion(shop.state, service);
  const records = { service, version, failedTaskId: undefined, previousImage: undefined };
  expect(serviceWarnings(records, 0)).toMatchObject([{ kind, reason: "why" }]);
});

test("the usage of an autoscaled service has its number of replicas, for the dashboard's graph", () => {
  expect(usageView({ ...new WorldModel().world(), state: grown().state }, [], "").services).toMatchObject([
    { replicas: 5 },
  ]);
});

const LIGHT = { min: 0, idleMs: 10_000, ports: [80], sleep: "light" } as const;
const NO_CHECK = { health: { ...template().health, probe: { kind: "none" } } } as const;

test("a service that sleeps lightly keeps one task, which the routes freeze, and any traffic wakes it", () => {
  const shop = new Shop();
  shop.deploy({ autoscale: { ...AUTOSCALE, min: 0 }, scale: LIGHT }, { template: NO_CHECK });
  shop.growToFive();
  const { id } = shop.service;
  const facts = () => [desiredReplicas(shop.service), buildServiceSection(shop.state, id, [])?.isFrozen];
  expect(facts()).toEqual([5, undefined]);
  shop.run((state) => scaleDownIdle(state, [id]));
  expect(facts()).toEqual([1, true]);
  shop.run((state) => wakeServices(state, servicesToWake(state, { waiting: [], active: [id] }), "n1"));
  expect(facts()).toEqual([1, undefined]);
});

test("traffic wakes an idle service that has kept a task, but a late report does not wake one without tasks", () => {
  const replicasAfterTraffic = (min: number) => {
    const shop = new Shop();
    const spec = { ...serviceOf("shop", "web", { replicas: 3 }), scale: { min, idleMs: 10_000, ports: [80] } };
    shop.run(deployStack(stackOf("shop", [spec])));
    const { id } = shop.service;
    shop.run((state) => scaleDownIdle(state, [id]));
    expect(desiredReplicas(shop.service)).toBe(min);
    shop.run((state) => wakeServices(state, servicesToWake(state, { waiting: [], active: [id] }), "n1"));
    return desiredReplicas(shop.service);
  };
  expect([replicasAfterTraffic(1), replicasAfterTraffic(0)]).toEqual([3, 0]);
});

const { resources } = template();
const LIMITED = { resources: { ...resources, limits: { ...resources.limits, cpus: 0.5 } } };

test.each<[string, Partial<ServiceSpec>, ServiceChanges]>([
  ["only replicated services", {}, { mode: { kind: "global" } }],
  ["mounts the local volume shop_data", {}, { volume: "shop_data" }],
  ["a task may use only 0.5 cores", {}, { template: LIMITED }],
  ["needs an HTTP route", { autoscale: { min: 1, max: 2, requestsPerSecond: 5 } }, {}],
  ["no target", { autoscale: { min: 1, max: 2 } }, {}],
  ["at least 'min'", { autoscale: { ...AUTOSCALE, min: 7 } }, {}],
  ["must have the same 'min'", { autoscale: { ...AUTOSCALE, min: 0 } }, {}],
  ["needs 'min: 0'", { scale: { ...LIGHT, min: 1 } }, {}],
  [
    "HEALTHCHECK of the image",
    { scale: LIGHT },
    { template: { health: { ...NO_CHECK.health, probe: { kind: "image" } } } },
  ],
  ["not possible with a volume", { scale: LIGHT }, { volume: "shop_data" }],
  ["not possible with on_lease_lost", { scale: LIGHT }, { template: { onLeaseLost: "stop" } }],
])("scaling that cannot work is refused with the words %s", (words, fields, changes) => {
  const details = expect.arrayContaining([expect.objectContaining({ message: expect.stringContaining(words) })]);
  expect(() => new Shop().deploy(fields, changes)).toThrow(expect.objectContaining({ details }));
});

test.each<[string, Partial<ServiceSpec>, Partial<ServiceSpec>]>([
  ["does not work with sidecars", { autoscale: AUTOSCALE }, {}],
  ["would not wake it", { scale: LIGHT }, {}],
  ["remove x-davit.scale", {}, { autoscale: AUTOSCALE }],
])("scaling together with a sidecar is refused with the words %s", (words, mainFields, sidecarFields) => {
  const { container, placement } = template();
  const shared = {
    container: { ...container, networkMode: "service" },
    placement: { ...placement, with: "shop_web" },
  } as const;
  const main = { ...serviceOf("shop", "web"), ...mainFields };
  const sidecar = { ...serviceOf("shop", "proxy", { template: shared }), ...sidecarFields };
  const details = expect.arrayContaining([expect.objectContaining({ message: expect.stringContaining(words) })]);
  const deploy = deployStack(stackOf("shop", [main, sidecar]));
  expect(() => new Shop().run(deploy)).toThrow(expect.objectContaining({ details }));
});

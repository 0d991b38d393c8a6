// Tests when the 5xx answers of a route are a problem, and when its remedy is a rollback.

import { expect, test } from "vitest";
import { currentVersion } from "#core/facts/services/current-version.ts";
import type { UsageReading } from "#core/model/nodes/usage-counters.ts";
import type { Service } from "#core/model/records.ts";
import { routeErrorProblems } from "#core/problems/route-errors.ts";
import { type ErrorsByRoute, trackRouteErrors } from "#core/usage/route-errors.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

/** `event` happens in the middle of the minute. */
type Minute = readonly [requests: number, errors: number, event?: (model: WorldModel, atMs: number) => void];
const BAD: Minute = [100, 95];
const QUIET: Minute = [0, 0];

function webOf({ state }: WorldModel): Service {
  return state.service.get("web") ?? expect.fail("no service");
}

function change(fields: Partial<Service>): NonNullable<Minute[2]> {
  return (model, updatedAtMs) => void model.state.service.set("web", { ...webOf(model), ...fields, updatedAtMs });
}

function crash(state: "running" | "failed"): NonNullable<Minute[2]> {
  return (model, atMs) => {
    const failureHistory = { atMs: [atMs], cause: "exit", reason: "" } as const;
    for (const [id, status] of model.state.taskStatus)
      model.state.taskStatus.set(id, { ...status, state, failureHistory });
  };
}

/** The route /api has the given answers, beside a busy route that works. */
function readingOf(bootMs: number, requests: number, errors: number): UsageReading {
  const routes = { "a.test/": { requests: bootMs, errors: 0 }, "a.test/api/": { requests, errors } };
  return { bootId: "boot", bootMs, node: {}, tasks: {}, services: {}, routes };
}

function problemsAfterUpdate(minutes: readonly Minute[]) {
  const model = new WorldModel();
  const { state } = model;
  model.node("n1");
  for (const image of ["web:v1", "web:v2"]) {
    model.deploy("web", { kind: "replicated", replicas: 1 }, template({ image }));
    model.run(30_000);
  }
  const ingress = ["/", "/api"].map((path) => ({ host: "a.test", path, port: 80, tls: "off", sticky: false }) as const);
  for (const [id, version] of state.serviceVersion)
    state.serviceVersion.set(id, { ...version, spec: { ...version.spec, ingress } });
  let [nowMs, errors]: [number, ErrorsByRoute] = [model.nowMs, new Map()];
  // The first minute includes the update, so its errors never count.
  for (const [requests, failed, event] of [BAD, ...minutes]) {
    event?.(model, nowMs + 30_000);
    nowMs += 60_000;
    const readings = { before: readingOf(0, 500, 500), after: readingOf(60_000, 500 + requests, 500 + failed) };
    const samples = [...state.node.values()].map((node) => ({ node, ...readings }));
    errors = trackRouteErrors(errors, model.world(), samples, nowMs);
  }
  const service = webOf(model);
  const version = currentVersion(state, service);
  return routeErrorProblems({ service, version, failedTaskId: undefined, previousImage: undefined }, [], errors, nowMs);
}

function repeat(length: number, minute: Minute): readonly Minute[] {
  return Array.from({ length }, () => minute);
}

test.each<[string, readonly Minute[]]>([
  ["a minute of errors", [BAD]],
  ["ten minutes with one error each", repeat(10, [1, 1])],
  ["errors and a quiet minute", [BAD, QUIET]],
  ["errors and a slightly better minute", [BAD, [100, 70]]],
  ["errors and a reset of the counters", [BAD, [-400, -100]]],
])("a route is a problem after %s", (_, minutes) => {
  expect(problemsAfterUpdate(minutes)).toMatchObject([
    { routes: ["a.test/api"], remedy: expect.stringContaining("davit service rollback web") },
  ]);
});

test.each<[string, readonly Minute[]]>([
  ["only the minute of its update", []],
  ["a few errors", [[9, 9]]],
  ["errors among good answers", [[100, 80]]],
  ["errors and a good minute", [BAD, [100, 10]]],
  ["errors and a quiet hour", [BAD, ...repeat(60, QUIET)]],
  ["maintenance has begun", [[0, 0, change({ maintenance: true })], BAD]],
  ["its service was stopped", [[0, 0, change({ stopped: true })], BAD]],
  ["a change within the minute, such as a short maintenance", [[100, 100, change({})]]],
  ["a crash within the minute", [[100, 100, crash("running")]]],
  ["its service has gone down", [[0, 0, crash("failed")], BAD]],
])("a route is no problem after %s", (_, minutes) => {
  expect(problemsAfterUpdate(minutes)).toEqual([]);
});

test.each<[string, readonly Minute[]]>([
  ["has worked", [[100, 0], BAD]],
  ["is a day old", [...repeat(1_440, QUIET), BAD]],
  ["comes from a rollback", [[0, 0, change({ isRollback: true })], BAD]],
])("errors suggest no rollback if the version %s", (_, minutes) => {
  expect(problemsAfterUpdate(minutes)).toMatchObject([{ remedy: expect.not.stringContaining("rollback") }]);
});

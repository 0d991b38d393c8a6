// Tests updates and rollbacks of an application that waits for a migration (`service_completed_successfully`).

import { describe, expect, test } from "vitest";
import { serviceProblem } from "#api/views/diagnosis/service-problem.ts";
import { summarizeService } from "#api/views/services/service-views.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId } from "#core/base/ids.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { resumeRollout } from "#core/commands/services/rollouts.ts";
import { restartService, rollbackService, scaleService } from "#core/commands/services/services.ts";
import { stopService } from "#core/commands/services/stop-start.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { Dependency, ServiceSpec } from "#core/model/services/service-spec.ts";
import { StackModel } from "#test/fakes/stack-model.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB, UNTIL_DONE, UPDATE } from "#test/fakes/world-model.ts";

const AS_JOB = { mode: { kind: "replicated-job", completions: 1, concurrency: 1 }, job: JOB } as const;
const SUCCESS = { state: "complete", exhausted: true, exitCode: 0 } as const;
const FAILURE = { state: "failed", exhausted: true, exitCode: 1, reason: "exit code 1" } as const;
const FAILED = { done: true, ok: false };
const SUCCEEDED = { done: true, ok: true };

function after(name: string, condition: Dependency["condition"]): Pick<ServiceSpec, "dependsOn"> {
  return { dependsOn: [{ service: `shop_${name}`, condition, required: true, restart: false }] };
}

function migration(version: number, condition: "none" | "on-failure" = "none"): ServiceSpec {
  const template = { restart: { ...UNTIL_DONE, condition } };
  return serviceOf("shop", "migrate", { image: `migrate:${version}`, replicas: 1, template });
}

function app(version: number): ServiceSpec {
  const spec = serviceOf("shop", "app", { image: `app:${version}`, replicas: 1 });
  return { ...spec, ...after("migrate", "service_completed_successfully") };
}

function report(world: StackModel, name: string, status: Partial<TaskStatus>): void {
  const [task = expect.fail(`${name} does not run`)] = world.running(world.idOf(name));
  world.status(task.id, status);
  world.run(20_000);
}

/** The status of a task that runs again after failures. */
function restarted({ nowMs }: StackModel, failures: number): Partial<TaskStatus> {
  const atMs = Array.from({ length: failures }, () => nowMs);
  return { attempt: failures + 1, failureHistory: { atMs, cause: "exit", reason: "exit code 1" } };
}

function problemOf(model: StackModel, name: string): ServiceView["problem"] {
  const [world, id] = [model.world(), model.idOf(name)];
  const summary = summarizeService(world, resolveService(world.state, id), model.tasks(id));
  return serviceProblem(world, model.nowMs, summary, () => expect.fail("no placement is checked"));
}

function deployed(changes: Partial<ServiceSpec> = {}): StackModel {
  const world = new StackModel();
  world.deployStack([{ ...migration(1), ...changes }, app(1)]);
  report(world, "migrate", SUCCESS);
  return world;
}

describe.each([
  ["service", {}],
  ["job", AS_JOB],
])("a migration that is a %s", (_kind, changes) => {
  const release = (version: number): ServiceSpec[] => [{ ...migration(version), ...changes }, app(version)];

  function updated(result: Partial<TaskStatus>): StackModel {
    const world = deployed(changes);
    world.deployStack(release(2));
    expect(world.images("app")).toEqual(["app:1"]);
    expect(world.progressOf("migrate").done).toBe(false);
    report(world, "migrate", result);
    return world;
  }

  test("delays each update until it has completed, even an update to an earlier image", () => {
    const world = updated(SUCCESS);
    world.deployStack(release(1));
    expect(world.images("app")).toEqual(["app:2"]);
    report(world, "migrate", SUCCESS);
    expect(world.images("app")).toEqual(["app:1"]);
  });

  test("may finish before the migration of a second deployment starts, however long that takes", () => {
    const world = deployed(changes);
    world.deployStack(release(2));
    world.deployStack(release(3), 700_000);
    expect([world.images("migrate"), world.progressOf("app").done]).toEqual([["migrate:2"], false]);
    report(world, "migrate", SUCCESS);
    expect([world.images("migrate"), world.images("app")]).toEqual([["migrate:3"], ["app:1"]]);
    report(world, "migrate", SUCCESS);
    expect(world.images("app")).toEqual(["app:3"]);
  });

  test("that hangs makes way for the next deployment when it is stopped", () => {
    const world = deployed(changes);
    for (const version of [2, 3]) world.deployStack(release(version));
    world.command(stopService({ ref: "shop_migrate" }));
    world.deployStack(release(3));
    expect(world.images("migrate")).toEqual(["migrate:3"]);
  });

  test("does not run again if only the application changes", () => {
    const world = deployed(changes);
    world.deployStack([{ ...migration(1), ...changes }, app(2)]);
    expect([world.images("migrate"), world.images("app")]).toEqual([[], ["app:2"]]);
  });

  test("fails the deployment if it fails, and runs again when the same file is deployed", () => {
    const world = updated(FAILURE);
    expect([world.progressOf("migrate"), world.progressOf("app")]).toMatchObject([FAILED, FAILED]);
    expect(problemOf(world, "app")).toMatchObject({ cause: "dependency", hasFailedUpdate: true });
    world.deployStack(release(2), 0);
    world.run(20_000, () => expect(world.progressOf("app").done).toBe(false));
    expect(world.images("app")).toEqual(["app:1"]);
    report(world, "migrate", SUCCESS);
    expect([world.progressOf("migrate"), world.progressOf("app")]).toMatchObject([SUCCEEDED, SUCCEEDED]);
  });

  test("leaves the old version to replace lost tasks and to fill new replicas after it has failed", () => {
    const world = updated(FAILURE);
    world.lose(world.running(world.idOf("app"))[0]?.nodeId ?? expect.fail());
    world.command(scaleService({ ref: "shop_app", replicas: 2 }));
    expect(world.images("app")).toEqual(["app:1", "app:1"]);
  });

  test("does not delay the replacement of a lost task while a restart waits for it", () => {
    const world = deployed(changes);
    world.deployStack([{ ...migration(2), ...changes }, app(1)]);
    world.command(restartService({ ref: "shop_app" }));
    world.lose(world.running(world.idOf("app"))[0]?.nodeId ?? expect.fail());
    world.run(20_000);
    expect(world.images("app")).toEqual(["app:1"]);
  });

  test("still delays the first start if a second deployment follows its failure", () => {
    const world = new StackModel();
    world.deployStack(release(1));
    report(world, "migrate", FAILURE);
    world.deployStack(release(2));
    expect(world.images("app")).toEqual([]);
    report(world, "migrate", SUCCESS);
    expect(world.images("app")).toEqual(["app:2"]);
  });

  test("does not let the update start by being stopped", () => {
    const world = updated(FAILURE);
    world.command(stopService({ ref: "shop_migrate" }));
    expect(world.images("app")).toEqual(["app:1"]);
  });

  test("does not let the update start by being rolled back, until a deployment asks for that pair", () => {
    const world = updated(FAILURE);
    world.command(rollbackService({ ref: "shop_migrate" }));
    expect(world.progressOf("app")).toMatchObject(FAILED);
    world.deployStack([{ ...migration(1), ...changes }, app(2)]);
    expect([world.images("migrate"), world.images("app")]).toEqual([[], ["app:2"]]);
  });

  test("that failed twice leaves the running version as the target of a rollback", () => {
    const world = updated(FAILURE);
    world.deployStack(release(3));
    report(world, "migrate", FAILURE);
    world.command(rollbackService({ ref: "shop_app" }));
    expect(world.images("app")).toEqual(["app:1"]);
    expect(problemOf(world, "app")).toBeUndefined();
  });

  test.each([SUCCESS, FAILURE])("is not run again by the rollback of a version in the state $state", (result) => {
    const world = updated(result);
    world.command(rollbackStack("shop"));
    expect([world.images("migrate"), world.images("app")]).toEqual([[], ["app:1"]]);
    expect([world.progressOf("migrate"), world.progressOf("app")]).toMatchObject([SUCCEEDED, SUCCEEDED]);
    expect(problemOf(world, "migrate")).toBeUndefined();
    world.deployStack([{ ...migration(1), ...changes, labels: { team: "shop" } }, app(3)]);
    expect([world.images("migrate"), world.images("app")]).toEqual([[], ["app:3"]]);
    world.deployStack(release(2));
    expect([world.images("migrate"), world.images("app")]).toEqual([["migrate:2"], ["app:3"]]);
    report(world, "migrate", SUCCESS);
    expect([world.progressOf("migrate"), world.progressOf("app")]).toMatchObject([SUCCEEDED, SUCCEEDED]);
  });

  test("is not run again by a rollback after its completed task has left the history", () => {
    const world = updated(FAILURE);
    for (let attempt = 0; attempt < 12; attempt++) {
      world.deployStack(release(2));
      report(world, "migrate", FAILURE);
    }
    world.command(rollbackStack("shop"));
    expect(world.images("migrate")).toEqual([]);
  });

  test("is not run again while the deployment after a rollback waits for the database", () => {
    const world = updated(SUCCESS);
    world.command(rollbackStack("shop"));
    world.broken.add("db:1");
    const db = serviceOf("shop", "db", { image: "db:1" });
    world.deployStack([db, { ...migration(2), ...changes, ...after("db", "service_healthy") }, app(2)]);
    expect([world.images("migrate"), world.images("app")]).toEqual([[], ["app:1"]]);
  });

  test.each<[string, (world: StackModel) => void]>([
    ["it completes", (world) => report(world, "migrate", SUCCESS)],
    ["it fails", (world) => report(world, "migrate", FAILURE)],
    ["the application fails", (world) => report(world, "app", { healthy: false })],
    ["a minute has passed", (world) => world.run(60_000)],
  ])("that has never completed delays the rollback of the stack until %s", (_, endWait) => {
    const world = deployed(changes);
    world.deployStack([{ ...migration(3), ...changes }, app(1)]);
    world.command(stopService({ ref: "shop_migrate" }));
    world.deployStack(release(2));
    report(world, "migrate", SUCCESS);
    world.command(rollbackStack("shop"));
    expect(world.images("app")).toEqual(["app:2"]);
    endWait(world);
    expect(world.images("app")).toEqual(["app:1"]);
  });

  test("fails the deployment if its own dependency fails", () => {
    const world = deployed(changes);
    const db = (image: string): ServiceSpec => serviceOf("shop", "db", { image });
    world.deployStack([db("db:1"), ...release(1)]);
    world.broken.add("db:2");
    world.deployStack([db("db:2"), { ...migration(2), ...changes, ...after("db", "service_healthy") }, app(2)]);
    expect([world.progressOf("migrate"), world.progressOf("app")]).toMatchObject([FAILED, FAILED]);
  });
});

test("the automatic rollback of a migration starts neither the old migration nor the new application", () => {
  const world = deployed();
  world.broken.add("migrate:2");
  world.deployStack([{ ...migration(2), update: { ...UPDATE, failureAction: "rollback" } }, app(2)]);
  expect([world.images("migrate"), world.images("app")]).toEqual([[], ["app:1"]]);
  expect([world.progressOf("migrate"), world.progressOf("app")]).toMatchObject([FAILED, FAILED]);
  world.deployStack([migration(1), app(1)]);
  expect(world.images("migrate")).toEqual([]);
  expect([world.progressOf("migrate"), world.progressOf("app")]).toMatchObject([SUCCEEDED, SUCCEEDED]);
});

test("a restart runs the migration that a rollback has skipped", () => {
  const world = deployed();
  world.deployStack([migration(2), app(2)]);
  world.command(rollbackStack("shop"));
  expect(world.progressOf("migrate")).toMatchObject({ ...SUCCEEDED, result: "completed" });
  world.command(restartService({ ref: "shop_migrate" }));
  expect(world.images("migrate")).toEqual(["migrate:1"]);
});

test("a migration without attempts left is not replaced by its old version, and the next deployment runs it", () => {
  const world = deployed();
  const template = { ...migration(2).template, restart: { ...UNTIL_DONE, maxAttempts: 1 } };
  const release = [{ ...migration(2), template }, app(2)];
  world.deployStack(release, 4_000);
  report(world, "migrate", { ...restarted(world, 1), ...FAILURE });
  expect(world.images("migrate")).toEqual([]);
  expect(problemOf(world, "migrate")).toBeDefined();
  world.deployStack(release);
  expect(world.images("migrate")).toEqual(["migrate:2"]);
});

test("the rollback of a database does not restart a completed migration", () => {
  const world = new StackModel();
  const dependsOn = [{ service: "shop_db", condition: "service_healthy", required: true, restart: true }] as const;
  for (const image of ["db:1", "db:2"]) {
    world.deployStack([serviceOf("shop", "db", { image }), { ...migration(1), dependsOn }, app(1)]);
    report(world, "migrate", SUCCESS);
  }
  world.command(rollbackStack("shop"));
  expect(world.images("migrate")).toEqual([]);
});

describe.each([
  ["within", 4_000],
  ["after", 20_000],
])("a migration that fails %s its monitor period and is restarted", (_, failsAfterMs) => {
  const release = [migration(2, "on-failure"), app(2)];

  function failing(): StackModel {
    const world = deployed();
    world.deployStack(release, failsAfterMs);
    report(world, "migrate", restarted(world, 3));
    return world;
  }

  test("is not interrupted by a second deployment, which reports the result of the running attempt", () => {
    const world = failing();
    expect(world.progressOf("app")).toMatchObject(FAILED);
    const tasks = world.running(world.idOf("migrate"));
    world.deployStack(release);
    expect(world.running(world.idOf("migrate"))).toEqual(tasks);
    expect(world.progressOf("app").done).toBe(false);
    report(world, "migrate", restarted(world, 4));
    expect(world.progressOf("app")).toMatchObject(FAILED);
  });

  test("has no problem once it completes", () => {
    const world = failing();
    expect(problemOf(world, "migrate")).toBeDefined();
    report(world, "migrate", SUCCESS);
    expect([problemOf(world, "migrate"), world.images("app")]).toEqual([undefined, ["app:2"]]);
  });
});

describe("the restarts of a migration", () => {
  const retrying = { ...migration(2, "on-failure"), update: { ...UPDATE, failureAction: "continue" } } as const;
  const policyOf = (world: StackModel): unknown =>
    taskAssignment(world.state, world.running(world.idOf("migrate"))[0] ?? expect.fail()).restart;

  test("are off in an update that fails with the first attempt, until the rollout is resumed", () => {
    const world = deployed();
    world.deployStack([migration(2, "on-failure"), app(2)], 4_000);
    expect(policyOf(world)).toMatchObject({ condition: "none" });
    report(world, "migrate", FAILURE);
    expect(world.progressOf("app")).toMatchObject(FAILED);
    world.command(resumeRollout({ ref: "shop_migrate" }));
    expect(world.images("migrate")).toEqual(["migrate:2"]);
  });

  test.each([
    ["a first deployment", () => new StackModel(), migration(2, "on-failure"), 5],
    ["an update that asks for them", deployed, retrying, 8],
  ])("keep %s waiting, and end when it has failed", (_, start, spec, maxAttempts) => {
    const world = start();
    world.deployStack([spec, app(2)], 4_000);
    expect(policyOf(world)).toMatchObject({ condition: "on-failure", maxAttempts });
    report(world, "migrate", restarted(world, 3));
    expect(world.progressOf("migrate")).toMatchObject({ done: false, isRetrying: true });
    report(world, "migrate", FAILURE);
    expect([world.images("migrate"), world.progressOf("app")]).toMatchObject([[], FAILED]);
    world.lose(world.live(world.idOf("migrate"))[0]?.nodeId ?? expect.fail());
    world.run(20_000);
    expect(world.images("migrate")).toEqual([]);
    world.deployStack([spec, app(2)]);
    expect(world.images("migrate")).toEqual(["migrate:2"]);
  });
});

test("a service of another stack cannot make a deployment wait for a completion", () => {
  const world = new StackModel();
  const dependsOn = [
    { service: "shop_web", condition: "service_completed_successfully", required: false, restart: false },
  ] as const;
  world.command(deployStack(stackOf("blog", [{ ...serviceOf("blog", "app"), dependsOn }])));
  world.deployStack([serviceOf("shop", "web")]);
  expect(world.progressOf("web")).toMatchObject(SUCCEEDED);
});

describe("an update does not wait for the start of an unchanged dependency", () => {
  const dependent = (version: number): ServiceSpec => ({ ...app(version), ...after("migrate", "service_started") });

  test("that has run and exited with an error", () => {
    const world = new StackModel();
    world.deployStack([migration(1), dependent(1)]);
    report(world, "migrate", FAILURE);
    world.deployStack([migration(1), dependent(2)]);
    expect(world.images("app")).toEqual(["app:2"]);
  });

  test("that is unhealthy, although a first start does", () => {
    const world = new StackModel();
    const [db, needsDb] = [serviceOf("shop", "db", { replicas: 1 }), after("db", "service_healthy")];
    world.deployStack([db, { ...app(1), ...needsDb }]);
    report(world, "db", { healthy: false });
    world.deployStack([db, { ...app(2), ...needsDb }, { ...serviceOf("shop", "new"), ...needsDb }]);
    expect([world.images("app"), world.images("new")]).toEqual([["app:2"], []]);
  });

  test("that is global and has no node left", () => {
    const world = new StackModel();
    const constraints = [{ attribute: "node.hostname", operator: "==", value: "n3" }] as const;
    const template = { placement: { ...app(1).template.placement, constraints } };
    const onOneNode = serviceOf("shop", "migrate", { mode: { kind: "global" }, template });
    world.deployStack([onOneNode, dependent(1)]);
    world.availability(asId("n3"), "drain");
    world.run(20_000);
    world.deployStack([onOneNode, dependent(2)]);
    expect(world.images("app")).toEqual(["app:2"]);
  });
});

test.each<readonly [string, Partial<ServiceSpec>, Partial<ServiceSpec["update"]>]>([
  ["services", {}, {}],
  ["a global migration", { mode: { kind: "global" } }, { order: "start-first" }],
  ["a job", AS_JOB, {}],
  ["a canary", {}, { strategy: { kind: "canary", canaries: { tasks: 1 }, weight: 10, holdMs: 0 } }],
  ["a blue-green update", {}, { strategy: { kind: "blue-green", holdMs: 0, keepMs: 1_000 } }],
])("when a failed first deployment is corrected, its waiting tasks never start, with %s", (_, changes, update) => {
  const release = (version: number): ServiceSpec[] => [
    serviceOf("shop", "db", { image: `db:${version}`, replicas: 1 }),
    { ...migration(version), ...changes, ...after("db", "service_healthy") },
    { ...app(version), mode: { kind: "replicated", replicas: 3 }, update: { ...UPDATE, ...update } },
  ];
  const world = new StackModel();
  world.broken.add("db:1");
  world.deployStack(release(1));
  world.deployStack(release(2), 0);
  world.run(60_000, () => {
    const tasks = ["migrate", "app"].flatMap((name) => world.tasks(world.idOf(name)));
    expect(tasks.filter(({ specVersion, nodeId }) => specVersion === 1 && nodeId !== undefined)).toEqual([]);
    for (const { id } of world.running(world.idOf("migrate"))) world.status(id, SUCCESS);
  });
  expect(world.images("app")).toEqual(["app:2", "app:2", "app:2"]);
  expect(world.plan()).toEqual([]);
});

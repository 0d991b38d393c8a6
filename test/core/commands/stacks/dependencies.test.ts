// Tests which depends_on entries a deploy rejects, and which services are restarted when a dependency gets new tasks.

import { describe, expect, test } from "vitest";
import { withExposedPorts } from "#core/assignments/readiness-ports.ts";
import { DavitError } from "#core/base/errors.ts";
import { restartService, updateService } from "#core/commands/services/services.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { Dependency, ServiceSpec } from "#core/model/services/service-spec.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { createTestBackend, type TestBackend } from "#test/fakes/backend.ts";
import { serviceOf, type ServiceChanges, stackOf } from "#test/fakes/stacks.ts";
import { JOB, template } from "#test/fakes/world-model.ts";

function service(name: string, dependsOn: readonly Dependency[] = [], changes: ServiceChanges = {}): ServiceSpec {
  return { ...serviceOf("shop", name, changes), ...(dependsOn.length === 0 ? {} : { dependsOn }) };
}

function dependencyOn(name: string, changes: Partial<Dependency> = {}): Dependency {
  return { service: `shop_${name}`, condition: "service_started", required: true, restart: false, ...changes };
}

async function deployErrors(...services: readonly ServiceSpec[]): Promise<readonly string[]> {
  const { client } = await serve();
  try {
    await deploy(client, stackOf("shop", services));
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    return error.details.map(({ where, message }) => `${where}: ${message}`);
  }
  return [];
}

describe("depends_on validation", () => {
  test("a circular depends_on is rejected, and the error shows the cycle", async () => {
    const faults = await deployErrors(
      service("web", [dependencyOn("api")]),
      service("api", [dependencyOn("db")]),
      service("db", [dependencyOn("web")]),
    );
    expect(faults).toEqual(["shop_web: depends_on is circular: shop_web → shop_api → shop_db → shop_web"]);
  });

  test("a dependency on an unknown service is rejected with a suggestion, unless it is optional", async () => {
    const web = service("web", [dependencyOn("dbb"), dependencyOn("gone", { required: false })]);
    expect(await deployErrors(web, service("db"))).toEqual([
      "shop_web: depends_on shop_dbb: the stack has no such service; did you mean shop_db?",
    ]);
  });

  test("a depends_on condition that can never be met is rejected", async () => {
    const seed = {
      ...service("seed", [], { mode: { kind: "replicated-job", completions: 1, concurrency: 1 } }),
      job: JOB,
    };
    const web = service("web", [
      dependencyOn("db", { condition: "service_completed_successfully" }),
      dependencyOn("seed", { condition: "service_healthy" }),
    ]);
    expect(await deployErrors(web, service("db"), seed)).toEqual([
      "shop_web: depends_on shop_db: it never completes, because it is always restarted: set restart: on-failure or no, or make it a job",
      "shop_web: depends_on shop_seed: it is a job, and jobs are never healthy: use service_completed_successfully",
    ]);
  });
});

describe("depends_on with restart: true", () => {
  const withDb = dependencyOn("db", { restart: true });
  const stack = (image: string) =>
    stackOf("shop", [
      service("db", [], { image }),
      service("web", [withDb]),
      service("worker", [dependencyOn("web", { restart: true })]),
      service("other", [dependencyOn("db")]),
    ]);

  async function forceCounters(backend: TestBackend): Promise<Readonly<Record<string, number>>> {
    return Object.fromEntries(
      [...backend.world().state.service.values()].map(({ name, forceUpdateCount }) => [name, forceUpdateCount]),
    );
  }

  test("a service with depends_on restart: true is not restarted when its dependency only gains exposed ports, which can happen after a davit upgrade", async () => {
    const backend = await createTestBackend();
    const before = stack("db:1");
    await backend.mutate(deployStack(before));
    const services = before.services.map((each) => withExposedPorts(each, [5432]));
    const { result } = await backend.mutate(deployStack({ ...before, services }));
    const updates = result.steps.filter(({ kind }) => kind === "update");
    expect(updates.map(({ replacesTasks }) => replacesTasks)).toEqual([false, false, false, false]);
    expect(await forceCounters(backend)).toEqual({ shop_db: 0, shop_web: 0, shop_worker: 0, shop_other: 0 });
  });

  test("a deploy that replaces a service's tasks restarts each direct or indirect dependent with `restart: true` exactly once", async () => {
    const backend = await createTestBackend();
    await backend.mutate(deployStack(stack("db:1")));
    expect(await forceCounters(backend)).toEqual({ shop_db: 0, shop_web: 0, shop_worker: 0, shop_other: 0 });
    const { result } = await backend.mutate(deployStack(stack("db:2")));
    expect(await forceCounters(backend)).toEqual({ shop_db: 0, shop_web: 1, shop_worker: 1, shop_other: 0 });
    expect(result.steps.find(({ subject }) => subject.name === "shop_web")).toMatchObject({
      kind: "update",
      description: "restarted together with a service that it depends on",
      replacesTasks: true,
    });
    await backend.mutate(deployStack(stack("db:2")));
    expect(await forceCounters(backend)).toEqual({ shop_db: 0, shop_web: 1, shop_worker: 1, shop_other: 0 });
  });

  test("a service with `restart: true` in depends_on restarts when its dependency is updated or restarted, but not on a change of replicas or parallelism", async () => {
    const backend = await createTestBackend();
    await backend.mutate(deployStack(stack("db:1")));
    await backend.mutate(updateService({ ref: "shop_db", patch: { image: "db:2" } }));
    expect(await forceCounters(backend)).toMatchObject({ shop_web: 1, shop_worker: 1, shop_other: 0 });
    await backend.mutate(updateService({ ref: "shop_db", patch: { replicas: 3, update: { parallelism: 2 } } }));
    expect(await forceCounters(backend)).toMatchObject({ shop_web: 1, shop_worker: 1 });
    await backend.mutate(restartService({ ref: "shop_db" }));
    expect(await forceCounters(backend)).toMatchObject({ shop_db: 1, shop_web: 2, shop_worker: 2, shop_other: 0 });
  });
});

test("changing only depends_on updates the service without replacing any task", async () => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  const db = service("db", [], { template: template({ settleMs: 0 }) });
  await deploy(client, stackOf("shop", [db, service("web")]));
  backend.run(15_000);
  const before = (await client("GET /v1/services/{ref}/tasks", { ref: "shop_web" })).map(({ id }) => id);
  const { steps } = await deploy(client, stackOf("shop", [db, service("web", [dependencyOn("db")])]));
  expect(steps.find(({ subject }) => subject.name === "shop_web")).toMatchObject({
    description: "depends_on",
    replacesTasks: false,
  });
  backend.run(15_000);
  expect((await client("GET /v1/services/{ref}/tasks", { ref: "shop_web" })).map(({ id }) => id)).toEqual(before);
});

// Tests the rollout endpoints of the API: rollout status, the pause, resume, promote and abort requests, their
// refusals, and the version history.

import { describe, expect, test } from "vitest";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { UpdatePolicy, UpdateStrategy } from "#core/model/services/update-policy.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import { deploy, refusal, serve, type Serving } from "../serving.ts";

const CANARY: UpdateStrategy = { kind: "canary", canaries: { tasks: 1 }, weight: 20 };

function web(image: string, update: Partial<UpdatePolicy> = {}): ServiceSpec {
  const base = serviceOf("shop", "web", { mode: { kind: "replicated", replicas: 3 }, template: template({ image }) });
  return { ...base, update: { ...base.update, ...update } };
}

async function serveAt(...specs: readonly ServiceSpec[]): Promise<Serving> {
  const serving = await serve();
  for (const name of ["n1", "n2"]) serving.backend.model.node(name);
  for (const spec of specs) {
    await deploy(serving.client, stackOf("shop", [spec]));
    serving.backend.run(12_000);
  }
  return serving;
}

async function lastProgress({ client }: Serving): Promise<unknown> {
  const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
  return (await Array.fromAsync(client.watchProgress([id]))).at(-1)?.[0];
}

describe("a rollout", () => {
  test("the rollout list is empty until a service is updated, and then shows the rollout's state and progress", async () => {
    const serving = await serveAt(web("web:v1"));
    expect(await serving.client("GET /v1/rollouts")).toEqual([]);
    expect((await serving.client("GET /v1/rollouts/{ref}", { ref: "shop_web" })).rollout).toBeUndefined();
    await deploy(serving.client, stackOf("shop", [web("web:v2", { strategy: CANARY })]));
    serving.backend.run(5_000);
    expect(await serving.client("GET /v1/rollouts", { stack: "shop" })).toMatchObject([
      {
        service: "shop_web",
        fromVersion: 1,
        toVersion: 2,
        strategy: "canary",
        state: "trial",
        isUnderWay: true,
        waitsForPromotion: true,
        progress: { done: 1, of: 1 },
      },
    ]);
    expect(await serving.client("GET /v1/rollouts", { stack: "other" })).toEqual([]);
    expect(await serving.client("GET /v1/services/{ref}", { ref: "shop_web" })).toMatchObject({
      desired: 3,
      running: 3,
      healthy: 3,
    });
  });

  test("a rollout reports when it will be promoted automatically and how long the old tasks are kept", async () => {
    const serving = await serveAt(web("web:v1"));
    const holdMs = 60_000;
    await deploy(serving.client, stackOf("shop", [web("web:v2", { strategy: { ...CANARY, holdMs } })]));
    serving.backend.run(5_000);
    const [held] = await serving.client("GET /v1/rollouts");
    expect(Date.parse(held?.promotesAt ?? "") - serving.backend.model.nowMs).toBeGreaterThan(50_000);
    const green: UpdateStrategy = { kind: "blue-green", holdMs: 0, keepMs: 600_000 };
    await deploy(serving.client, stackOf("shop", [web("web:v3", { strategy: green })]));
    serving.backend.run(5_000);
    const [kept] = await serving.client("GET /v1/rollouts");
    expect(kept).toMatchObject({ state: "switched", strategy: "blue-green" });
    expect(Date.parse(kept?.keptUntil ?? "") - serving.backend.model.nowMs).toBeGreaterThan(590_000);
  });

  test("the progress stream ends when a canary awaits manual promotion, and reports progress again once the promotion is requested", async () => {
    const serving = await serveAt(web("web:v1"));
    const { client, backend } = serving;
    await deploy(client, stackOf("shop", [web("web:v2", { strategy: CANARY })]));
    backend.run(5_000);
    expect(await lastProgress(serving)).toMatchObject({ state: "trial", done: true, ok: true, desired: 3, healthy: 3 });
    await client("POST /v1/rollouts/{ref}/promote", { ref: "shop_web" });
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    const [first] = (await firstOf(client.watchProgress([id]))) ?? [];
    expect(first).toMatchObject({ state: "trial", done: false });
    backend.run(20_000);
    expect(await lastProgress(serving)).toMatchObject({ state: "converged", done: true, ok: true });
  });

  test("the progress stream takes a service's name, and refuses a mistyped one instead of reporting it as removed", async () => {
    const { client } = await serveAt(web("web:v1"));
    const follow = (ref: string) => Array.fromAsync(client.watchProgress([ref]));
    expect((await follow("shop_web")).at(-1)).toMatchObject([{ service: "shop_web", state: "converged" }]);
    expect(await refusal(follow("shop_wet"))).toMatchObject({ code: "not_found" });
  });

  test("a second rollback returns to the last stable version if neither of the two newer versions has worked", async () => {
    const { client, backend } = await serveAt(web("web:v1"));
    for (const image of ["web:v2", "web:v3"]) {
      backend.model.missing.add(image);
      await deploy(client, stackOf("shop", [web(image)]));
    }
    const rollBack = async () => {
      backend.run(12_000);
      return (await client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} })).version;
    };
    expect([await rollBack(), await rollBack()]).toEqual([2, 1]);
  });

  test("a rollout can be paused, resumed and aborted, and each request appears in the audit log", async () => {
    const serving = await serveAt(web("web:v1"));
    const { client, backend } = serving;
    await deploy(client, stackOf("shop", [web("web:v2")]));
    backend.run(1_000);
    await client("POST /v1/rollouts/{ref}/pause", { ref: "shop_web" });
    backend.run(5_000);
    expect(await client("GET /v1/rollouts")).toMatchObject([{ state: "paused", phase: "updating", isUnderWay: true }]);
    expect(await lastProgress(serving)).toMatchObject({ state: "paused", done: true, ok: false });
    await client("POST /v1/rollouts/{ref}/resume", { ref: "shop_web" });
    backend.run(1_000);
    await client("POST /v1/rollouts/{ref}/abort", { ref: "shop_web" });
    backend.run(20_000);
    expect(await client("GET /v1/services/{ref}", { ref: "shop_web" })).toMatchObject({ version: 1, image: "web:v1" });
    expect(await lastProgress(serving)).toMatchObject({ state: "rolled_back", done: true, ok: true });
    expect(await client("GET /v1/rollouts")).toMatchObject([
      { strategy: "rollback", state: "rolled_back", isUnderWay: false },
    ]);
    expect((await client("GET /v1/audit")).map(({ action }) => action)).toEqual(
      expect.arrayContaining(["rollout.pause", "rollout.resume", "rollout.abort"]),
    );
  });

  test("a rollback does not return to an aborted version unless the user asks for that version by number", async () => {
    const { client, backend } = await serveAt(web("web:v1"));
    await deploy(client, stackOf("shop", [web("web:v2")]));
    backend.run(1_000);
    await client("POST /v1/rollouts/{ref}/abort", { ref: "shop_web" });
    const rollback = (body: { readonly to?: number }) =>
      client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body });
    await expect(rollback({})).rejects.toThrow(
      "it has already returned to version 1, because the update to version 2 was aborted",
    );
    expect(await rollback({ to: 2 })).toMatchObject({ version: 2 });
    expect(await rollback({})).toMatchObject({ version: 1 });
  });
});

async function firstOf<Value>(values: AsyncIterable<Value>): Promise<Value | undefined> {
  for await (const value of values) return value;
  return undefined;
}

describe("refused rollout requests", () => {
  test("pause, resume, abort and promote are refused with the reason when the rollout's state does not allow them", async () => {
    const { client, backend } = await serveAt(web("web:v1"));
    for (const [verb, message] of [
      ["pause", "there is nothing to pause: it is completed"],
      ["resume", "it is not paused, but completed"],
      ["abort", "there is nothing to abort: it is completed"],
      ["promote", "it does not wait for a promotion, but is completed"],
    ] as const) {
      const error = await refusal(client(`POST /v1/rollouts/{ref}/${verb}`, { ref: "shop_web" }));
      expect(error).toMatchObject({ code: "conflict", message: `cannot ${verb} the rollout of shop_web: ${message}` });
      expect(error.hint).toBeDefined();
    }
    expect(await refusal(client("POST /v1/rollouts/{ref}/pause", { ref: "nothing" }))).toMatchObject({
      code: "not_found",
    });
    await deploy(client, stackOf("shop", [web("web:v2")]));
    expect((await refusal(client("POST /v1/rollouts/{ref}/pause", { ref: "shop_web" }))).message).toMatch(
      /has not started yet$/,
    );
    backend.run(1_000);
    expect((await refusal(client("POST /v1/rollouts/{ref}/promote", { ref: "shop_web" }))).message).toMatch(
      /but is updating$/,
    );
  });

  test("a first deployment cannot be paused, promoted or aborted, because it has no earlier version", async () => {
    const { client, backend } = await serveAt();
    backend.model.broken.add("web:v1");
    await deploy(client, stackOf("shop", [web("web:v1")]));
    backend.run(5_000);
    for (const path of ["POST /v1/rollouts/{ref}/pause", "POST /v1/rollouts/{ref}/promote"] as const)
      expect((await refusal(client(path, { ref: "shop_web" }))).message).toContain("it is the first deployment");
    expect(await refusal(client("POST /v1/rollouts/{ref}/abort", { ref: "shop_web" }))).toMatchObject({
      message: expect.stringContaining("there is no earlier version"),
      hint: "remove it: `davit service rm shop_web`",
    });
  });

  test("a rollout cannot be promoted while its canaries are not healthy", async () => {
    const { client, backend } = await serveAt(web("web:v1"));
    await deploy(client, stackOf("shop", [web("web:v2", { strategy: CANARY })]));
    backend.model.planUntilIdle();
    expect((await refusal(client("POST /v1/rollouts/{ref}/promote", { ref: "shop_web" }))).message).toMatch(
      /not all healthy yet \(none\)$/,
    );
  });
});

describe("invalid update policies", () => {
  test.each([
    ["percentages over 100", { parallelismPercent: 101 }, "a parallelism of 101 % is not a whole percentage"],
    ["canaries over 100 %", { strategy: { ...CANARY, canaries: { percent: 150 } } }, "canaries of 150 %"],
    ["no canary at all", { strategy: { ...CANARY, canaries: { tasks: 0 } } }, "0 canaries"],
    ["a weight over 100", { strategy: { ...CANARY, weight: 101 } }, "a weight of 101"],
    ["a deadline of nothing", { progressDeadlineMs: 0 }, "must be a second or more"],
  ] as const)("an update policy with %s is refused", async (_what, update, message) => {
    const { client } = await serveAt();
    const error = await refusal(deploy(client, stackOf("shop", [web("web:v1", update)])));
    expect([error.code, error.message]).toEqual(["invalid_input", expect.stringContaining(message)]);
  });

  test("a canary strategy is refused for rollbacks, for services that write to a volume and for global services with a host port", async () => {
    const { client } = await serveAt();
    const base = web("web:v1", { strategy: CANARY });
    const volume = { name: "shop_data", stack: "shop", driver: "local", driverOpts: {}, labels: {}, external: false };
    const writer = { ...base, template: template({ volume: "shop_data" }) };
    const ports = [{ target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "host" }] as const;
    const global: ServiceSpec = { ...base, mode: { kind: "global" }, template: template({ ports }) };
    for (const [spec, message] of [
      [{ ...base, rollback: base.update }, "rollback: replaces tasks directly"],
      [writer, "both would write to the service's volume"],
      [global, "both would take port 80"],
    ] as const) {
      const error = await refusal(deploy(client, { ...stackOf("shop", [spec]), volumes: [volume] }));
      expect(error.message).toContain(message);
    }
  });
});

test("a global service with a port in ingress mode may have canaries, because both versions share that port", async () => {
  const { client } = await serveAt();
  const ports = [{ target: 80, published: { from: 80, to: 80 }, protocol: "tcp", mode: "ingress" }] as const;
  const global: ServiceSpec = {
    ...web("web:v1", { strategy: CANARY }),
    mode: { kind: "global" },
    template: template({ ports }),
  };
  const { steps } = await deploy(client, stackOf("shop", [global]));
  expect(steps).toMatchObject([{ kind: "create" }]);
});

describe("the plan of a deploy", () => {
  test("a deploy plan describes a changed update strategy and says that no task is replaced", async () => {
    const { client } = await serveAt(web("web:v1"));
    const strategy: UpdateStrategy = { ...CANARY, canaries: { percent: 20 }, holdMs: 300_000 };
    const plan = await deploy(client, stackOf("shop", [web("web:v1", { strategy })]), { dryRun: true });
    expect(plan.steps).toMatchObject([
      {
        kind: "update",
        description: "update strategy rolling → canary of 20 %, weight 20, waits 5 min",
        replacesTasks: false,
      },
    ]);
  });

  test("a deploy that changes only the update policy replaces no task", async () => {
    const serving = await serveAt(web("web:v1"));
    const { client, backend } = serving;
    const before = (await client("GET /v1/services/{ref}/tasks", { ref: "shop_web" })).map(({ id }) => id).sort();
    await deploy(client, stackOf("shop", [web("web:v1", { strategy: { kind: "blue-green", keepMs: 1_000 } })]));
    backend.run(20_000);
    expect((await client("GET /v1/services/{ref}/tasks", { ref: "shop_web" })).map(({ id }) => id).sort()).toEqual(
      before,
    );
    expect(await client("GET /v1/rollouts")).toMatchObject([{ state: "completed", toVersion: 2 }]);
  });
});

describe("the history of a service", () => {
  test("a service's history lists every kept version, newest first, with its author, changes and outcome", async () => {
    const serving = await serveAt(web("web:v1"), web("web:v2"));
    const { client, backend } = serving;
    backend.model.broken.add("web:v3");
    await deploy(client, stackOf("shop", [web("web:v3", { failureAction: "rollback" })]));
    backend.run(30_000);
    const { versions } = await client("GET /v1/rollouts/{ref}", { ref: "shop_web" });
    expect(versions).toMatchObject([
      {
        version: 3,
        isCurrent: false,
        stable: false,
        by: "socket",
        comparedTo: 2,
        changes: ["image web:v2 → web:v3", expect.stringContaining("update_config.failure_action")],
        outcome: { state: "superseded", message: expect.stringContaining("version 3 failed") },
      },
      { version: 2, isCurrent: true, stable: true, outcome: { state: "rolled_back" } },
      { version: 1, isCurrent: false, stable: true, reason: "created", changes: [], outcome: { state: "completed" } },
    ]);
  });
});

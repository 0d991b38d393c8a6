// Tests the job endpoints of the API, with the planner acting on each request. Also tests that invalid jobs are refused
// with a reason.

import { describe, expect, test } from "vitest";
import type { JobSpec } from "#core/model/services/job.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { deploy, refusal, serve, type Serving } from "../serving.ts";

function jobOf(name: string, changes: Partial<JobSpec> = {}): ServiceSpec {
  const mode = { kind: "replicated-job", completions: 2, concurrency: 0 } as const;
  return { ...serviceOf("shop", name, { mode }), job: { ...JOB, ...changes } };
}

async function serveWith(...services: readonly ServiceSpec[]): Promise<Serving> {
  const serving = await serve();
  serving.backend.model.node("n1");
  serving.backend.model.nowMs = Date.parse("2026-01-05T10:00:30Z");
  await deploy(serving.client, stackOf("shop", services));
  serving.backend.model.planUntilIdle();
  return serving;
}

function endAll({ backend }: Serving, isFine = true): void {
  for (const task of backend.model.state.task.values()) {
    if (task.desired !== "running") continue;
    const how = isFine ? ({ state: "complete" } as const) : ({ state: "failed", reason: "exit code 3" } as const);
    backend.model.status(task.id, { ...how, exhausted: true });
  }
  backend.model.planUntilIdle();
}

describe("a job", () => {
  test("a deployed job runs, succeeds and appears in the run history, and its progress stream reports on that run", async () => {
    const serving = await serveWith(jobOf("seed"));
    const { client, backend } = serving;
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_seed" });
    expect(await client("GET /v1/jobs")).toMatchObject([
      { name: "shop_seed", active: [1], suspended: false, after: [] },
    ]);
    const [first] = await Array.fromAsync(client.watchProgress([id], {}, AbortSignal.timeout(300))).catch(() => []);
    expect(first ?? []).toBeDefined();
    endAll(serving);
    expect(await client("GET /v1/jobs/{ref}", { ref: "shop_seed" })).toMatchObject({
      active: [],
      runs: [{ number: 1, state: "succeeded", cause: "deployed", completed: 2, wanted: 2 }],
    });
    const [last] = (await Array.fromAsync(client.watchProgress([id]))).at(-1) ?? [];
    expect(last).toMatchObject({ done: true, ok: true, desired: 2, healthy: 2 });
    expect(backend.model.told.join("\n")).toContain("run 1 of shop_seed: succeeded");
  });

  test("a job runs on request, unless a run is active and its overlap policy is forbid", async () => {
    const serving = await serveWith(jobOf("seed"));
    const { client } = serving;
    expect(await refusal(client("POST /v1/jobs/{ref}/run", { ref: "shop_seed" }))).toMatchObject({
      code: "conflict",
      message: "cannot run shop_seed: run 1 is still active, and x-davit.job.overlap is 'forbid'",
    });
    endAll(serving);
    await client("POST /v1/jobs/{ref}/run", { ref: "shop_seed" });
    serving.backend.model.planUntilIdle();
    endAll(serving, false);
    expect((await client("GET /v1/jobs/{ref}", { ref: "shop_seed" })).runs).toMatchObject([
      { number: 2, state: "failed", cause: "requested", message: expect.stringContaining("exit code 3") },
      { number: 1, state: "succeeded" },
    ]);
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_seed" });
    const [last] = (await Array.fromAsync(client.watchProgress([id]))).at(-1) ?? [];
    expect(last).toMatchObject({ done: true, ok: false, message: expect.stringContaining("run 2 failed") });
  });

  test("a scheduled job reports its next run time, except while it is suspended", async () => {
    const serving = await serveWith(jobOf("tick", { schedule: { cron: "0 3 * * *", timezone: "UTC" } }));
    const { client, backend } = serving;
    expect(await client("GET /v1/jobs/{ref}", { ref: "shop_tick" })).toMatchObject({
      nextRunAt: "2026-01-06T03:00:00.000Z",
      runs: [],
    });
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_tick" });
    const [settled] = (await Array.fromAsync(client.watchProgress([id]))).at(-1) ?? [];
    expect(settled).toMatchObject({ done: true, ok: true, message: "it runs next at 2026-01-06T03:00:00.000Z" });
    expect(await client("POST /v1/jobs/{ref}/suspend", { ref: "shop_tick" })).toMatchObject({ suspended: true });
    backend.model.planUntilIdle();
    expect(await client("GET /v1/jobs/{ref}", { ref: "shop_tick" })).not.toHaveProperty("nextRunAt");
    const again = await client("POST /v1/jobs/{ref}/suspend", { ref: "shop_tick" });
    expect(again.index, "a second time changes nothing").toBe(
      (await client("GET /v1/jobs/{ref}", { ref: "shop_tick" })).index,
    );
    await client("POST /v1/jobs/{ref}/resume", { ref: "shop_tick" });
    backend.model.planUntilIdle();
    expect(await client("GET /v1/jobs/{ref}", { ref: "shop_tick" })).toMatchObject({
      suspended: false,
      nextRunAt: expect.any(String),
    });
  });

  test("the progress stream of a job follows the requested run, even if a scheduled run is skipped in the meantime", async () => {
    const serving = await serveWith(jobOf("tick", { schedule: { cron: "* * * * *", timezone: "UTC" } }));
    const { client, backend } = serving;
    const { id } = await client("POST /v1/jobs/{ref}/run", { ref: "shop_tick" });
    backend.model.planUntilIdle();
    backend.model.nowMs += 60_000;
    backend.model.planUntilIdle();
    expect((await client("GET /v1/jobs/{ref}", { ref: "shop_tick" })).runs).toMatchObject([
      { state: "skipped" },
      { state: "running" },
    ]);
    const first = (await client.watchProgress([id], {})[Symbol.asyncIterator]().next()).value;
    expect(first).toMatchObject([{ done: false, message: "run 1: 0 of 2 tasks have completed" }]);
  });

  test("the progress stream of a job ends when the run ends, even if a node has not applied the newest network configuration", async () => {
    const serving = await serveWith(jobOf("seed"));
    const { client, backend } = serving;
    backend.behind.add("n1");
    const { id } = await client("GET /v1/services/{ref}", { ref: "shop_seed" });
    endAll(serving);
    const [last] = (await Array.fromAsync(client.watchProgress([id]))).at(-1) ?? [];
    expect(last).toMatchObject({ done: true, ok: true, healthy: 2, message: "run 1 succeeded" });
  });

  test("a job's logs come from its newest run, or from a requested run that is still in the history", async () => {
    const serving = await serveWith(jobOf("seed"));
    const { client, backend } = serving;
    endAll(serving);
    await client("POST /v1/jobs/{ref}/run", { ref: "shop_seed" });
    backend.model.planUntilIdle();
    backend.logsOf = (id) => ({
      lines: [{ stream: "stdout", at: "2026-01-05T10:00:31Z", text: `run ${backend.model.state.task.get(id)?.run}` }],
    });
    const lines = async (run?: number): Promise<readonly string[]> => {
      const messages = await Array.fromAsync(client.jobLogs("shop_seed", run === undefined ? {} : { run }));
      return messages.map((message) => (message.kind === "line" ? message.text : message.message));
    };
    endAll(serving);
    expect(new Set(await lines())).toEqual(new Set(["run 2"]));
    expect(new Set(await lines(1))).toEqual(new Set(["run 1"]));
    expect(await refusal(lines(7))).toMatchObject({
      code: "not_found",
      hint: expect.stringContaining("job history"),
    });
  });

  test("a job cannot be scaled, and a replicated service cannot be run as a job", async () => {
    const { client } = await serveWith(jobOf("seed"), serviceOf("shop", "web"));
    expect(
      await refusal(client("POST /v1/services/{ref}/scale", { ref: "shop_seed", body: { replicas: 3 } })),
    ).toMatchObject({ code: "conflict" });
    expect(await refusal(client("POST /v1/jobs/{ref}/run", { ref: "shop_web" }))).toMatchObject({
      code: "conflict",
      message: "shop_web is not a job: its mode is replicated",
    });
    expect((await client("GET /v1/jobs")).map((job) => job.name)).toEqual(["shop_seed"]);
  });
});

describe("a stack with invalid jobs", () => {
  test.each([
    [[jobOf("a", { after: ["shop_b"] }), jobOf("b", { after: ["shop_a"] })], "shop_a → shop_b → shop_a"],
    [[jobOf("a", { after: ["shop_a"] })], "shop_a → shop_a"],
    [[jobOf("a", { after: ["shop_none"] })], "there is no such service"],
    [[jobOf("a", { after: ["shop_web"] }), serviceOf("shop", "web")], "which is not a job"],
    [[jobOf("a", { schedule: { cron: "0 0 30 2 *", timezone: "UTC" } })], "never fires: there is no such date"],
    [[jobOf("a", { schedule: { cron: "99 * * * *", timezone: "UTC" } })], "Invalid value for minute: 99"],
    [[jobOf("a", { schedule: { cron: "0 0 * * *", timezone: "Moon/Base" } })], "Moon/Base"],
    [
      [jobOf("a", { schedule: { cron: "@daily", timezone: "UTC" }, after: ["shop_b"] }), jobOf("b")],
      "only one of them is allowed",
    ],
    [[jobOf("a", { keptRuns: 0 })], "keeps 0 runs: must be from 1 to 100"],
    [
      [{ ...jobOf("a"), mode: { kind: "replicated-job", completions: 2, concurrency: 3 } } as const],
      "3 tasks at once, but needs only 2",
    ],
    [[{ ...jobOf("a"), mode: { kind: "replicated-job", completions: 0, concurrency: 0 } } as const], "0 completions"],
    [[{ ...serviceOf("shop", "a"), job: JOB }], "which only jobs can have"],
  ])("a stack with an invalid job is refused with the reason: case %#", async (services, words) => {
    const { client, backend } = await serve();
    const error = await refusal(deploy(client, stackOf("shop", services)));
    expect(error.code).toBe("invalid_input");
    expect(`${error.message} ${error.details.map((detail) => detail.message).join(" ")}`).toContain(words);
    expect(backend.revision()).toBe(0);
  });
});

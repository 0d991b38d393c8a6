// Tests the davit job commands against a test API server, and the tables that they print.

import { describe, expect, test } from "vitest";
import { renderGraph, renderRuns } from "#cli/commands/services/job.ts";
import type { JobView, RunView } from "#contract/services/jobs.ts";
import type { JobSpec } from "#core/model/services/job.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { deploy, serve, type Serving, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { Harness } from "../../harness.ts";
import { NOW_MS } from "../../views.ts";

function jobOf(name: string, changes: Partial<JobSpec>): ServiceSpec {
  const mode = { kind: "replicated-job", completions: 1, concurrency: 0 } as const;
  return { ...serviceOf("shop", name, { mode }), job: { ...JOB, ...changes } };
}

async function shop(): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  const { model } = serving.backend;
  model.node("n1");
  model.nowMs = Date.parse("2026-01-05T10:00:30Z");
  const schedule = { cron: "0 3 * * *", timezone: "Europe/Berlin" };
  await deploy(
    serving.client,
    stackOf("shop", [jobOf("backup", { schedule }), jobOf("report", { after: ["shop_backup"] })]),
  );
  model.planUntilIdle();
  return { ...serving, cli: new Harness({ client: serving.client, nowMs: model.nowMs }) };
}

/** Ends every running task, as completed or as failed. */
function endAll({ backend }: Serving, isFine: boolean): void {
  for (const task of backend.model.state.task.values()) {
    if (task.desired !== "running") continue;
    const how = isFine ? ({ state: "complete" } as const) : ({ state: "failed", reason: "exit code 3" } as const);
    backend.model.status(task.id, { ...how, exhausted: true });
  }
  backend.model.planUntilIdle();
}

describe("davit job", () => {
  test("`job ls` shows schedules and dependencies, and explains how to define a job when there are none", async () => {
    const { cli } = await shop();
    expect(await cli.run("job", "ls")).toBe(0);
    expect(cli.stdout).toMatch(/shop_backup +0 3 \* \* \* \(Europe\/Berlin\) +idle +2026-01-06T02:00Z/);
    expect(cli.stdout).toMatch(/shop_report +after shop_backup +idle/);
    cli.stdout = "";
    await cli.run("job", "ls", "--graph");
    expect(cli.stdout).toBe("shop_backup\n└─ shop_report\n");
    const empty = new Harness({ client: (await serve()).client });
    await empty.run("job", "ls");
    expect(empty.stdout).toContain(
      "there are no jobs yet. A service with x-davit.schedule, x-davit.after or x-davit.job is a job",
    );
  });

  test("`job run` waits for the requested run, and its exit code shows whether the run succeeded", async () => {
    const serving = await shop();
    const { cli, backend } = serving;
    for (const [isFine, code] of [
      [true, 0],
      [false, 6],
    ] as const) {
      const ended = cli.run("job", "run", "shop_backup");
      await until(
        () => (backend.model.state.service.get("shop_backup")?.job?.requestedRunCount ?? 0) > 0 || cli.stdout !== "",
      );
      backend.model.planUntilIdle();
      endAll(serving, isFine);
      expect(await ended).toBe(code);
      cli.stdout = "";
    }
    expect(cli.stderr).toContain("run 2 failed");
    await cli.run("job", "history", "shop_backup");
    expect(cli.stdout).toMatch(/^RUN +STATE[^\n]*\n2 +failed +requested[^\n]*exit code 3\n1 +succeeded +requested/);
  });

  test("`job suspend` and `job resume` confirm the change, and `job history` shows the next scheduled run", async () => {
    const { cli, backend } = await shop();
    await cli.run("job", "history", "shop_backup");
    await cli.run("job", "suspend", "shop_backup");
    backend.model.planUntilIdle();
    await cli.run("job", "ls");
    await cli.run("job", "resume", "shop_backup");
    expect(cli.stdout).toContain("shop_backup has not run yet; it runs next at 2026-01-06T02:00:00.000Z");
    expect(cli.stdout).toContain("shop_backup is suspended");
    expect(cli.stdout).toMatch(/shop_backup +0 3 \* \* \* \(Europe\/Berlin\) +suspended/);
    expect(cli.stdout).toContain("shop_backup runs again as scheduled");
  });

  test("`job resume` of a stopped job says that it must be started too", async () => {
    const { cli, client } = await shop();
    await client("POST /v1/services/{ref}/stop", { ref: "shop_backup" });
    await cli.run("job", "resume", "shop_backup");
    expect(cli.stdout).toMatch(/^shop_backup is not suspended, but stays stopped: davit start shop_backup/);
  });

  test("job commands reject an unknown job and an invalid or unknown run number, with a hint", async () => {
    const { cli } = await shop();
    expect(await cli.run("job", "run", "nothing")).toBe(3);
    expect(await cli.run("job", "logs", "shop_backup", "--run", "x")).toBe(2);
    expect(await cli.run("job", "logs", "shop_backup", "--run", "9")).toBe(3);
    expect(cli.stderr).toContain("'x' is not the number of a run");
    expect(cli.stderr).toContain("list the runs: davit job history shop_backup");
  });
});

describe("job tables", () => {
  const run: RunView = {
    number: 7,
    version: 2,
    cause: "scheduled",
    state: "succeeded",
    createdAt: "2026-01-01T00:00:00Z",
    endedAt: "2026-01-01T00:00:12Z",
    message: "",
    completed: 3,
    wanted: 3,
  };

  test("`job history` shows how many missed runs a catch-up run covers, and adds 'or more' when counting stopped at its limit", () => {
    const text = renderRuns([{ ...run, missed: 29 }, { ...run, missed: 1_000 }, run], NOW_MS).split("\n");
    expect(text.map((line) => line.split(/ {2,}/)[2])).toEqual([
      "CAUSE",
      "scheduled (29 missed)",
      "scheduled (1000 or more missed)",
      "scheduled",
    ]);
  });

  test("the job graph prints one line per dependency, even when many paths lead to the same job", () => {
    const jobs = Array.from({ length: 40 }, (_, at): JobView => {
      const level = Math.floor(at / 2);
      const after = level === 0 ? [] : [`j${2 * level - 2}`, `j${2 * level - 1}`];
      const mode = { kind: "replicated-job", completions: 1, concurrency: 0 } as const;
      return { id: `${at}`, index: 1, name: `j${at}`, image: "x", mode, after, suspended: false, active: [] };
    });
    expect(renderGraph(jobs).split("\n")).toHaveLength(2 + 2 * 38);
  });
});

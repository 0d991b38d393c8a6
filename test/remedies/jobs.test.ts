// Runs the remedies for the problems of jobs.

import { expect, test } from "vitest";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { expectRemedyEnds, paste } from "./owner.ts";
import { LOG_LINE, reportTasks, serveServices } from "./shop.ts";

const MODE = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
const DUMP: ServiceSpec = { ...serviceOf("shop", "dump", { mode: MODE, volume: "shop_data" }), job: JOB };

test("the remedy for a failed job shows its logs, and runs it again", async () => {
  const serving = await serveServices(DUMP);
  reportTasks(serving, { state: "failed", reason: "exit code 3", exhausted: true });
  serving.backend.run(1_000);
  const work = (): void => {
    serving.backend.run(5_000);
    reportTasks(serving, { state: "complete", exhausted: true });
  };
  expect(await expectRemedyEnds(serving, "job_failed", { steps: 2, work })).toContain(LOG_LINE);
});

test("the remedy for skipped runs shows the logs of the run that hangs, and cancels it", async () => {
  const serving = await serveServices({ ...DUMP, job: { ...JOB, schedule: { cron: "* * * * *", timezone: "UTC" } } });
  serving.backend.run(300_000);
  expect(await expectRemedyEnds(serving, "job_runs_skipped", { steps: 2 })).toContain(LOG_LINE);
});

test("the remedy for a job whose data is on a drained node lets it start", async () => {
  const serving = await serveServices(DUMP);
  reportTasks(serving, { state: "complete", exhausted: true });
  await paste(serving, "davit node drain n1 --detach");
  await paste(serving, "davit job run shop_dump --detach");
  await expectRemedyEnds(serving, "job_blocked", { choice: "activate" });
});

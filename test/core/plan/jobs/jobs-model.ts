// Defines the in-memory cluster with job helpers that all tests of job planning use.

import { expect } from "vitest";
import type { Task } from "#core/model/records.ts";
import type { JobRun, JobSpec } from "#core/model/services/job.ts";
import type { ServiceMode } from "#core/model/services/service-spec.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

export const MINUTE_MS = 60_000;
export const ONCE: ServiceMode = { kind: "replicated-job", completions: 1, concurrency: 0 };
export const EACH_MINUTE: Partial<JobSpec> = { schedule: { cron: "* * * * *", timezone: "UTC" } };

export class Jobs extends WorldModel {
  constructor(nodes = 3) {
    super();
    for (let number = 1; number <= nodes; number++) this.node(`n${number}`);
    // Start at 30 seconds past the minute, so that a schedule for every minute is next due in 30 seconds.
    this.nowMs = Date.UTC(2026, 0, 5, 10, 0, 30);
  }

  job(name: string, changes: Partial<JobSpec> = {}, mode: ServiceMode = ONCE, image = "web:v1"): void {
    this.deploy(name, mode, template({ image }), {}, changes);
    this.planUntilIdle();
  }

  runs(name: string): readonly JobRun[] {
    return [...this.state.run.values()].filter((run) => run.serviceId === name).sort((a, b) => a.number - b.number);
  }

  states(name: string): readonly string[] {
    return this.runs(name).map((run) => `${run.number} ${run.state}`);
  }

  /** Ends a task's container, either successfully or with a final failure. */
  end(task: Task | undefined, isFine = true): void {
    if (task === undefined) return expect.fail("there is no such task");
    const how = isFine ? ({ state: "complete", exitCode: 0 } as const) : ({ state: "failed", exitCode: 3 } as const);
    this.status(task.id, { ...how, exhausted: true, reason: isFine ? "" : "exit code 3", startedAtMs: this.nowMs });
    this.planUntilIdle();
  }

  /** Completes every live task of the job successfully. */
  endAll(name: string): void {
    for (const task of this.live(name)) this.end(task);
  }

  advance(ms: number): void {
    this.nowMs += ms;
    this.planUntilIdle();
  }

  requestRun(name: string): void {
    const service = this.state.service.get(name);
    if (service?.job === undefined) return expect.fail("no such job");
    this.state.service.set(name, {
      ...service,
      job: { ...service.job, requestedRunCount: service.job.requestedRunCount + 1 },
    });
    this.planUntilIdle();
  }

  suspend(name: string, suspended: boolean): void {
    const service = this.state.service.get(name);
    if (service?.job === undefined) return expect.fail("no such job");
    this.state.service.set(name, { ...service, job: { ...service.job, suspended } });
    this.planUntilIdle();
  }
}

// Generates random jobs that run on a schedule in various time zones, after other jobs, or at each deploy. Their
// programs succeed, fail, fail sometimes, or hang.

import type { JobSchedule, JobSpec } from "#core/model/services/job.ts";
import type { ServiceMode, ServiceSpec } from "#core/model/services/service-spec.ts";
import { template, UPDATE } from "#test/fakes/world-model.ts";
import type { Program } from "../fakes/machine-engine.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";

export type JobBehaviour = "works" | "flaky" | "fails" | "hangs";
const JOB_BEHAVIOURS: readonly JobBehaviour[] = ["works", "works", "works", "works", "flaky", "fails", "hangs"];
/** A working job program exits within this time after its start. */
const MAX_JOB_DURATION_MS = 12_000;

/** Whether the program in a job's image always succeeds, according to the image name. */
export function alwaysSucceeds(image: string): boolean {
  return image.startsWith("works:");
}

/** Picks a random job behaviour and creates its program. */
export function randomJobProgram(chance: SeededRandom): { readonly errand: JobBehaviour; readonly program: Program } {
  const errand = chance.pick(JOB_BEHAVIOURS) ?? "works";
  const pullMs = chance.between(200, 8_000);
  const afterMs = chance.between(200, MAX_JOB_DURATION_MS / 6);
  switch (errand) {
    case "works":
      return { errand, program: { pullMs, readyMs: 0, ends: { afterMs, exitCode: 0, atMostMs: MAX_JOB_DURATION_MS } } };
    case "flaky":
      return { errand, program: { pullMs, readyMs: 0, ends: { afterMs, exitCode: 0, failureRatio: 0.5 } } };
    case "fails":
      return { errand, program: { pullMs, readyMs: 0, ends: { afterMs, exitCode: 3 } } };
    case "hangs":
      return { errand, program: { pullMs, readyMs: 0 } };
  }
}

/** Generates a job for a stack. `others` holds the full names of the jobs that it may run after. */
export function randomJob(
  chance: SeededRandom,
  stack: string,
  name: string,
  image: string,
  others: readonly string[],
): ServiceSpec {
  const completions = chance.oneOf(1, 1, 1, 2, 4);
  const mode: ServiceMode = chance.happens(0.25)
    ? { kind: "global-job" }
    : { kind: "replicated-job", completions, concurrency: chance.oneOf(0, Math.min(2, completions)) };
  const base = template({ image });
  return {
    name: `${stack}_${name}`,
    stack,
    labels: {},
    mode,
    job: randomJobSpec(chance, image, others),
    template: {
      ...base,
      container: { ...base.container, stopGraceMs: 1_000 },
      resources: {
        ...base.resources,
        reservations: { cpus: chance.oneOf(0, 0, 0.25), memoryBytes: 0, generic: {} },
      },
      restart: {
        condition: chance.oneOf("on-failure", "on-failure", "any", "none"),
        delayMs: chance.oneOf(0, 1_000),
        maxAttempts: chance.oneOf(0, 1, 3),
        windowMs: 0,
      },
    },
    update: UPDATE,
    rollback: UPDATE,
  };
}

function randomJobSpec(chance: SeededRandom, image: string, others: readonly string[]): JobSpec {
  const dice = chance.fraction();
  const follows = others.length > 0 && dice < 0.35;
  const isHanging = image.startsWith("hangs");
  return {
    ...(!follows && dice < 0.85 ? { schedule: randomSchedule(chance) } : {}),
    after: follows
      ? others
          .filter(() => chance.happens(0.7))
          .concat(others.slice(0, 1))
          .filter(isFirst)
      : [],
    overlap: chance.oneOf("forbid", "allow", "replace"),
    startingDeadlineMs: chance.oneOf(10_000, 60_000, 3_600_000),
    // Without a timeout, a hanging job with overlapping runs would fill every node.
    timeoutMs: isHanging ? chance.oneOf(10_000, 30_000) : chance.oneOf(0, 60_000),
    keptRuns: chance.oneOf(1, 3, 10),
  };
}

function isFirst(name: string, at: number, names: readonly string[]): boolean {
  return names.indexOf(name) === at;
}

export function randomSchedule(chance: SeededRandom): JobSchedule {
  return {
    cron: chance.oneOf("*/20 * * * * *", "5,50 * * * * *", "* * * * *", "*/2 * * * *"),
    timezone: chance.oneOf("UTC", "Europe/Berlin", "Asia/Kolkata"),
  };
}

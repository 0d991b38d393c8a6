// Defines the commands for jobs: run now, cancel, suspend and resume. The commands only save the request. The
// scheduler creates the runs (the executions of a job). Pure.

import { DavitError } from "../../base/errors.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import type { Service } from "../../model/records.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { checkRecordVersion, type Unindexed } from "../base/change-set.ts";
import { type Command, unchanged } from "../base/command.ts";
import { resolveService } from "../base/resolve.ts";
import { replaceService, type ServiceRef } from "./services.ts";

/** Finds a job by name, ID or ID prefix. Throws `not_found`, or `conflict` for a service that is not a job. */
export function resolveJob(state: State, ref: string): Service {
  const service = resolveService(state, ref, "job");
  if (isJobMode(service.mode)) return service;
  throw new DavitError("conflict", `${service.name} is not a job: its mode is ${service.mode.kind}`, {
    hint: "list the jobs: `davit job ls`",
  });
}

/**
 * Requests a run by incrementing the job's `requestedRunCount` counter. Throws `conflict` if another run is active and runs
 * must not overlap.
 */
export function runJob(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const service = findJobForUpdate(state, "run", input);
    if (service.stopped === true)
      throw new DavitError("conflict", `cannot run ${service.name}: it is stopped`, {
        hint: `start it first: \`davit start ${service.name}\``,
      });
    const overlap = currentVersion(state, service).spec.job?.overlap ?? "forbid";
    const activeRun = [...state.run.values()].find((run) => run.serviceId === service.id && run.state === "running");
    if (activeRun !== undefined && overlap === "forbid")
      throw new DavitError(
        "conflict",
        `cannot run ${service.name}: run ${activeRun.number} is still active, and x-davit.job.overlap is 'forbid'`,
        {
          hint: `wait until it ends (\`davit job history ${service.name}\`), or set 'overlap' to 'allow' or 'replace'`,
        },
      );
    const job = service.job ?? { suspended: false, requestedRunCount: 0 };
    const next: Unindexed<"service"> = {
      ...service,
      job: { ...job, requestedRunCount: job.requestedRunCount + 1 },
      updatedAtMs: nowMs,
    };
    return replaceService(service, next, "service.run_requested");
  };
}

/** Requests the cancellation of one active run, or of all. Throws `conflict` if there is no such run. */
export function cancelJobRuns(input: ServiceRef & { readonly run?: number | undefined }): Command<Service> {
  return (state, { nowMs }) => {
    const service = findJobForUpdate(state, "cancel", input);
    const activeRuns = [...state.run.values()]
      .filter((run) => run.serviceId === service.id && run.state === "running")
      .map(({ number }) => number);
    const selectedRuns = activeRuns.filter((number) => number === (input.run ?? number));
    if (selectedRuns.length === 0) {
      const reason = input.run === undefined ? "it has no active run" : `run ${input.run} is not active`;
      throw new DavitError("conflict", `cannot cancel ${service.name}: ${reason}`, {
        hint: `list the runs: \`davit job history ${service.name}\``,
      });
    }
    const runsToCancel = activeRuns.filter((run) => selectedRuns.includes(run) || service.runsToCancel?.includes(run));
    const next: Unindexed<"service"> = { ...service, runsToCancel, updatedAtMs: nowMs };
    return replaceService(service, next, "service.cancel_requested", `run ${selectedRuns.join(", ")}`);
  };
}

/** Suspends or resumes a job. An active run continues. */
export function setJobSuspended(input: ServiceRef & { readonly suspended: boolean }): Command<Service> {
  return (state, { nowMs }) => {
    const service = findJobForUpdate(state, input.suspended ? "suspend" : "resume", input);
    const job = service.job ?? { suspended: false, requestedRunCount: 0 };
    if (job.suspended === input.suspended) return unchanged(service);
    const next: Unindexed<"service"> = {
      ...service,
      job: { ...job, suspended: input.suspended },
      updatedAtMs: nowMs,
    };
    return replaceService(service, next, input.suspended ? "service.suspended" : "service.resumed");
  };
}

function findJobForUpdate(state: State, verb: string, { ref, ifMatch }: ServiceRef): Service {
  const service = resolveJob(state, ref);
  checkRecordVersion(`${service.name} (${verb})`, service, ifMatch);
  return service;
}

// Handles the API endpoints for jobs and their runs.

import type { JobView } from "#contract/services/jobs.ts";
import type * as contract from "#contract/services/jobs.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { cancelJobRuns, resolveJob, runJob, setJobSuspended } from "#core/commands/services/jobs.ts";
import { runsOf } from "#core/facts/services/jobs.ts";
import type { Service } from "#core/model/records.ts";
import type { World } from "#core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { jobViews, jobView, jobDetailView } from "../../views/services/job-views.ts";
import { isHistoryQuery, type LogSubject, logStream, lookUpOrFallback } from "../logs/log-stream.ts";

export function jobHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;

  const suspendHandler =
    (action: string, suspended: boolean): Handlers<typeof contract>["POST /v1/jobs/{ref}/suspend"] =>
    async ({ params, actor, ifMatch }) => {
      const ref = authorizeJob(deps, actor, action, params.ref);
      return jobViewById(
        deps,
        (await mutate(deps, actor, action, setJobSuspended({ ref, ifMatch, suspended }))).result.id,
      );
    };

  return {
    "GET /v1/jobs": ({ query }) => jobViews(backend.world(), query.stack),
    "GET /v1/jobs/{ref}": ({ params }) => jobDetailView(backend.world(), resolveJob(backend.world().state, params.ref)),
    "POST /v1/jobs/{ref}/run": async ({ params, actor, ifMatch }) => {
      const ref = authorizeJob(deps, actor, "job.run", params.ref);
      return jobViewById(deps, (await mutate(deps, actor, "job.run", runJob({ ref, ifMatch }))).result.id);
    },
    "POST /v1/jobs/{ref}/cancel": async ({ params, query, actor, ifMatch }) => {
      const ref = authorizeJob(deps, actor, "job.cancel", params.ref);
      const { result } = await mutate(deps, actor, "job.cancel", cancelJobRuns({ ref, ifMatch, run: query.run }));
      return jobViewById(deps, result.id);
    },
    "POST /v1/jobs/{ref}/suspend": suspendHandler("job.suspend", true),
    "POST /v1/jobs/{ref}/resume": suspendHandler("job.resume", false),
    "GET /v1/jobs/{ref}/logs": ({ params, query: { run, ...query }, actor }) =>
      logStream(deps, actor, query, jobLogSubject(backend.world(), params.ref, run, isHistoryQuery(query))),
  };
}

function jobViewById({ backend }: ApiDependencies, id: string): JobView {
  const world = backend.world();
  return jobView(world, resolveJob(world.state, id));
}

/** Checks that the caller may change the job, and returns its id. */
function authorizeJob(deps: ApiDependencies, actor: Actor, action: string, ref: string): string {
  const service = resolveJob(deps.backend.world().state, ref);
  requireStackAccess(deps, actor, action, service.stack);
  return service.id;
}

/** Selects the requested run. If none is requested, selects the latest run, or all runs for a history search. */
function jobLogSubject(
  world: World,
  ref: string,
  requestedRun: number | undefined,
  isHistorySearch: boolean,
): LogSubject {
  const { value: service, notFoundError } = lookUpOrFallback<Service | undefined>(
    () => resolveJob(world.state, ref),
    undefined,
  );
  if (service === undefined) {
    const run = requestedRun === undefined ? {} : { run: { number: requestedRun } };
    return { serviceRefs: [ref], ...run, ...optionalField("notFound", notFoundError) };
  }
  const runs = runsOf(world, service);
  // A skipped run has no tasks, and therefore no logs.
  const number =
    requestedRun ?? (isHistorySearch ? undefined : runs.findLast(({ state }) => state !== "skipped")?.number);
  if (number === undefined) return { serviceRefs: [service.id] };
  const subject = { serviceRefs: [service.id], run: { serviceId: service.id, number } };
  if (runs.some((run) => run.number === number)) return subject;
  return {
    ...subject,
    notFound: new DavitError("not_found", `there are no logs of run ${number} of ${service.name}`, {
      hint: `list the runs: \`davit job history ${service.name}\``,
    }),
  };
}

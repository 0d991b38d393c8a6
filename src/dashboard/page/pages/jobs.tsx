// Renders the list of jobs, and the page of one job with its runs and their logs.

import type { VNode } from "preact";
import { formatDuration } from "#client/units.ts";
import type { JobView } from "#contract/services/jobs.ts";
import { sortedByName } from "../../model/cluster.ts";
import { displayName } from "../../model/stacks.ts";
import { runStatus } from "../../model/status.ts";
import {
  Badge,
  describeImage,
  DefinitionList,
  Heading,
  href,
  Link,
  NotFound,
  type PageProps,
  LoadingOrFailure,
  RelativeTime,
} from "../components/components.tsx";
import { type DialogAction, DialogActionButton } from "../components/dialog.tsx";
import { Logs } from "../components/lazy-components.ts";
import { Notices } from "../components/notices.tsx";
import { Table } from "../components/table.tsx";
import { mayChange, useQuery } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { TaskTable } from "./tasks.tsx";

export function Jobs(props: PageProps): VNode {
  const { cluster, name } = props;
  const jobs = sortedByName(cluster.jobs.values());
  const selectedJob = jobs.find((job) => job.name === name);
  if (name !== "")
    return selectedJob === undefined ? (
      <NotFound description={`job ${name}`} logsOf={name} />
    ) : (
      <JobPage {...props} job={selectedJob} />
    );
  return (
    <>
      <Heading title="Jobs" />
      <Notices cluster={cluster} page="jobs" />
      <Table
        pluralNoun="jobs"
        emptyHint="A service with x-davit.schedule is a job."
        rows={jobs}
        keyOf={(job) => job.name}
        columns={{
          Job: (job) => <Link page="jobs" name={job.name} />,
          "Last run": ({ lastRun }) => (
            <>
              <Badge status={runStatus(lastRun)} /> <RelativeTime at={lastRun?.createdAt} />
            </>
          ),
          Starts: describeTrigger,
          "Next run": renderNextRun,
          Actions: (job) => <JobButtons job={job} />,
        }}
      />
    </>
  );
}

function describeTrigger({ schedule, after }: JobView): string {
  if (schedule !== undefined) return `${schedule.cron} (${schedule.timezone})`;
  return after.length > 0 ? `after ${after.join(", ")}` : "when deployed";
}

function renderNextRun({ suspended, nextRunAt }: JobView): VNode | false {
  return suspended ? (
    <Badge status={["warn", "suspended"]} />
  ) : (
    nextRunAt !== undefined && <RelativeTime at={nextRunAt} />
  );
}

function JobButtons({ job }: { readonly job: JobView }): VNode | null {
  if (!mayChange(job)) return null;
  const button = (action: "run" | "suspend" | "resume", buttonLabel: string, effectText: string): VNode => (
    <DialogActionButton
      action={{
        buttonLabel,
        subject: job.name,
        effectText,
        run: async () => {
          await callApi(`POST /v1/jobs/{ref}/${action}`, { ref: job.id });
          // Without a number in its address, the job's page shows the newest run.
          if (action === "run") location.hash = href("jobs", job.name);
        },
      }}
    />
  );
  return (
    <span class="row tight">
      {button("run", "Run now", "davit starts a run of this job.")}
      {job.active.map((run) => (
        <DialogActionButton action={cancelAction(job, run)} />
      ))}
      {job.suspended
        ? button("resume", "Resume", "Scheduled runs start again. Missed runs are skipped.")
        : button("suspend", "Suspend", "No scheduled runs start. An active run continues.")}
    </span>
  );
}

function cancelAction({ id: ref, name }: JobView, run: number): DialogAction {
  return {
    buttonLabel: `Cancel run ${run}`,
    confirmLabel: "Stop its tasks",
    subject: name,
    effectText: "davit stops the tasks of this run. Later runs start as usual.",
    run: () => callApi("POST /v1/jobs/{ref}/cancel", { ref, run }),
  };
}

function JobPage({ cluster, name, tab, job }: PageProps & { readonly job: JobView }): VNode {
  const { value, failure } = useQuery("GET /v1/jobs/{ref}", { ref: job.id }, job);
  const run = Number(tab) || job.lastRun?.number;
  return (
    <>
      <Heading title={displayName(job)} status={runStatus(job.lastRun)}>
        <JobButtons job={job} />
        <a class="button" href={href("services", name, "settings")}>
          Settings
        </a>
      </Heading>
      <DefinitionList
        properties={{ Image: describeImage(job.image), Starts: describeTrigger(job), "Next run": renderNextRun(job) }}
      />
      <Notices cluster={cluster} page="jobs" name={name} />
      {job.active.length > 0 && <TaskTable tasks={cluster.tasksByService.get(job.id) ?? []} />}
      <h2>Runs</h2>
      {value === undefined ? (
        <LoadingOrFailure failure={failure} description="the runs" />
      ) : (
        <Table
          pluralNoun="runs"
          rows={value.runs}
          keyOf={({ number }) => number}
          columns={{
            Run: ({ number }) => number,
            State: (jobRun) => (
              <>
                <Badge status={runStatus(jobRun)} /> {jobRun.message}
              </>
            ),
            Cause: ({ cause }) => cause,
            Started: ({ createdAt }) => <RelativeTime at={createdAt} />,
            Took: ({ createdAt, endedAt }) => endedAt && formatDuration(Date.parse(endedAt) - Date.parse(createdAt)),
            Actions: ({ number }) => (
              <a class="button" href={href("jobs", name, String(number))} aria-label={`Logs of run ${number}`}>
                Logs
              </a>
            ),
          }}
        />
      )}
      {run !== undefined && (
        <>
          <h2>Logs of run {run}</h2>
          <Logs resource="jobs" id={job.id} scope={{ run }} hasEnded={!job.active.includes(run)} />
        </>
      )}
    </>
  );
}

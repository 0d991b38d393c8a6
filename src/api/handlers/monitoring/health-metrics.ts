// Renders the metrics that alert rules need: replicas, restarts, jobs, disks and problems. The metrics come from the
// same views as `davit status`, so the metrics and that command show the same state. examples/prometheus has matching
// alert rules. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { JobRun } from "#core/model/services/job.ts";
import type { ClusterViews } from "#core/problems/find-problems.ts";
import { metricFamilyLines, type MetricLabels, type Sample } from "./prometheus-text.ts";

export function healthMetricLines(views: ClusterViews, problems: readonly ClusterProblem[]): readonly string[] {
  return [...serviceLines(views), ...jobLines(views), ...diskLines(views), ...problemLines(problems)];
}

/** Jobs use the label `service` too, because Prometheus reserves `job` for the scrape job. */
function serviceLabels({ name, stack = "" }: { readonly name: string; readonly stack?: string }): MetricLabels {
  return { service: name, stack };
}

function serviceLines({ services, jobs, tasks }: ClusterViews): readonly string[] {
  const jobIds = new Set(jobs.map(({ id }) => id));
  const longRunning = services.filter(({ id }) => !jobIds.has(id));
  return [
    ...metricFamilyLines(
      "davit_service_desired_replicas",
      "Tasks that the service should have now, without those that have completed",
      longRunning.map((service) => [serviceLabels(service), Math.max(0, service.desired - (service.completed ?? 0))]),
    ),
    ...metricFamilyLines(
      "davit_service_healthy_replicas",
      "Healthy tasks of the service",
      longRunning.map((service) => [serviceLabels(service), service.healthy]),
    ),
    ...metricFamilyLines(
      "davit_task_restarts_total",
      "Attempts to start the task's container after the first one",
      tasks.flatMap(({ service, node, name, id, attempt }): Sample[] =>
        node === undefined ? [] : [[{ service, node, task: name, id }, Math.max(0, attempt - 1)]],
      ),
    ),
  ];
}

function jobLines({ jobs, runs }: ClusterViews): readonly string[] {
  const endedRuns = runs.filter(({ state }) => state === "succeeded" || state === "failed");
  const runsByJob = Map.groupBy(
    endedRuns.toSorted((a, b) => a.number - b.number),
    ({ serviceId }): string => serviceId,
  );
  const samplesOf = (valueOf: (runs: readonly JobRun[]) => number | undefined): readonly Sample[] =>
    jobs.map((job) => [serviceLabels(job), valueOf(runsByJob.get(job.id) ?? [])]);
  return [
    ...metricFamilyLines(
      "davit_job_active_runs",
      "Runs of the job that are in progress",
      jobs.map((job) => [serviceLabels(job), job.active.length]),
    ),
    ...metricFamilyLines(
      "davit_job_failed",
      "1 if a run of the job has failed and none has succeeded since",
      samplesOf((ended) => Number(ended.at(-1)?.state === "failed")),
    ),
    ...metricFamilyLines(
      "davit_job_last_success_timestamp_seconds",
      "End of the last successful run in the job's history; 0: there is none",
      samplesOf((ended) => (ended.findLast(({ state }) => state === "succeeded")?.endedAtMs ?? 0) / 1_000),
    ),
    ...metricFamilyLines(
      "davit_job_last_duration_seconds",
      "Duration of the last run that succeeded or failed",
      samplesOf((ended) => {
        const run = ended.at(-1);
        return run?.endedAtMs === undefined ? undefined : (run.endedAtMs - run.createdAtMs) / 1_000;
      }),
    ),
  ];
}

function diskLines({ nodes, storage }: ClusterViews): readonly string[] {
  // The last measurement of a disconnected node is stale.
  const connected = nodes.filter(({ presence }) => presence === "ready");
  return [
    ...metricFamilyLines(
      "davit_node_disk_free_bytes",
      "Free space of the node's disk",
      connected.map(({ name, measured }) => [{ node: name }, measured?.diskFreeBytes]),
    ),
    ...metricFamilyLines(
      "davit_node_disk_capacity_bytes",
      "Size of the node's disk",
      connected.map(({ name, measured }) => [{ node: name }, measured?.diskTotalBytes]),
    ),
    ...metricFamilyLines("davit_coordinator_disk_free_bytes", "Free space of the file system of the data directory", [
      [{}, storage.disk?.freeBytes],
    ]),
    ...metricFamilyLines("davit_coordinator_disk_capacity_bytes", "Size of the file system of the data directory", [
      [{}, storage.disk?.totalBytes],
    ]),
  ];
}

function problemLines(problems: readonly ClusterProblem[]): readonly string[] {
  return [
    ...metricFamilyLines(
      "davit_problems",
      "Number of problems that davit status shows",
      (["error", "warning"] as const).map((severity) => [
        { severity },
        problems.filter((problem) => problem.severity === severity).length,
      ]),
    ),
    ...metricFamilyLines(
      "davit_problem",
      "1 for each problem that davit status shows",
      problems.map(({ id, kind, severity, subject, causedByNode }) => [
        {
          id,
          kind,
          severity,
          subject_kind: subject.kind,
          subject: subject.name,
          stack: subject.stack ?? "",
          caused_by_node: causedByNode?.name ?? "",
        },
        1,
      ]),
    ),
  ];
}

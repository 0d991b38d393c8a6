// Converts a service to a Kubernetes workload: a Deployment, a StatefulSet (for volumes on a node's
// local disk), a DaemonSet, a Job or a CronJob. The update policy becomes the update strategy, and differences in
// behaviour get a note for the user. Pure.

import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { annotationsOf, type ServiceContext, type StackContext } from "./base/context.ts";
import { type ManifestFields, type Manifest, toSeconds, nonEmpty } from "./base/manifest.ts";
import { claimTemplate } from "./claims.ts";
import type { PodMounts } from "./pod/mounts.ts";
import { type PodInput, podTemplateOf } from "./pod/pod.ts";
import { scheduleOf } from "./schedules.ts";
import { addUpdateNotes } from "./update-notes.ts";

export type WorkloadInput = Omit<PodInput, "restartPolicy" | "isStateful">;

const MAX_BACKOFF_LIMIT = 2_147_483_647;
const DEFAULT_DEADLINE_S = 600;

export function workloadOf(stack: StackContext, context: ServiceContext, input: WorkloadInput): Manifest {
  const { mode } = context.spec;
  const { mounts } = input;
  addUpdateNotes(context, mounts.hasExclusiveVolume);
  switch (mode.kind) {
    case "replicated": {
      const template = podTemplateOf(context, {
        ...input,
        restartPolicy: "Always",
        isStateful: mounts.hasExclusiveVolume,
      });
      return mounts.hasExclusiveVolume
        ? statefulSet(stack, context, mounts, mode.replicas, template)
        : deployment(context, mode.replicas, template);
    }
    case "global":
      return daemonSet(context, podTemplateOf(context, { ...input, restartPolicy: "Always", isStateful: false }));
    case "replicated-job":
      return job(context, input, mode.completions, mode.concurrency);
    case "global-job":
      context.addNote(
        "deploy.mode",
        "Kubernetes has no job that runs once on every node: this one runs once",
        "use a DaemonSet whose initContainer does the work",
      );
      return job(context, input, 1, 1);
  }
}

function manifest(context: ServiceContext, apiVersion: string, kind: string, spec: ManifestFields): Manifest {
  const annotations = annotationsOf(context.spec.labels, "deploy.labels", context.addNote);
  const { name, labels } = context;
  return { apiVersion, kind, metadata: { name, labels, ...(annotations === undefined ? {} : { annotations }) }, spec };
}

function deployment(context: ServiceContext, replicas: number, template: ManifestFields): Manifest {
  const minReadySeconds = minReadySecondsOf(context.spec);
  return manifest(context, "apps/v1", "Deployment", {
    replicas,
    selector: { matchLabels: context.selector },
    strategy: strategyOf(context.spec, replicas),
    minReadySeconds,
    // Kubernetes requires this to be greater than minReadySeconds.
    progressDeadlineSeconds: progressDeadlineSecondsOf(context.spec, minReadySeconds ?? 0),
    template,
  });
}

/** Returns `progressDeadlineSeconds`, or undefined if the default of Kubernetes applies. */
function progressDeadlineSecondsOf({ update }: ServiceSpec, minReadySeconds: number): number | undefined {
  const deadlineSeconds =
    update.progressDeadlineMs === undefined ? DEFAULT_DEADLINE_S : toSeconds(update.progressDeadlineMs);
  if (deadlineSeconds <= minReadySeconds) return minReadySeconds + deadlineSeconds;
  return deadlineSeconds === DEFAULT_DEADLINE_S ? undefined : deadlineSeconds;
}

/** Returns how many pods are updated at once, as a number or a percentage. */
function batchSizeOf({ parallelism, parallelismPercent }: ServiceSpec["update"]): string | number {
  if (parallelismPercent !== undefined) return `${parallelismPercent}%`;
  return parallelism === 0 ? "100%" : parallelism;
}

/**
 * Returns the update strategy of a Deployment. It is Recreate if all old pods must stop before any new pod starts.
 * Recreate waits until the old pods have terminated, but a rolling update with maxUnavailable does not.
 */
function strategyOf({ update, template }: ServiceSpec, replicas: number): ManifestFields {
  const batchSize = batchSizeOf(update);
  const updatesAllAtOnce = typeof batchSize === "string" ? batchSize === "100%" : batchSize >= Math.max(1, replicas);
  if (update.order === "start-first" && !usesHostPorts(template))
    return { type: "RollingUpdate", rollingUpdate: { maxSurge: batchSize, maxUnavailable: 0 } };
  if (updatesAllAtOnce) return { type: "Recreate" };
  return { type: "RollingUpdate", rollingUpdate: { maxSurge: 0, maxUnavailable: batchSize } };
}

export function usesHostPorts({ ports, container }: ServiceSpec["template"]): boolean {
  return container.networkMode === "host" || ports.some(({ mode }) => mode === "host");
}

/**
 * Returns minReadySeconds, which stands in for the delay between update batches. If the service has no health check,
 * the value is at least the time that a task must run before it counts as ready.
 */
function minReadySecondsOf({ template, update }: ServiceSpec): number | undefined {
  // The probe kind "image" means that the service sets no health check of its own.
  const hasHealthCheck = template.health.probe.kind !== "image" && template.health.probe.kind !== "none";
  const waitSeconds = Math.max(toSeconds(update.delayMs), hasHealthCheck ? 0 : toSeconds(template.settleMs));
  return waitSeconds === 0 ? undefined : waitSeconds;
}

function statefulSet(
  stack: StackContext,
  context: ServiceContext,
  mounts: PodMounts,
  replicas: number,
  template: ManifestFields,
): Manifest {
  const batchSize = batchSizeOf(context.spec.update);
  if (replicas > 1 && batchSize !== 1)
    context.addNote(
      "deploy.update_config.parallelism",
      `${batchSize}: a StatefulSet updates its pods one after the other`,
      "allow more time for an update",
    );
  return manifest(context, "apps/v1", "StatefulSet", {
    serviceName: context.name,
    replicas,
    selector: { matchLabels: context.selector },
    // davit starts all replicas at once.
    podManagementPolicy: replicas > 1 ? "Parallel" : undefined,
    minReadySeconds: minReadySecondsOf(context.spec),
    template,
    volumeClaimTemplates: nonEmpty(mounts.claimTemplates.map(({ volume, name }) => claimTemplate(stack, volume, name))),
  });
}

function daemonSet(context: ServiceContext, template: ManifestFields): Manifest {
  const { update } = context.spec;
  const batchSize = batchSizeOf(update);
  const isSurge = update.order === "start-first" && !usesHostPorts(context.spec.template);
  return manifest(context, "apps/v1", "DaemonSet", {
    selector: { matchLabels: context.selector },
    updateStrategy: {
      type: "RollingUpdate",
      rollingUpdate: isSurge ? { maxSurge: batchSize, maxUnavailable: 0 } : { maxSurge: 0, maxUnavailable: batchSize },
    },
    minReadySeconds: minReadySecondsOf(context.spec),
    template,
  });
}

function job(context: ServiceContext, input: WorkloadInput, completions: number, parallelism: number): Manifest {
  const { condition, maxAttempts } = context.spec.template.restart;
  const restartPolicy = condition === "none" ? "Never" : "OnFailure";
  if (condition === "any")
    context.addNote("deploy.restart_policy", "a successful Job is not started again", "use condition: on-failure");
  const { job: jobSpec } = context.spec;
  const jobFields = {
    completions,
    parallelism,
    backoffLimit: condition === "none" ? 0 : maxAttempts === 0 ? MAX_BACKOFF_LIMIT : maxAttempts,
    activeDeadlineSeconds: jobSpec === undefined || jobSpec.timeoutMs <= 0 ? undefined : toSeconds(jobSpec.timeoutMs),
    template: podTemplateOf(context, { ...input, restartPolicy, isStateful: false }),
  };
  const schedule = scheduleOf(context);
  return schedule === undefined
    ? manifest(context, "batch/v1", "Job", jobFields)
    : manifest(context, "batch/v1", "CronJob", { ...schedule, jobTemplate: { spec: jobFields } });
}

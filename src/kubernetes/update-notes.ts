// Adds notes (warnings in the export) for the update, rollback and restart settings of a service that Kubernetes lacks
// or handles differently. Pure.

import { DEFAULT_TASK_LEASE_MS } from "#core/model/nodes/lease.ts";
import { FENCING_TOKEN_VARIABLE } from "#core/model/services/fencing-token.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import type { ServiceContext } from "./base/context.ts";
import { formatValue } from "./base/manifest.ts";

/** davit's defaults, which need no note. */
const DEFAULT_MONITOR_MS = 5_000;
const DEFAULT_RESTART_DELAY_MS = 1_000;
const UNDO_HINT = "check the update with `kubectl rollout status`, and roll it back with `kubectl rollout undo`";

/**
 * Adds the notes for one service. An exclusive volume is a node-local volume that the pod writes to, and that two pods
 * must not use at once.
 */
export function addUpdateNotes(context: ServiceContext, hasExclusiveVolume: boolean): void {
  const { spec, addNote } = context;
  const isJob = spec.mode.kind.endsWith("-job");
  addFailurePolicyNotes(context, "deploy.update_config", spec.update);
  addStrategyNotes(context);
  addRollbackNotes(context);
  addRestartNotes(context, isJob);
  if (spec.template.onLeaseLost === "stop")
    addNote(
      "x-davit.on_lease_lost",
      `pods on a disconnected node keep running, even after ${formatSeconds(spec.template.leaseMs)}, and get no ${FENCING_TOKEN_VARIABLE}`,
      "use a StatefulSet, and power a lost node off before you delete its pods",
    );
  if (spec.unpinned !== undefined)
    addNote(
      "x-davit.unpinned",
      `no hostPath ties a pod to its node, whether at ${spec.unpinned.join(", ")} or elsewhere`,
      "set a nodeSelector if the pod must stay with other folders",
    );
  if (spec.replaceAfterMs !== undefined)
    addNote(
      "x-davit.replace_after",
      `pods of a lost node are replaced after five minutes, not after ${formatSeconds(spec.replaceAfterMs)}`,
      "set tolerationSeconds for node.kubernetes.io/unreachable",
    );
  if (isJob) {
    if (
      spec.update.parallelismPercent !== undefined ||
      spec.update.parallelism > 1 ||
      spec.update.order === "start-first" ||
      spec.update.delayMs > 0
    )
      addNote("deploy.update_config", "a Job cannot be updated, only deleted and created again", "remove it");
    return;
  }
  const usesHostPorts =
    spec.template.ports.some(({ mode }) => mode === "host") || spec.template.container.networkMode === "host";
  if (spec.update.order === "start-first" && (hasExclusiveVolume || usesHostPorts))
    addNote(
      "deploy.update_config.order",
      `the old pod stops first, because ${hasExclusiveVolume ? "its data" : "a port of its node"} cannot be used twice`,
      "set order: stop-first",
    );
}

function addFailurePolicyNotes({ addNote }: ServiceContext, key: string, policy: UpdatePolicy): void {
  const { failureAction, maxFailureRatio, monitorMs } = policy;
  if (failureAction === "rollback")
    addNote(`${key}.failure_action`, "there is no automatic rollback: a failed update stops", UNDO_HINT);
  if (failureAction === "continue") addNote(`${key}.failure_action`, "a failed update stops", UNDO_HINT);
  if (maxFailureRatio > 0)
    addNote(
      `${key}.max_failure_ratio`,
      `${maxFailureRatio}: an update stops at the first pod that does not become ready`,
      UNDO_HINT,
    );
  if (monitorMs !== DEFAULT_MONITOR_MS)
    addNote(
      `${key}.monitor`,
      `${monitorMs} ms: Kubernetes does not monitor an update after its end`,
      "use a health check, or your monitoring",
    );
}

/** Kubernetes only does rolling updates: it has no canaries and does not keep old pods. */
function addStrategyNotes({ spec, addNote }: ServiceContext): void {
  const { strategy, progressDeadlineMs } = spec.update;
  const key = "x-davit.update";
  if (progressDeadlineMs !== undefined)
    addNote(
      `${key}.progress_deadline`,
      `${progressDeadlineMs} ms: an update that misses the deadline continues; a Deployment only reports this in its status`,
      UNDO_HINT,
    );
  for (const name of ["update", "rollback"] as const)
    if (spec[name].bySite === true)
      addNote(`x-davit.${name}.by_site`, "true: pods are updated in any order", "create one workload for each site");
  if (strategy === undefined) return;
  const { kind, ...rest } = strategy;
  const reason =
    kind === "canary"
      ? "there are no canaries"
      : "there are no blue-green updates: new pods replace old ones one after the other";
  addNote(
    `${key}.strategy`,
    `${kind} ${formatValue(rest)}: ${reason}`,
    "create a second workload with other labels, then change the selector of the Service",
  );
}

/** `kubectl rollout undo` uses the update strategy, so separate rollback settings are lost. */
function addRollbackNotes(context: ServiceContext): void {
  const { update, rollback } = context.spec;
  const key = "deploy.rollback_config";
  const differingSettings = (["parallelism", "parallelismPercent", "delayMs", "order"] as const).filter(
    (name) => update[name] !== rollback[name],
  );
  if (differingSettings.length > 0 && !isDefaultPolicy(rollback))
    context.addNote(
      key,
      `${formatValue(Object.fromEntries(differingSettings.map((name) => [displayName(name), rollback[name]])))}: a rollback works like an update`,
      "remove rollback_config",
    );
  const { progressDeadlineMs, strategy } = rollback;
  if (progressDeadlineMs !== undefined)
    context.addNote(
      "x-davit.rollback.progress_deadline",
      `${progressDeadlineMs} ms: a rollback has no deadline of its own`,
      UNDO_HINT,
    );
  if (strategy !== undefined)
    context.addNote("x-davit.rollback.strategy", `${formatValue(strategy)}: a rollback has no strategy`, "remove it");
  addFailurePolicyNotes(context, key, {
    ...rollback,
    failureAction: rollback.failureAction === "pause" ? "pause" : "continue",
  });
}

function isDefaultPolicy({ parallelism, parallelismPercent, delayMs, order }: UpdatePolicy): boolean {
  return parallelism === 1 && parallelismPercent === undefined && delayMs === 0 && order === "stop-first";
}

function displayName(name: string): string {
  if (name === "parallelismPercent") return "parallelism in percent";
  return name === "delayMs" ? "delay in ms" : name;
}

function addRestartNotes({ spec, addNote }: ServiceContext, isJob: boolean): void {
  const { condition, delayMs, maxAttempts, windowMs } = spec.template.restart;
  const key = "deploy.restart_policy";
  if (!isJob && condition !== "any")
    addNote(
      key,
      `condition ${condition}: the pods of a ${workloadKindOf(spec)} are always restarted`,
      "make the service a job if it is meant to exit",
    );
  if (!isJob && maxAttempts > 0)
    addNote(`${key}.max_attempts`, `${maxAttempts}: pods are restarted without a limit`, "watch for CrashLoopBackOff");
  if (delayMs !== DEFAULT_RESTART_DELAY_MS)
    addNote(`${key}.delay`, `${delayMs} ms: the kubelets wait 10 s at first and up to 5 min`, "remove it");
  if (windowMs > 0)
    addNote(`${key}.window`, `${windowMs} ms: the kubelets reset the restart count after ten minutes`, "remove it");
}

function workloadKindOf({ mode }: ServiceSpec): string {
  return mode.kind === "global" ? "DaemonSet" : "Deployment or StatefulSet";
}

function formatSeconds(ms: number = DEFAULT_TASK_LEASE_MS): string {
  return `${ms / 1_000} s`;
}

// Applies the outcome of a Docker operation to a task's run record (its stored status). If Docker was unreachable,
// nothing changes and the operation is planned again. Has no side effects.

import type { TaskFailureCause } from "#contract/base/constants.ts";
import { startFailureCause } from "#core/facts/services/docker-errors.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { splitDigest } from "#core/model/services/image.ts";
import { advanceRun, markStartFailed, endAttempt, isFinalState } from "./base/transitions.ts";
import type {
  FailedInspection,
  ImageInspection,
  Operation,
  Outcome,
  PlanInput,
  DescribePortOwner,
  TaskRun,
} from "./base/types.ts";
import { withDataWait } from "./data-wait.ts";
import { endFailedStart } from "./failed-start.ts";
import { watchdogKillReason } from "./plan-lease.ts";
import { startFailureReason } from "./reasons.ts";
import { afterResize } from "./resize.ts";

export const NO_SPACE_PATTERN = /no space left on device/i;

type Failure = Extract<Outcome, { ok: false }>;

export type OutcomeContext = Pick<PlanInput, "watchdog"> & {
  readonly nodeName: string;
  readonly nowMs: number;
  readonly portOwner: DescribePortOwner;
};

/** Returns the run record after an operation on the task's container, or the same object if nothing changes. */
export function applyOutcome(
  run: TaskRun,
  assignment: TaskAssignment,
  operation: Operation,
  outcome: Outcome,
  context: OutcomeContext,
): TaskRun {
  if (isFinalState(run.status.state)) return run;
  const hasLooked = operation.kind === "create" || operation.kind === "start";
  const looked = hasLooked ? withDataWait(run, outcome.ok ? outcome.dataWait : undefined, context.nowMs) : run;
  return applyEngineOutcome(looked, assignment, operation, outcome, context);
}

function applyEngineOutcome(
  run: TaskRun,
  assignment: TaskAssignment,
  operation: Operation,
  outcome: Outcome,
  context: OutcomeContext,
): TaskRun {
  if (operation.kind === "resize") return afterResize(run, operation, outcome, context.nowMs);
  const isCurrentPostStart = operation.kind === "postStart" && operation.attempt === run.status.attempt;
  if (outcome.ok && isCurrentPostStart) return { ...run, postStarted: true };
  if (outcome.ok)
    return operation.kind === "create" && outcome.containerId !== undefined
      ? advanceRun(run, "ready", context.nowMs, { containerId: outcome.containerId })
      : run;
  if (outcome.errorKind === "unreachable") return run;
  if (operation.kind === "postStart")
    return isCurrentPostStart && outcome.errorKind !== "ended" ? markStartFailed(run, outcome.reason) : run;
  if (operation.kind !== "create" && operation.kind !== "start") return run;
  // The image was removed after it was inspected. The image is pulled again and the attempt continues.
  if (operation.kind === "create" && outcome.errorKind === "image_not_found") return run;
  // The container was removed between create and start. The next planning pass detects that.
  if (operation.kind === "start" && outcome.errorKind === "not_found" && /no such container/i.test(outcome.reason))
    return run;
  // The container may be running, so a new attempt could leave two containers running. The agent inspects the
  // container before it retries the start.
  if (operation.kind === "start" && outcome.errorKind === "timeout")
    return advanceRun(run, "starting", context.nowMs, { reason: outcome.reason });
  const killReason = operation.kind === "start" ? watchdogKillReason(context, assignment) : undefined;
  if (killReason !== undefined)
    return endAttempt(run, assignment, { state: "failed", reason: killReason, interrupted: true }, context.nowMs);
  const reason = startFailureReason(outcome.errorKind, outcome.reason, assignment, context.nodeName, context.portOwner);
  const cause = startFailureCause(outcome.reason);
  const interrupted = outcome.errorKind === "timeout";
  const end = { state: "rejected", reason: withDiskFullPrefix(reason), cause, interrupted } as const;
  // An old container may refer to a network or a file that is gone. A taken port would stop a new one too.
  const mayBeOutdated = outcome.isFromEngine === true && outcome.errorKind !== "port_taken" && !interrupted;
  return (mayBeOutdated ? endFailedStart : endAttempt)(run, assignment, end, context.nowMs);
}

export function failedInspectionOf({ errorKind, reason }: Failure, atMs: number): FailedInspection {
  return { kind: "failed", reason, atMs, isUnanswered: errorKind === "timeout" || errorKind === "unreachable" };
}

/**
 * Returns what is known about an image after a failed inspection or pull. If the registry is unreachable, an image
 * that is already present is used. Returns undefined if Docker itself was unreachable.
 */
export function imageInspectionAfterFailure(
  previous: ImageInspection | undefined,
  { kind, image }: { readonly kind: "inspectImage" | "pull"; readonly image: string },
  outcome: Failure,
  nodeName: string,
  nowMs: number,
): ImageInspection | undefined {
  if (outcome.errorKind === "unreachable") return undefined;
  if (previous?.kind === "present" && (outcome.errorKind === "registry_unreachable" || outcome.errorKind === "timeout"))
    return { ...previous, pulledAtMs: nowMs };
  if (kind === "inspectImage" && outcome.errorKind === "timeout") return failedInspectionOf(outcome, nowMs);
  const reason = pullFailureReason(image, outcome, nodeName);
  return { kind: "failed", reason, atMs: nowMs, cause: pullFailureCause(outcome) };
}

function pullFailureCause({ errorKind, reason }: Failure): TaskFailureCause {
  if (errorKind === "image_not_found" || errorKind === "registry_denied") return "image_unknown";
  // On a full disk, another image would not help.
  return NO_SPACE_PATTERN.test(reason) ? "container_start" : "image_pull";
}

function pullFailureReason(image: string, outcome: Failure, nodeName: string): string {
  switch (outcome.errorKind) {
    case "image_not_found":
      if (image.includes("@"))
        return `image ${image} was not found: its registry may have deleted this digest, and no other node has supplied it. Push it again, or deploy the tag's current image with \`davit deploy --pull\``;
      return `image ${image} was not found: check its name and tag, or push it`;
    case "wrong_platform": {
      const platform = /no matching manifest for (\S+)/.exec(outcome.reason)?.[1];
      return `image ${splitDigest(image).name} is not built for ${platform === undefined ? "" : `${platform}, `}the architecture of ${nodeName}: use an image that is, or name its architecture with 'platform' so that it runs on a matching node`;
    }
    case "registry_denied":
      return `image ${image}: its registry refused (${outcome.reason}); it does not exist there, or needs \`davit registry login\``;
    case "registry_unreachable":
      return `image ${image} is not on ${nodeName}, and cannot be pulled: ${outcome.reason}`;
    default:
      return withDiskFullPrefix(outcome.reason);
  }
}

/**
 * If the reason mentions a full disk, repeats that at the start. Docker mentions it only at the end of a long message,
 * which the CLI's tables truncate.
 */
function withDiskFullPrefix(reason: string): string {
  return NO_SPACE_PATTERN.test(reason) ? `the node's disk is full: ${reason}` : reason;
}

// Names the service that has grown most in a problem about a node's disk or memory, with a command that helps. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { formatBytes } from "../base/format-bytes.ts";
import { type DiskGrowth, describeFiles, type NodeGrowth } from "../model/nodes/growth.ts";
import { isJobMode } from "../model/services/service-spec.ts";
import type { State } from "../model/world.ts";
import { createProblem, type ProblemDetails, subjectOf } from "./problem.ts";

/** A task that was ended for its memory starts again, and looks healthy until its next leak has grown. */
const MEMORY_WARNING_MS = 86_400_000;
const LIMIT_ADVICE = "set deploy.resources.limits.memory for it";

/** Returns other problems as they are. */
export function withGrowth(problem: ProblemDetails, { disk, memory }: NodeGrowth = {}): ProblemDetails {
  const naming = (service: string, size: string, remedy: string): ProblemDetails => ({
    ...problem,
    reason: `${problem.reason}. ${service} has grown most: ${size}`,
    remedy,
  });
  if (problem.kind === "node_disk_low" && disk !== undefined)
    return naming(disk.service, `${describePlace(disk)} ${formatBytes(disk.bytes)}`, diskRemedy(disk));
  if (problem.kind !== "node_memory_low" || memory === undefined) return problem;
  const remedy = `Run \`davit service restart ${memory.service}\` to free its memory. Then ${LIMIT_ADVICE}, or add memory.`;
  return naming(memory.service, `it uses ${formatBytes(memory.bytes)}`, remedy);
}

function describePlace({ kind, name }: DiskGrowth): string {
  if (kind === "container") return "its container's own files take";
  return kind === "volume" ? `its volume ${name} takes` : `its folder ${JSON.stringify(name)} takes`;
}

function diskRemedy({ service, kind, name, files = [] }: DiskGrowth): string {
  const stop = `\`davit stop ${service}\` ends the growth.`;
  if (kind === "folder") return `Delete files there, or enlarge the disk. ${stop}`;
  if (kind === "volume")
    return `Delete files there, enlarge the disk, or move the data to another node with \`davit volume move ${name}\`. ${stop}`;
  const largest = files.length === 0 ? "" : `, such as ${describeFiles(files)}`;
  return `Run \`davit service restart ${service}\`. That deletes the container's own files${largest}, but none in a volume.`;
}

/** Reports the services whose tasks have used up a host's memory since their last update or restart. */
export function memoryProblems(state: State, nowMs: number): readonly ClusterProblem[] {
  const problems = new Map<string, ClusterProblem>();
  for (const { id, failureCause, failureHistory } of state.taskStatus.values()) {
    if (failureCause !== "host_memory" || nowMs - (failureHistory?.atMs.at(-1) ?? 0) >= MEMORY_WARNING_MS) continue;
    const task = state.task.get(id);
    const service = task && state.service.get(task.serviceId);
    if (task === undefined || service === undefined || isJobMode(service.mode)) continue;
    if (task.specVersion !== service.version || task.forceUpdateCount !== service.forceUpdateCount) continue;
    const details: ProblemDetails = {
      kind: "service_out_of_memory",
      severity: "warning",
      summary: `has used up the memory of ${state.node.get(task.nodeId ?? "")?.name ?? "its node"}`,
      reason: failureHistory?.cause === "host_memory" ? failureHistory.reason : "its task was ended for that",
      remedy: `If it leaks, ${LIMIT_ADVICE}. Otherwise add memory. \`davit service restart ${service.name}\` ends this warning.`,
    };
    problems.set(service.id, createProblem(subjectOf("service", service), details));
  }
  return [...problems.values()];
}

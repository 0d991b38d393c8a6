// Collects what is needed to read a container's log. If the OOM killer ended a serverless function, the log gets a
// last line with that reason, because the function cannot write it.

import type { TaskAssignment } from "#core/model/assignments.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { ObservedContainer } from "../plan/base/types.ts";
import { exitReason } from "../plan/reasons.ts";
import type { ContainerLogSource } from "./container-lines.ts";
import type { LogLine } from "./log-lines.ts";

export async function containerLogSource(
  engine: ContainerEngine,
  container: ObservedContainer,
  assignment: TaskAssignment | undefined,
): Promise<ContainerLogSource> {
  const tty = (container.tty ?? (await engine.inspectContainer(container.id))?.tty) === true;
  const finalLine = oomKillLine(container, assignment);
  const { id: containerId, logPath } = container;
  return { containerId, tty, ...(logPath !== undefined && { logPath }), ...(finalLine !== undefined && { finalLine }) };
}

export function oomKillLine(container: ObservedContainer, assignment: TaskAssignment | undefined): LogLine | undefined {
  const { oomKilled, finishedAtMs } = container;
  if (assignment === undefined || !isServerlessFunction(assignment.container)) return undefined;
  if (oomKilled !== true || finishedAtMs === undefined) return undefined;
  const at = new Date(finishedAtMs).toISOString();
  return { stream: "stderr", at, text: `davit: ${exitReason(container, assignment)}` };
}

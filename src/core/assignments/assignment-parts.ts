// Selects the sections to send in the next frame of a node's assignments (the tasks that it must run). An update that
// is too large for one frame is split into parts. Each part is an ordinary update, so agents of all versions understand
// it. Pure.

import type { TaskId } from "../base/ids.ts";
import { jsonBytes } from "../base/sizes.ts";
import type { Assignments, AssignmentSection } from "../model/assignments.ts";
import type { TaskStatus } from "../model/records.ts";
import { MAX_SECTION_BYTES, ASSIGNMENTS_PART_BYTES } from "../protocol/frames.ts";
import { stateRank } from "./merge-status.ts";

export type SizedSection = {
  readonly key: string;
  readonly section: Assignments["sections"][string];
  readonly bytes: number;
};

export type AssignmentsPart = {
  /** The sections that the agent must add or replace. */
  readonly sections: Assignments["sections"];
  /** The last reported status of the tasks in `sections`; empty unless `statusOf` was given. */
  readonly lastKnownStatuses: Readonly<Record<string, TaskStatus>>;
  readonly bytes: number;
  readonly isLast: boolean;
};

/**
 * Selects as many of the unsent sections as fit, and at least one. Pass `statusOf` if the agent has no assignments yet.
 * Such an agent accepts statuses only in the first part, so that part is as large as a frame allows.
 */
export function nextAssignmentsPart(
  unsentSections: readonly SizedSection[],
  statusOf?: (taskId: TaskId) => TaskStatus | undefined,
): AssignmentsPart {
  const maxBytes = statusOf === undefined ? ASSIGNMENTS_PART_BYTES : MAX_SECTION_BYTES;
  const ranked = unsentSections.map((sized) => {
    const { content } = sized.section;
    const status = content.kind === "task" ? statusOf?.(content.taskId) : undefined;
    return { ...sized, status, rank: sendOrderOf(content, status) };
  });
  const sections: Record<string, Assignments["sections"][string]> = {};
  const knownStatuses: Record<string, TaskStatus> = {};
  let bytes = 0;
  for (const { key, section, status, bytes: sectionBytes } of ranked.toSorted((a, b) => a.rank - b.rank)) {
    const addedBytes = key.length + sectionBytes + (status === undefined ? 0 : key.length + jsonBytes(status));
    if (bytes > 0 && bytes + addedBytes > maxBytes)
      return { sections, lastKnownStatuses: knownStatuses, bytes, isLast: false };
    bytes += addedBytes;
    sections[key] = section;
    if (status !== undefined) knownStatuses[status.id] = status;
  }
  return { sections, lastKnownStatuses: knownStatuses, bytes, isLast: true };
}

/** Sections with lower values are sent first. */
function sendOrderOf(content: AssignmentSection, status: TaskStatus | undefined): number {
  // Send the node section last. An agent touches no container until it has this section, so it cannot remove containers
  // whose tasks arrive in a later part.
  if (content.kind === "node") return 3;
  // Send registry logins first, because a task may need one to pull its image.
  if (content.kind === "logins") return 0;
  // Send terminated tasks early: without its status, a finished job would run again.
  const hasEnded = status !== undefined && stateRank(status.state) > stateRank("running");
  return hasEnded || content.desired !== "running" ? 1 : 2;
}

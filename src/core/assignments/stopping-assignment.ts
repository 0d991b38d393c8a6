// Builds the assignment of a task that must stop. An assignment tells a node how to run a task. The node will create no
// more containers for this task, so most of the specification is omitted. This way even a task that is too large to
// send can be stopped and removed. Pure.

import { jsonBytes } from "../base/sizes.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import { MAX_SECTION_BYTES } from "../protocol/frames.ts";

/** Keeps what a container needs until it has stopped: its stop hooks, its files and secrets, and its DNS settings. */
export function stoppingAssignment(assignment: TaskAssignment): TaskAssignment {
  const { entrypoint: _entrypoint, command: _command, postStart: _postStart, ...container } = assignment.container;
  const trimmedAssignment: TaskAssignment = { ...assignment, container: { ...container, env: {}, labels: {} } };
  return jsonBytes(trimmedAssignment) > MAX_SECTION_BYTES ? minimalAssignment(assignment) : trimmedAssignment;
}

/**
 * Builds the smallest valid assignment. It is used for a task that was too large to ever be sent, and so has no
 * container.
 */
function minimalAssignment(assignment: TaskAssignment): TaskAssignment {
  const { image, pullPolicy, stopGraceMs } = assignment.container;
  return {
    ...assignment,
    container: { image, pullPolicy, stopGraceMs, env: {}, labels: {}, mounts: [], runtime: {} },
    health: { ...assignment.health, probe: { kind: "none" } },
    volumes: [],
  };
}

// Builds the assignment of a task that must stop. Its node will create no more containers for it, so most of the
// specification is omitted. This way even a task that is too large to send can be stopped and removed. Pure.

import type { TaskWork } from "../model/work.ts";
import { MAX_SECTION_BYTES } from "../protocol/frames.ts";
import { jsonBytes } from "../protocol/sizes.ts";

/** Keeps what a container needs until it has stopped: its stop hooks, its files and secrets, and its DNS settings. */
export function stoppingWork(work: TaskWork): TaskWork {
  const { entrypoint: _entrypoint, command: _command, postStart: _postStart, ...container } = work.container;
  const stopping: TaskWork = { ...work, container: { ...container, env: {}, labels: {} } };
  return jsonBytes(stopping) > MAX_SECTION_BYTES ? smallestWork(work) : stopping;
}

/** For a task that was too large to ever be sent, and so has no container. */
function smallestWork(work: TaskWork): TaskWork {
  const { image, pullPolicy, stopGraceMs } = work.container;
  return {
    ...work,
    container: { image, pullPolicy, stopGraceMs, env: {}, labels: {}, mounts: [], runtime: {} },
    health: { ...work.health, probe: { kind: "none" } },
    volumes: [],
  };
}

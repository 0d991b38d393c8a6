// Divides a container's log among the attempts that have run in it. Docker keeps one log for all starts of a container,
// so each attempt has the lines from its own start until the next. Has no side effects.

import { toLogTime } from "#core/logs/line-filter.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { AttemptLog } from "#core/protocol/log-calls.ts";
import { awaitsRestart } from "../plan/base/restarted-container.ts";
import { attemptOf, type ObservedContainer, type TaskRun } from "../plan/base/types.ts";
import { logMetadataOf } from "./archive-files.ts";

/** What the agent still knows about a container's task. */
export type LoggedTask = { readonly assignment?: TaskAssignment | undefined; readonly run?: TaskRun | undefined };

/** From `sinceMs` up to, but without, `untilMs`. Both are absent for a container that has started once. */
export type LogPeriod = { readonly sinceMs?: number; readonly untilMs?: number };

export type LogPart = LogPeriod & { readonly log: AttemptLog };

/** Returns the parts of the container's log, oldest first. Each line belongs to exactly one. */
export function logPartsOf(container: ObservedContainer, run: TaskRun | undefined): readonly LogPart[] {
  const first = logMetadataOf(container);
  const listed = (run?.restarts ?? []).filter((restart) => restart.container === attemptOf(container));
  const restarts = run !== undefined && awaitsRestart(run, container) ? listed.slice(0, -1) : listed;
  if (restarts.length === 0) return [{ log: first }];
  const { createdAtMs = 0 } = container;
  return [undefined, ...restarts].map((restart, index) => {
    const { attempt = first.attempt, sinceMs } = restart ?? {};
    const untilMs = restarts[index]?.sinceMs;
    const log = { ...first, attempt, startedAtMs: sinceMs ?? createdAtMs };
    return {
      log: untilMs === undefined ? log : { ...log, lastLineAtMs: untilMs },
      ...(sinceMs !== undefined && { sinceMs }),
      ...(untilMs !== undefined && { untilMs }),
    };
  });
}

/** Returns a function that tells whether a line's time lies before (-1), in (0) or after (1) the period. */
export function periodComparer({ sinceMs, untilMs }: LogPeriod): (line: { readonly at: string }) => -1 | 0 | 1 {
  const since = sinceMs === undefined ? "" : toLogTime(sinceMs);
  const until = untilMs === undefined ? undefined : toLogTime(untilMs);
  return ({ at }) => {
    if (at < since) return -1;
    return until !== undefined && at >= until ? 1 : 0;
  };
}

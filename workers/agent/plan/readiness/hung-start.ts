// Decides whether a container with data hangs, if its health check fails from its start. A database may take hours to
// recover, and each restart would begin that again. So the time alone does not decide, but what the program does. Pure.

import { QUOTE_OUTPUT } from "#core/facts/services/quoted-output.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { WorkCounters } from "../../host/process-tree.ts";
import type { ObservedContainer, PlanInput, StartWatch, TaskRun } from "../base/types.ts";
import type { Health } from "./health.ts";

const MINUTE_MS = 60_000;
/** A program that only waits, or answers its check, stays below these amounts in a minute. */
const MIN_WORK = { cpuMs: 1_000, bytes: 512 * 1024 };
const MAX_IDLE_MINUTES = 3;
/** An endless loop uses the processor too, and may write a log. A recovery that takes longer needs the disk. */
const MAX_MINUTES_WITHOUT_DISK_WORK = 60;

/** Turns the health of a hung container into "unhealthy". The first start of a version is never stopped. */
export function watchFailingStart(
  { nowMs, readWork }: Pick<PlanInput, "nowMs" | "readWork">,
  { hasVersionWorked }: TaskAssignment,
  { pid }: ObservedContainer,
  current: { readonly run: TaskRun; readonly health: Health },
): typeof current {
  const { run, health } = current;
  if (health.kind !== "pending" || health.output === undefined || pid === undefined) return current;
  if (hasVersionWorked !== true && run.hasPassedCheckBefore !== true) return current;
  const last = run.startWatch;
  const isDue = last === undefined || nowMs < last.atMs || nowMs >= last.atMs + MINUTE_MS;
  const watch = isDue ? afterMinute(last, readWork?.(pid), nowMs) : last;
  if (watch === undefined) return current;
  const hang = describeHang(watch);
  if (hang !== undefined) return { run, health: { kind: "unhealthy", output: `${health.output}; ${hang}` } };
  const reason = `${QUOTE_OUTPUT.failingCheck(health.output)}; it may be recovering its data, and is restarted if it stays idle for ${MAX_IDLE_MINUTES} minutes`;
  return {
    run: watch === last ? run : { ...run, startWatch: watch },
    health: { ...health, reason, wakeAtMs: watch.atMs + MINUTE_MS },
  };
}

/** Minutes are counted, not computed, because the clock of a host that has just booted can jump. */
function afterMinute(
  last: StartWatch | undefined,
  work: WorkCounters | undefined,
  atMs: number,
): StartWatch | undefined {
  if (work === undefined) return undefined;
  if (last === undefined) return { atMs, work, idleMinutes: 0, minutesWithoutDiskWork: 0 };
  // A counter can fall when a process ends.
  const change = (name: keyof WorkCounters): number => Math.abs(work[name] - last.work[name]);
  const isIdle = change("diskBytes") === 0 && change("cpuMs") < MIN_WORK.cpuMs && change("readBytes") < MIN_WORK.bytes;
  return {
    atMs,
    work,
    idleMinutes: isIdle ? last.idleMinutes + 1 : 0,
    minutesWithoutDiskWork: change("diskBytes") < MIN_WORK.bytes ? last.minutesWithoutDiskWork + 1 : 0,
  };
}

function describeHang({ idleMinutes, minutesWithoutDiskWork }: StartWatch): string | undefined {
  if (idleMinutes >= MAX_IDLE_MINUTES) return `the program was idle for ${idleMinutes} minutes`;
  return minutesWithoutDiskWork >= MAX_MINUTES_WITHOUT_DISK_WORK
    ? `the program hardly used the disk for ${minutesWithoutDiskWork} minutes`
    : undefined;
}

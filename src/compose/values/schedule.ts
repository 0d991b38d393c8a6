// Reads the schedule of a job or of backups.

import { DavitError } from "#core/base/errors.ts";
import type { JobSchedule, NextRunTime } from "#core/model/services/job.ts";
import { type ComposeNode, get, type SourceLocation } from "../tree/node.ts";
import { X_DAVIT_PATH } from "./key-row.ts";
import type { ComposeReader } from "./reader.ts";

const DEFAULT_TIMEZONE = "UTC";

type ScheduleContext = { readonly reader: ComposeReader; readonly nextRunTime: NextRunTime };

/** Reads a cron expression such as "0 3 * * *", or a mapping {cron, timezone}. */
export function readSchedule(
  context: ScheduleContext,
  node: ComposeNode,
  path: string,
  pattern = `${X_DAVIT_PATH}.schedule`,
): JobSchedule | undefined {
  const { reader } = context;
  const map = node.kind === "map" ? reader.section(node, path, pattern) : undefined;
  const cronNode = map === undefined ? node : get(map, "cron");
  if (cronNode === undefined) return reader.reportProblem(node.at, path, 'lacks cron, such as "0 3 * * *"');
  const cron = reader.text(cronNode, map === undefined ? path : `${path}.cron`)?.trim();
  const timezone = reader.text(get(map, "timezone"), `${path}.timezone`) ?? DEFAULT_TIMEZONE;
  if (cron === undefined) return undefined;
  checkScheduleFires(context, cronNode.at, path, { cron, timezone });
  return { cron, timezone };
}

function checkScheduleFires(
  { reader, nextRunTime }: ScheduleContext,
  at: SourceLocation,
  path: string,
  schedule: JobSchedule,
): void {
  try {
    if (nextRunTime(schedule, 0) === undefined)
      reader.reportProblem(at, path, `'${schedule.cron}' never fires: there is no such date`);
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    reader.reportProblem(at, path, `${error.message}${error.hint === undefined ? "" : `; ${error.hint}`}`);
  }
}

// Converts the schedule of a job to the fields of a CronJob. Pure.

import type { ConcurrencyPolicy } from "#core/model/services/job.ts";
import type { ServiceContext } from "./base/context.ts";
import { type ManifestFields, toSeconds } from "./base/manifest.ts";

const CONCURRENCY: Readonly<Record<ConcurrencyPolicy, string>> = {
  forbid: "Forbid",
  allow: "Allow",
  replace: "Replace",
};
/** The interval at which Kubernetes checks schedules. A shorter starting deadline could miss runs. */
const CHECK_INTERVAL_S = 10;
/** Cron syntax that the export cannot pass to Kubernetes: last day (L), nearest weekday (W), nth weekday (#) and ?. */
const UNSUPPORTED_SYNTAX = /[#?]|(^|[\s,\d])L|\dW/i;
const CRON_FIELD_COUNT = 5;
/** The placeholder schedule of a suspended CronJob, which the user has to replace. */
const PLACEHOLDER_SCHEDULE = "0 0 1 1 *";

/** Returns undefined for a job without a schedule. */
export function scheduleOf({ spec, addNote }: ServiceContext): ManifestFields | undefined {
  const { job } = spec;
  if (job !== undefined && job.after.length > 0)
    addNote(
      "x-davit.after",
      `${job.after.join(", ")}: Kubernetes cannot run a job after others: it runs at once`,
      "use a workflow engine, or wait in an initContainer",
    );
  if (job?.schedule === undefined) return undefined;
  const { cron, timezone } = job.schedule;
  const fields = cron.trim().split(/\s+/);
  if (fields.length > CRON_FIELD_COUNT)
    addNote(
      "x-davit.schedule",
      `'${cron}': Kubernetes has no seconds: it runs at the full minute`,
      "remove the seconds field",
    );
  const expression = [...fields.slice(-CRON_FIELD_COUNT, -1), normalizeWeekdays(fields.at(-1) ?? "")].join(" ");
  const isSupported = fields.length >= CRON_FIELD_COUNT && !UNSUPPORTED_SYNTAX.test(expression);
  const ianaName = ianaTimeZone(timezone);
  if (ianaName === undefined)
    addNote(
      "x-davit.schedule",
      `Kubernetes has no time zone '${timezone}': the CronJob is suspended`,
      "write a name such as Asia/Kolkata",
    );
  if (!isSupported)
    addNote(
      "x-davit.schedule",
      `'${cron}' is not a schedule that Kubernetes can read: the CronJob is suspended`,
      "write it with numbers, * , - and /",
    );
  return {
    schedule: isSupported ? expression : PLACEHOLDER_SCHEDULE,
    timeZone: ianaName,
    suspend: isSupported && ianaName !== undefined ? undefined : true,
    concurrencyPolicy: CONCURRENCY[job.overlap],
    startingDeadlineSeconds: Math.max(CHECK_INTERVAL_S, toSeconds(job.startingDeadlineMs)),
    successfulJobsHistoryLimit: job.keptRuns,
    failedJobsHistoryLimit: job.keptRuns,
  };
}

const WEEKDAYS = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/**
 * Rewrites `7` and ranges that end on Sunday as lists of days, because Kubernetes accepts only 0 as Sunday's number.
 */
function normalizeWeekdays(field: string): string {
  const parts = field.split(",").flatMap((part) => {
    const match = /^(?:(\d|[a-z]{3})-)?(7|sun)(?:\/(\d+))?$/i.exec(part);
    if (match === null || /^sun(\/|$)/i.test(part)) return [part];
    const [, from = "7", , step = "1"] = match;
    const first = /\d/.test(from) ? Number(from) : WEEKDAYS.indexOf(from.toUpperCase());
    const days = [0, 1, 2, 3, 4, 5, 6, 7].filter((day) => day >= first && (day - first) % Number(step) === 0);
    return days.map((day) => String(day % 7));
  });
  return [...new Set(parts)].join(",");
}

/** Returns the time zone's exact name in the IANA database, as Kubernetes requires, or undefined if it has none. */
function ianaTimeZone(timezone: string): string | undefined {
  const name = new Intl.DateTimeFormat("en-US", { timeZone: timezone }).resolvedOptions().timeZone;
  const offset = /^([+-])(\d\d):(\d\d)$/.exec(name);
  if (offset === null) return name;
  // The IANA database has names only for whole-hour offsets, and reverses their sign: +02:00 is Etc/GMT-2.
  return offset[3] === "00" ? `Etc/GMT${offset[1] === "+" ? "-" : "+"}${Number(offset[2])}` : undefined;
}

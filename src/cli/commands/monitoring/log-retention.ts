// Defines `davit log-retention`, which shows and changes how long nodes keep the logs of removed containers.

import { buildCommand } from "@stricli/core";
import { parseBytes } from "#compose/values/values.ts";
import { parseDurationMs } from "#core/base/duration.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { isRetentionEnabled, type LogRetention } from "#core/model/nodes/log-retention.ts";
import { type CliContext, JSON_FLAG, printJson, printResult } from "../../base/context.ts";
import { parsedFlag } from "../../base/flags.ts";

/** The smallest size limit, apart from 0. A user who gives a smaller size has probably forgotten the unit. */
const MIN_BYTES = 64 * 1024;
const TIME_UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
] as const;

type RetentionFlags = { readonly maxAge?: number; readonly maxSize?: number; readonly json: boolean };

export const logRetentionCommand = buildCommand<RetentionFlags, [], CliContext>({
  docs: {
    brief: "show or change how long the logs of removed containers are kept",
    fullDescription:
      "Before a node removes a container, it saves the container's log, compressed. Without flags, this command shows the limits; by default they are 7 days and 200 MiB per node. Logs never use more than 5 % of a node's free disk space. Lower limits delete logs at once, and a limit of 0 deletes all saved logs and turns saving off.",
  },
  parameters: {
    flags: {
      maxAge: parsedFlag(
        "DURATION",
        parseAge,
        "keep a log for this long after its container was removed, such as 12h or 30d",
      ),
      maxSize: parsedFlag("SIZE", parseSize, "the disk space for these logs on each node, such as 500MB or 2GB"),
      json: JSON_FLAG,
    },
  },
  async func({ maxAge, maxSize, json }) {
    const client = await this.client();
    const body = {
      ...(maxAge !== undefined && { maxAgeMs: maxAge }),
      ...(maxSize !== undefined && { maxBytes: maxSize }),
    };
    const retention = await (Object.keys(body).length === 0
      ? client("GET /v1/log-retention")
      : client("PATCH /v1/log-retention", { body }));
    if (json) printJson(this, retention);
    else printResult(this, describeRetention(retention));
  },
});

function describeRetention(retention: LogRetention): string {
  const { maxAgeMs, maxBytes } = retention;
  if (!isRetentionEnabled(retention)) {
    const flags = [maxAgeMs === 0 ? " --max-age 7d" : "", maxBytes === 0 ? " --max-size 200MB" : ""].join("");
    return `nodes keep no logs of removed containers; to turn this on: \`davit log-retention${flags}\``;
  }
  const [unit, unitMs] = TIME_UNITS.find(([, ms]) => maxAgeMs % ms === 0) ?? ["s", 1_000];
  return `nodes keep the logs of removed containers for ${maxAgeMs / unitMs} ${unit}, and at most ${formatBytes(maxBytes)} each`;
}

function parseAge(text: string): number {
  const ms = text === "0" ? 0 : parseDurationMs(text);
  if (ms === undefined)
    throw new DavitError("invalid_input", `'${text}' is not a duration: write 12h or 30d, or 0 to keep no logs`);
  return Math.round(ms);
}

function parseSize(text: string): number {
  const bytes = parseBytes(text);
  if (bytes === undefined || (bytes > 0 && bytes < MIN_BYTES))
    throw new DavitError(
      "invalid_input",
      `'${text}' is not a size of 64KB or more: write 500MB or 2GB, or 0 to keep no logs`,
    );
  return bytes;
}

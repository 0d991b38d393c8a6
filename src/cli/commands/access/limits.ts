// Defines `davit limits`, which shows the limits and the usage of stacks and tokens. An admin can change the limits.

import { buildCommand } from "@stricli/core";
import { parseBytes } from "#compose/values/values.ts";
import type { LimitsView } from "#contract/access/limits.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatAmount, LIMIT_NAMES, type LimitName, LIMITS } from "#core/model/access/limits.ts";
import { type CliContext, JSON_FLAG, printJson, printResult } from "../../base/context.ts";
import { stringFlag } from "../../base/flags.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

/** The smallest size limit, apart from 0. A user who gives a smaller size has probably forgotten the unit. */
const MIN_BYTES = 1024;

type NewLimit = number | "default";
type Flags = { readonly [Name in LimitName]?: NewLimit } & { readonly stack?: string; readonly json: boolean };

export const limits = buildCommand<Flags, [], CliContext>({
  docs: {
    brief: "show or change the limits of stacks and tokens",
    fullDescription:
      "Shows the limits, and the stack or token that uses the most of each. An admin changes them for one stack with --stack, or else for all stacks. The value 'default' removes a setting. A lower limit stops and deletes nothing: a stack above it only cannot grow.",
  },
  parameters: {
    flags: {
      stack: stringFlag("STACK", "only this stack, or the stacks of a pattern such as 'shop-pr-*'"),
      tasks: limitFlag("tasks", "the replicas of all services of a stack"),
      ports: limitFlag("ports", "the published ports of a stack"),
      routes: limitFlag("routes", "the ingress routes of a stack, together with their users"),
      rules: limitFlag("rules", "the firewall rules and DNS entries that a stack adds to each node"),
      volumes: limitFlag("volumes", "the volumes of a stack"),
      specifications: limitFlag("specifications", "the size of a stack's settings, configs and secrets"),
      images: limitFlag("images", "the size of the images that the cluster stores for a stack"),
      uploads: limitFlag("uploads", "the size of a token's uploaded layers that belong to no image yet"),
      cpus: limitFlag("cpus", "the CPUs that the tasks of a stack reserve"),
      memory: limitFlag("memory", "the memory that the tasks of a stack reserve"),
      json: JSON_FLAG,
    },
  },
  async func({ stack, json, ...newLimits }) {
    const client = await this.client();
    const query = stack === undefined ? {} : { stack };
    const changes = LIMIT_NAMES.flatMap((name) => {
      const limit = newLimits[name];
      return limit === undefined ? [] : [[name, limit === "default" ? null : limit] as const];
    });
    const view = await (changes.length === 0
      ? client("GET /v1/limits", query)
      : client("PATCH /v1/limits", { ...query, body: Object.fromEntries(changes) }));
    if (json) printJson(this, view);
    else printResult(this, renderLimits(view, tableWidth(this)));
  },
});

function limitFlag(name: LimitName, brief: string) {
  const placeholder = LIMITS[name].unit === "bytes" ? "SIZE" : "N";
  const parse = (text: string): NewLimit => parseLimit(name, text);
  return { kind: "parsed", parse, optional: true, brief, placeholder } as const;
}

function parseLimit(name: LimitName, text: string): NewLimit {
  if (text === "default") return text;
  if (LIMITS[name].unit === "count") {
    if (/^\d{1,9}$/.test(text)) return Number(text);
    throw new DavitError("invalid_input", `'${text}' is not a limit: write a whole number, or default`);
  }
  const bytes = parseBytes(text);
  if (bytes !== undefined && (bytes === 0 || bytes >= MIN_BYTES)) return bytes;
  throw new DavitError("invalid_input", `'${text}' is not a size of 1KB or more: write 64MB or 100GB, or default`);
}

function renderLimits(view: LimitsView, width?: number): string {
  const rows = view.limits.map(({ name, limit, used, usedBy = "-" }) => [
    name,
    formatAmount(name, limit),
    formatAmount(name, used),
    usedBy,
  ]);
  const settings = view.settings.map(
    ({ stack = "all stacks", name, limit }) => `set for ${stack}: ${name} ${formatAmount(name, limit)}`,
  );
  return [renderTable(["NAME", "LIMIT", "USED", "BY"], rows, width), ...settings].join("\n");
}

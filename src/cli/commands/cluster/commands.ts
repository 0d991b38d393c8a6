// Defines the cluster-wide commands `up`, `rebalance`, `events` and `version`.

import { buildCommand } from "@stricli/core";
import type { EventView, VersionView } from "#contract/cluster/system.ts";
import type { RebalanceView } from "#contract/services/tasks.ts";
import { parseDurationMs } from "#core/base/duration.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import { Consent, YES_FLAG } from "../../base/consent.ts";
import {
  type CliContext,
  JSON_FLAG,
  printTargetCluster,
  printInfo,
  printResult,
  printVerbatim,
  printJson,
} from "../../base/context.ts";
import { booleanFlag, parsedFlag, stringFlag } from "../../base/flags.ts";
import { toSafeJson, toSingleLine } from "../../base/sanitize.ts";
import { parseLocalTimeMs } from "../../base/times.ts";
import { parseTime } from "../../operations/logs/flags.ts";
import { WAIT_FLAGS, type WaitFlags, waitUnlessDetached } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

/**
 * `davit up` is defined here only for the help text. For this command, the binary starts the coordinator before the
 * command line is parsed.
 */
export const up = buildCommand<Record<never, never>, [], CliContext>({
  docs: {
    brief: "start the coordinator (davit's server); to start a Compose file, use davit deploy",
    fullDescription: "Runs until it gets SIGTERM or Ctrl-C. Its options: davit up --help",
  },
  parameters: {},
  func() {
    throw new DavitError("invalid_input", "up must be the first argument", {
      hint: "write `davit up`, then its options. To start a Compose file, use `davit deploy`",
    });
  },
});

type RebalanceFlags = Omit<WaitFlags, "waitMonitor"> & {
  readonly dryRun: boolean;
  readonly yes: boolean;
  readonly json: boolean;
};

/** davit rebalance: shows which tasks would be better placed on another node, and moves them after confirmation. */
export const rebalance = buildCommand<RebalanceFlags, [], CliContext>({
  docs: {
    brief: "spread running tasks more evenly over the nodes",
    fullDescription:
      "Moves running tasks so that they are spread more evenly. Shows the plan first and asks. Each replacement starts on its new node before the old task stops. update_config.parallelism limits how many tasks of a service move at once. Constraints, affinities and volumes are respected. Ctrl-C stops the waiting; the moves continue, even if the coordinator restarts.",
  },
  parameters: {
    flags: {
      dryRun: booleanFlag("show the plan, change nothing"),
      yes: YES_FLAG,
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
      json: JSON_FLAG,
    },
    aliases: { y: "yes" },
  },
  func: runRebalance,
});

async function runRebalance(this: CliContext, flags: RebalanceFlags): Promise<void> {
  const client = await this.client();
  const plan = await client("POST /v1/rebalance", { dryRun: true, body: {} });
  printTargetCluster(this);
  if (flags.dryRun && flags.json) return printJson(this, plan);
  if (!flags.json) printResult(this, renderPlan(plan, tableWidth(this)));
  if (flags.dryRun || plan.moves.length === 0) return flags.json ? printJson(this, plan) : undefined;
  await new Consent(this, flags).approve("Move them?");
  const result = await client("POST /v1/rebalance", {
    body: { moves: plan.moves.map(({ taskId, nodeId }) => ({ taskId, nodeId })) },
  });
  if (flags.json) printJson(this, result);
  const services = new Map(result.moves.map((move) => [move.serviceId, { id: move.serviceId, name: move.service }]));
  await waitUnlessDetached(this, [...services.values()], { ...flags, waitMonitor: false });
}

function renderPlan({ moves, stays: unmovedServices }: RebalanceView, width?: number): string {
  const rows = moves.map(({ task, from, to, why: reason }) => [task, from, to, reason]);
  const lines =
    moves.length === 0 ? ["nothing to move: the tasks are already where the scheduler would place them"] : [];
  if (moves.length > 0) lines.push(renderTable(["TASK", "FROM", "TO", "WHY"], rows, width));
  return [...lines, ...unmovedServices.map(({ service, reason }) => `${service} stays: ${reason}`)].join("\n");
}

type EventFlags = {
  readonly follow: boolean;
  readonly since?: string;
  readonly until?: string;
  readonly type?: string;
  readonly json: boolean;
};

/** davit events: prints past events, and with -f also follows new ones. */
export const events = buildCommand<EventFlags, [], CliContext>({
  docs: { brief: "show the events of the cluster" },
  parameters: {
    aliases: { f: "follow" },
    flags: {
      follow: booleanFlag("follow new events until Ctrl-C"),
      since: parsedFlag(
        "TIME",
        parseEventStart,
        "show only events since this time, such as 12h (twelve hours ago) or 2026-01-31T12:00:00Z, or after this event number",
      ),
      until: stringFlag("TIME", "show only events before this time"),
      type: stringFlag("TYPE", "show only event types with this prefix, such as 'node.'"),
      json: booleanFlag("print each event as JSON"),
    },
  },
  func: showEvents,
});

async function showEvents(this: CliContext, flags: EventFlags): Promise<void> {
  const untilMs = parseEventEnd(flags, this.nowMs());
  const client = await this.client();
  const abort = new AbortController();
  const removeInterruptListener = this.onInterrupt(() => abort.abort());
  const options = {
    ...(flags.follow ? { reconnect: true } : { past: true as const }),
    ...(flags.since === undefined ? {} : { since: flags.since }),
    ...(flags.type === undefined ? {} : { type: flags.type }),
  };
  try {
    for await (const event of client.events(options, abort.signal))
      if (Date.parse(event.at) < untilMs) printEvent(this, event, flags.json);
  } catch (error) {
    if (!abort.signal.aborted) throw error;
  } finally {
    removeInterruptListener();
  }
}

function printEvent(context: CliContext, event: EventView, asJson: boolean): void {
  if (asJson) printVerbatim(context, toSafeJson(event));
  else printResult(context, renderEvent(event));
}

function renderEvent(event: EventView): string {
  const { seq, at, type, message } = event;
  return `${seq}  ${at}  ${type}  ${toSingleLine(`${message}${logsHint(event)}`)}`;
}

/** For the event of a crash, returns the command that shows the last lines of the crashed container. */
function logsHint({ type, subject, data = {} }: EventView): string {
  const { service, attempt } = data;
  if (type !== "task.failed" || service === undefined || attempt === undefined) return "";
  return `; its last lines: \`davit service logs ${service} --task ${subject.id.slice(0, 12)} --attempt ${attempt} --tail 50\``;
}

/**
 * Parses an event number, a duration or a time. A duration is passed on unchanged, so that the coordinator subtracts it
 * from its own current time. A time without a zone is local time.
 */
function parseEventStart(this: CliContext, text: string): string {
  // A time of day depends on this machine's time zone. The coordinator reads all other forms.
  const localMs = parseLocalTimeMs(text, this.nowMs());
  if (localMs !== undefined) return new Date(localMs).toISOString();
  if (/^\d{1,15}$/.test(text) || parseDurationMs(text) !== undefined) return text;
  // Date.parse reads a date alone as UTC, and guesses a date for almost any other text.
  const atMs = /^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(text.length === 10 ? `${text}T00:00` : text) : Number.NaN;
  if (!Number.isNaN(atMs)) return new Date(atMs).toISOString();
  throw new DavitError(
    "invalid_input",
    `'${text}' is not a duration, a time or an event number: write 12h, 2026-01-31T12:00:00Z, or a number from the first column of \`davit events\``,
  );
}

function parseEventEnd({ since = "", until, follow }: EventFlags, nowMs: number): number {
  if (until === undefined) return Infinity;
  if (follow)
    throw new DavitError("invalid_input", "--until and --follow cannot be used together", {
      hint: "leave out one of them",
    });
  // If `--since` is a time, a time of day in `--until` means its first occurrence after `--since`.
  const sinceMs = since.endsWith("Z") ? Date.parse(since) : undefined;
  return Date.parse(parseTime(until, nowMs, sinceMs));
}

/** davit version: prints the version of this program, and of the coordinator if it is reachable. */
export const version = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "show the versions of this program and of the coordinator" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const versionOrError = await this.client()
      .then((client) => client("GET /v1/version"))
      .catch(reasonOf);
    if (json) {
      return printJson(this, {
        client: packageJson.version,
        ...(typeof versionOrError === "string" ? { problem: versionOrError } : { coordinator: versionOrError }),
      });
    }
    printResult(this, `davit ${packageJson.version}`);
    if (typeof versionOrError === "string") printInfo(this, `coordinator: ${versionOrError}`);
    else printResult(this, renderCoordinator(versionOrError));
  },
});

function renderCoordinator({ version: coordinatorVersion, clusterId, addressPool }: VersionView): string {
  return `coordinator ${coordinatorVersion}, cluster ${clusterId}, containers have addresses in ${addressPool}`;
}

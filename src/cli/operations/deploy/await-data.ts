// Follows a rollback or a restore of a stack's data until the services run again, and says where the newer data is.

import type { DataRollbackView } from "#contract/services/data-rollbacks.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { inOneLine } from "#core/base/commands-in-text.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatUtcMinute } from "#core/base/format-time.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { followCommandOf } from "#core/facts/cluster/data-rollbacks.ts";
import { formatRoundedDuration } from "#core/facts/services/rollouts.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { isDetached, waitForOperation } from "../../base/poll.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import { servicesAfterChange } from "../wait/changed-services.ts";
import { type WaitFlags, waitUnlessDetached, withExpectedVersion } from "../wait/wait.ts";

const STAGE_TEXTS = {
  preparing: "restoring the backup beside the data; nothing is stopped yet",
  stopping: "stopping the stack; requests wait",
  swapping: "exchanging the data",
} as const;

export function describeBackupTime(context: CliContext, { backupAt }: DataRollbackView): string {
  const atMs = Date.parse(backupAt);
  const age = formatRoundedDuration(Math.max(1_000, Math.round((context.nowMs() - atMs) / 1_000) * 1_000));
  return `${formatUtcMinute(atMs)} (${age} ago)`;
}

export async function awaitData(context: CliContext, planned: DataRollbackView, flags: WaitFlags): Promise<void> {
  const { stack: name, restoresFrom: from, backup: backupId } = planned;
  const command = followCommandOf({ stack: name, backupId, restore: from === undefined ? undefined : { from } });
  if (flags.detach) return printInfo(context, `to follow it, run ${command} again`);
  const client = await context.client();
  const operation = from === undefined ? "the rollback" : "the restore";
  const rollback = await waitForOperation(context, {
    operation,
    progressCommand: command,
    read: () => client("GET /v1/stacks/{name}/data-rollback", { name }),
    isDone: ({ stage }) => !(stage in STAGE_TEXTS),
    describe: ({ stage, message }) => {
      const text = STAGE_TEXTS[stage as keyof typeof STAGE_TEXTS];
      return toSingleLine(message === undefined ? text : `${text}: ${message}`);
    },
    timeoutMs: Infinity,
  });
  if (rollback === undefined) return;
  if (rollback.stage === "failed")
    throw new DavitError(
      "conflict",
      `cannot ${from === undefined ? "roll back" : "restore"} the data of ${name}: ${rollback.message}`,
      {
        hint: "nothing was stopped or changed. Remove the cause, and run the command again",
      },
    );
  await waitForServices(context, rollback, await servicesAfterChange(context, name, operation), flags);
}

async function waitForServices(
  context: CliContext,
  rollback: DataRollbackView,
  services: readonly ServiceView[],
  flags: WaitFlags,
): Promise<void> {
  const { stack, items, restoresFrom } = rollback;
  const migrations = restoresFrom === stack ? (rollback.migrations ?? []) : [];
  for (const line of describeKeptData(rollback, services)) printResult(context, toSingleLine(line));
  const awaited = services.map((service) => ({
    ...withExpectedVersion(service),
    startsNoRun: isJobMode(service.mode) && !migrations.includes(service.name),
  }));
  // If a migration fails, the services that need it get no tasks, and so would never report anything.
  const { first = [], rest = [] } = Object.groupBy(awaited, ({ name }) =>
    migrations.includes(name) ? "first" : "rest",
  );
  const options = { ...flags, needsRoutes: true, rollbackCommand: false } as const;
  if (first.length > 0)
    await waitUnlessDetached(context, first, options).catch((error: unknown) => {
      printInfo(
        context,
        `the data is restored, but the services that need a migration stay stopped until it completes. \`davit stack snapshots ${stack}\` lists the other backups`,
      );
      throw error;
    });
  if (!isDetached(context)) await waitUnlessDetached(context, rest, options);
  const lost = items.filter(({ isGivenUp }) => isGivenUp === true).map(({ name }) => name);
  if (lost.length > 0)
    throw new DavitError(
      "conflict",
      `${lost.join(", ")} did not go back, because it or its node was removed or replaced meanwhile`,
      {
        hint: "see `davit volume ls`",
      },
    );
  const stopped = services.filter((service) => service.stopped === true).map(({ name }) => name);
  if (isDetached(context)) return;
  if (restoresFrom !== undefined && restoresFrom !== stack)
    printResult(
      context,
      `${stack} has the data of ${restoresFrom}, and is stopped. To start it: \`davit start -p ${stack}\``,
    );
  else if (stopped.length > 0)
    printInfo(context, `stopped services stay stopped: \`davit start ${stopped.join(" ")}\``);
  if (restoresFrom === stack)
    printResult(context, `the data of ${stack} is back at ${describeBackupTime(context, rollback)}`);
  if (restoresFrom === undefined && !services.every(isServerlessFunction))
    printInfo(
      context,
      "to stay on this version, correct the Compose file too: the next `davit deploy` applies it again",
    );
}

function describeKeptData(
  { stack, items, restoresFrom, migrations = [] }: DataRollbackView,
  services: readonly ServiceView[],
): readonly string[] {
  const kept = items.flatMap(({ keptAs, ...item }) => (keptAs === undefined ? [] : { ...item, keptAs }));
  if (kept.length === 0) return [];
  const byHand = kept.flatMap(({ kind, name, node, keptAs }) => {
    if (kind === "volume") return [];
    const move = (from: string, to: string): string => `mv -T ${quoteWord(from)} ${quoteWord(to)}`;
    if (kind === "host_folder")
      return `on ${node}, as root: ${move(name, `${keptAs}.backup`)} && ${move(keptAs, name)}`;
    return `in the Compose file, mount ${keptAs} as an external volume at ${name}`;
  });
  const uses = kept.flatMap(({ kind, keptAs }) => (kind === "volume" ? `davit volume use ${quoteWord(keptAs)}` : []));
  // A deployment starts what is stopped, so a service that has completed would run again. A migration of a restore
  // must, because the others wait for it if it fails.
  const active = services.filter(
    ({ name, mode, completed, running }) =>
      isJobMode(mode) || completed === undefined || running > 0 || migrations.includes(name),
  );
  const commands = [
    ...(active.length === 0 ? [] : [`davit stop ${active.map(({ name }) => name).join(" ")}`]),
    ...uses,
  ];
  const isRestore = restoresFrom !== undefined;
  const isFunction = !isRestore && services.every(isServerlessFunction);
  const needsDeployment = !isRestore || kept.some(({ kind }) => kind === "image_volume");
  const last = needsDeployment ? "davit deploy" : `davit start ${active.map(({ name }) => name).join(" ")}`;
  const steps =
    byHand.length === 0 && !isFunction
      ? [inOneLine([...commands, last])]
      : [inOneLine(commands), ...byHand, isFunction ? "deploy the newer code again" : inOneLine([last])];
  const keptNames = kept.map(({ keptAs }) => keptAs).join(", ");
  if (isRestore && restoresFrom !== stack) {
    const volumes = kept.flatMap(({ kind, keptAs }) => (kind === "host_folder" ? [] : quoteWord(keptAs)));
    const prune = volumes.length === 0 ? "" : `. To delete its volumes: \`davit volume prune ${volumes.join(" ")}\``;
    return [`the old data of ${stack} is kept as ${keptNames}${prune}`];
  }
  const way = steps.filter((step) => step !== "");
  return [
    `the newer data is kept as ${keptNames}`,
    ...(way.length === 1
      ? [`to return to the newer data, run: ${way.join()}`]
      : ["to return to the newer data:", ...way.map((step, at) => `${at + 1}. ${step}`)]),
    ...(isFunction || isRestore
      ? []
      : ["that needs the Compose file of the newer version, or of its fix, and its --profile flags if it has any"]),
  ];
}

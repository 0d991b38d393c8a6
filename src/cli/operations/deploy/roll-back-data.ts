// Rolls a stack back together with its data: shows what that costs, asks, waits, and says where the newer data is.

import type { DataRollbackPlanView, DataRollbackView } from "#contract/services/data-rollbacks.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { inOneLine } from "#core/base/commands-in-text.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatUtcMinute } from "#core/base/format-time.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { formatRoundedDuration } from "#core/facts/services/rollouts.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { Consent, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult, printTargetCluster } from "../../base/context.ts";
import { isDetached, waitForOperation } from "../../base/poll.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import { servicesAfterChange } from "../wait/changed-services.ts";
import { type WaitFlags, waitUnlessDetached, withExpectedVersion } from "../wait/wait.ts";
import { renderPlan } from "./render-plan.ts";

type Flags = YesFlag &
  WaitFlags & { readonly dryRun: boolean; readonly include?: readonly string[]; readonly snapshot?: string };

const STAGE_TEXTS = {
  preparing: "restoring the backup beside the data; nothing is stopped yet",
  stopping: "stopping the stack; requests wait",
  swapping: "exchanging the data",
} as const;

export async function rollBackWithData(context: CliContext, name: string, flags: Flags): Promise<void> {
  const client = await context.client();
  printTargetCluster(context);
  const body = { include: flags.include ?? [], ...optionalField("snapshot", flags.snapshot) };
  await client("GET /v1/stacks/{name}", { name });
  const plan = await client("POST /v1/stacks/{name}/data-rollback", { name, body, dryRun: true });
  if (plan.isRepeated)
    printResult(
      context,
      `${name} ${plan.rollback.stage === "done" ? "has already returned" : "is already returning"} to ${describeGoal(context, plan.rollback)}`,
    );
  else printPlan(context, plan);
  const consent = new Consent(context, flags);
  if (flags.dryRun) return await consent.require(plan.dangers);
  if (!plan.isRepeated) {
    await consent.approve("Continue?", plan.dangers);
    const request = { name, body: { ...body, backup: plan.rollback.backup } };
    await consent.send((options) => client("POST /v1/stacks/{name}/data-rollback", request, options));
  }
  if (flags.detach) return printInfo(context, `to follow it, run \`davit stack rollback ${name} --data\` again`);
  const rollback = await waitForData(context, name);
  if (rollback !== undefined) await waitForServices(context, rollback, flags);
}

function describeGoal(context: CliContext, { returnsTo, backupAt }: DataRollbackView): string {
  const atMs = Date.parse(backupAt);
  const age = formatRoundedDuration(Math.max(1_000, Math.round((context.nowMs() - atMs) / 1_000) * 1_000));
  return `deployment ${returnsTo}, and its data to ${formatUtcMinute(atMs)} (${age} ago)`;
}

function printPlan(context: CliContext, plan: DataRollbackPlanView): void {
  const { rollback, steps, warnings } = plan;
  const { stack, items } = rollback;
  printResult(context, renderPlan({ stack, steps, warnings, revision: 0, dryRun: false }));
  for (const warning of warnings) printInfo(context, toSingleLine(`warning: ${warning}`));
  printInfo(context, `${stack} returns to ${describeGoal(context, rollback)}.`);
  printInfo(
    context,
    toSingleLine(
      `Writes since then leave the application. They are kept as old data: ${items.map(({ name }) => name).join(", ")}.`,
    ),
  );
}

/** Returns undefined after Ctrl-C. */
async function waitForData(context: CliContext, name: string): Promise<DataRollbackView | undefined> {
  const client = await context.client();
  const rollback = await waitForOperation(context, {
    operation: "the rollback",
    progressCommand: `\`davit stack rollback ${name} --data\``,
    read: () => client("GET /v1/stacks/{name}/data-rollback", { name }),
    isDone: ({ stage }) => !(stage in STAGE_TEXTS),
    describe: ({ stage, message }) => {
      const text = STAGE_TEXTS[stage as keyof typeof STAGE_TEXTS];
      return toSingleLine(message === undefined ? text : `${text}: ${message}`);
    },
    timeoutMs: Infinity,
  });
  if (rollback?.stage !== "failed") return rollback;
  throw new DavitError("conflict", `cannot roll back the data of ${name}: ${rollback.message}`, {
    hint: "nothing was stopped or changed. Remove the cause, and run the command again",
  });
}

async function waitForServices(context: CliContext, rollback: DataRollbackView, flags: Flags): Promise<void> {
  const { stack, items } = rollback;
  const services = await servicesAfterChange(context, stack, "the rollback");
  for (const line of describeKeptData(rollback, services)) printResult(context, toSingleLine(line));
  const awaited = services.map((service) => ({
    ...withExpectedVersion(service),
    startsNoRun: isJobMode(service.mode),
  }));
  await waitUnlessDetached(context, awaited, { ...flags, needsRoutes: true, rollbackCommand: false });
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
  if (stopped.length > 0) printInfo(context, `stopped services stay stopped: \`davit start ${stopped.join(" ")}\``);
  if (!isDetached(context) && !services.every(isServerlessFunction))
    printInfo(
      context,
      "to stay on this version, correct the Compose file too: the next `davit deploy` applies it again",
    );
}

function describeKeptData({ items }: DataRollbackView, services: readonly ServiceView[]): readonly string[] {
  const kept = items.flatMap(({ keptAs, ...item }) => (keptAs === undefined ? [] : { ...item, keptAs }));
  if (kept.length === 0) return [];
  const byHand = kept.flatMap(({ kind, name, node, keptAs }) => {
    if (kind === "volume") return [];
    if (kind === "host_folder") return `on ${node}, put ${keptAs} in the place of ${name}`;
    return `in the Compose file, mount ${keptAs} as an external volume at ${name}`;
  });
  const uses = kept.flatMap(({ kind, keptAs }) => (kind === "volume" ? `davit volume use ${quoteWord(keptAs)}` : []));
  // A deployment starts what is stopped, so a service that has completed would run again.
  const active = services.filter(
    ({ mode, completed, running }) => isJobMode(mode) || completed === undefined || running > 0,
  );
  const commands = [
    ...(active.length === 0 ? [] : [`davit stop ${active.map(({ name }) => name).join(" ")}`]),
    ...uses,
  ];
  const isFunction = services.every(isServerlessFunction);
  const steps =
    byHand.length === 0 && !isFunction
      ? [inOneLine([...commands, "davit deploy"])]
      : [inOneLine(commands), ...byHand, isFunction ? "deploy the newer code again" : "`davit deploy`"];
  return [
    `the newer data is kept as ${kept.map(({ keptAs }) => keptAs).join(", ")}`,
    `to return to the newer data, run: ${steps.filter((step) => step !== "").join("; then ")}`,
    ...(isFunction
      ? []
      : ["that needs the Compose file of the newer version, or of its fix, and its --profile flags if it has any"]),
  ];
}

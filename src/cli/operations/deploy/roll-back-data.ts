// Rolls a stack back together with its data: shows what that costs, asks, and waits.

import type { DataRollbackPlanView, DataRollbackView } from "#contract/services/data-rollbacks.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { Consent, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult, printTargetCluster } from "../../base/context.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import type { WaitFlags } from "../wait/wait.ts";
import { awaitData, describeBackupTime } from "./await-data.ts";
import { renderPlan } from "./render-plan.ts";

type Flags = YesFlag &
  WaitFlags & { readonly dryRun: boolean; readonly include?: readonly string[]; readonly snapshot?: string };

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
  await awaitData(context, plan.rollback, flags);
}

function describeGoal(context: CliContext, rollback: DataRollbackView): string {
  return `deployment ${rollback.returnsTo}, and its data to ${describeBackupTime(context, rollback)}`;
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

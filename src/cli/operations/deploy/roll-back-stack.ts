// Rolls a stack back to its last good deployment, asks for consent where that goes further than one step, and waits.

import type { DeployView } from "#contract/services/stacks.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import type { YesFlag } from "../../base/consent.ts";
import { askYesNo, type CliContext, printInfo, printResult, printTargetCluster } from "../../base/context.ts";
import { servicesAfterChange } from "../wait/changed-services.ts";
import { type AwaitedService, type WaitFlags, waitUnlessDetached, withExpectedVersion } from "../wait/wait.ts";
import { renderPlan } from "./render-plan.ts";

type Flags = YesFlag & WaitFlags & { readonly dryRun: boolean };

export async function returnToGoodDeployment(context: CliContext, name: string, flags: Flags): Promise<void> {
  const client = await context.client();
  printTargetCluster(context);
  const consent = (await hasConsent(context, name, flags)) ? { all: true } : {};
  const before = await client("GET /v1/services", { stack: name });
  const plan = await client("POST /v1/stacks/{name}/rollback", { name, dryRun: flags.dryRun, ...consent });
  printResult(context, renderPlan(plan));
  if (plan.returnsTo !== undefined) printInfo(context, describeTarget(plan, plan.returnsTo));
  for (const warning of plan.warnings) printInfo(context, `warning: ${warning}`);
  if (plan.needsConsent !== undefined)
    printInfo(
      context,
      `warning: ${name} is not yet as in its last good deployment. With --yes, this command would also ${plan.needsConsent.join(", ")}`,
    );
  if (flags.dryRun) return;
  const services = await servicesAfterChange(context, name, "the rollback");
  const stepOf = (service: AwaitedService) =>
    plan.steps.find(({ subject }) => subject.kind === "service" && subject.name === service.name);
  const changed = services.filter((service) => ![undefined, "remove"].includes(stepOf(service)?.kind));
  const removed = before.filter(
    (service) => stepOf(service) !== undefined && !changed.some(({ id }) => id === service.id),
  );
  await waitUnlessDetached(context, [...changed.map(withExpectedVersion), ...removed], {
    ...flags,
    rollbackCommand: false,
  });
  if (!services.every(isServerlessFunction))
    printInfo(context, "correct the Compose file too: the next davit deploy applies it again");
}

/** Asks only if it matters. So an older coordinator, which knows no such consent, never gets it. */
async function hasConsent(context: CliContext, name: string, { yes, dryRun }: Flags): Promise<boolean> {
  if (!yes && (!context.canPrompt || dryRun)) return false;
  const client = await context.client();
  const { needsConsent } = await client("POST /v1/stacks/{name}/rollback", { name, dryRun: true });
  if (needsConsent === undefined || yes) return needsConsent !== undefined;
  printInfo(context, [`To return to its last good deployment, ${name} must also:`, ...needsConsent].join("\n  "));
  return await askYesNo(context, "Do that too?");
}

function describeTarget(
  { stack, dryRun }: DeployView,
  { number, createdAt }: NonNullable<DeployView["returnsTo"]>,
): string {
  return `${stack} ${dryRun ? "would return" : "returns"} to deployment ${number} of ${createdAt.slice(0, 16).replace("T", " ")} UTC`;
}

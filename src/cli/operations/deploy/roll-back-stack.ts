// Rolls a stack back to its last good deployment, and waits.

import type { DeployView } from "#contract/services/stacks.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { Consent, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult, printTargetCluster } from "../../base/context.ts";
import { servicesAfterChange } from "../wait/changed-services.ts";
import { type AwaitedService, type WaitFlags, waitUnlessDetached, withExpectedVersion } from "../wait/wait.ts";
import { renderPlan } from "./render-plan.ts";

type Flags = YesFlag & WaitFlags & { readonly dryRun: boolean };

export async function returnToGoodDeployment(context: CliContext, name: string, flags: Flags): Promise<void> {
  const client = await context.client();
  printTargetCluster(context);
  const consent = new Consent(context, flags);
  const before = await client("GET /v1/services", { stack: name });
  const plan = await consent.send((options) =>
    client("POST /v1/stacks/{name}/rollback", { name, dryRun: flags.dryRun }, options),
  );
  printResult(context, renderPlan(plan));
  if (plan.returnsTo !== undefined) printInfo(context, describeTarget(plan, plan.returnsTo));
  for (const warning of plan.warnings) printInfo(context, `warning: ${warning}`);
  if (flags.dryRun) return await consent.require(plan.dangers);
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
    printInfo(context, "correct the Compose file too: the next `davit deploy` applies it again");
}

function describeTarget(
  { stack, dryRun }: DeployView,
  { number, createdAt }: NonNullable<DeployView["returnsTo"]>,
): string {
  return `${stack} ${dryRun ? "would return" : "returns"} to deployment ${number} of ${createdAt.slice(0, 16).replace("T", " ")} UTC`;
}

// Renders the plan of a stack's deployment, rollback or removal. Pure.

import { describeOrder } from "#client/update-order.ts";
import type { DeployStepView, DeployView } from "#contract/services/stacks.ts";
import { describeUnbuiltImages } from "../images/build.ts";
import { describeExpiry } from "./preview.ts";

const STEP_SYMBOLS = { create: "+", update: "~", remove: "-", unchanged: "=" } as const;
const OBVIOUS_DESCRIPTIONS: readonly string[] = ["", "driver davit", "driver local"];

/** Renders one line per step. Only a dry run also lists what stays unchanged. */
export function renderPlan(plan: DeployView): string {
  const lines = plan.steps
    .filter(({ kind, description }) => plan.dryRun || kind !== "unchanged" || description !== "")
    .map(renderStep);
  const changes = plan.steps.filter((step) => step.kind !== "unchanged").length;
  const summary =
    changes === 0
      ? `${plan.stack}: nothing to change`
      : `${plan.stack}: ${changes} ${changes === 1 ? "change" : "changes"}${plan.dryRun ? " (dry run: nothing was done)" : ""}`;
  const expiry = plan.expiresAt === undefined ? [] : [describeExpiry(plan.stack, plan.expiresAt)];
  return [summary, ...lines.map((line) => `  ${line}`), ...expiry].join("\n");
}

function renderStep({ kind, subject, description, order }: DeployStepView): string {
  const details = OBVIOUS_DESCRIPTIONS.includes(description) ? "" : `: ${describeUnbuiltImages(description)}`;
  return `${STEP_SYMBOLS[kind]} ${subject.kind} ${subject.name}${details}${order === undefined ? "" : `\n      ${describeOrder(order)}`}`;
}

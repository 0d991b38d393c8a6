// Checks that a serverless function with a data folder never runs two tasks at once, because only one task may write to
// the data. Pure.

import { functionHas } from "../../model/functions/function-files.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

export function validateFunctionData(spec: ServiceSpec): readonly ValidationError[] {
  const reason = functionHas(spec.template.container, "data") ? findSecondWriter(spec) : undefined;
  return reason === undefined ? [] : [validationError(spec.name, `its data has one writer, so ${reason}`)];
}

function findSecondWriter({ mode, autoscale, update, rollback }: ServiceSpec): string | undefined {
  if (mode.kind !== "replicated") return "it cannot have a schedule, be a job or be global. Use a timer in its code";
  const replicas = Math.max(mode.replicas, autoscale?.max ?? 0);
  if (replicas > 1) return `it cannot have ${replicas} replicas`;
  const overlaps = [update, rollback].some(({ order }) => order === "start-first");
  return overlaps ? "its updates must stop the old task first" : undefined;
}

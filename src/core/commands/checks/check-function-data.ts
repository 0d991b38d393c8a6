// Checks that a serverless function with a data folder has one writer. Pure.

import { functionHas } from "../../model/function-files.ts";
import type { ServiceSpec } from "../../model/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

export function validateFunctionData({
  name,
  mode,
  update,
  rollback,
  template,
}: ServiceSpec): readonly ValidationError[] {
  if (!functionHas(template.container, "data")) return [];
  const reason =
    mode.kind !== "replicated"
      ? "it cannot have a schedule, be a job or be global. Use a timer in its code"
      : mode.replicas > 1
        ? `it cannot have ${mode.replicas} replicas`
        : [update, rollback].some(({ order }) => order === "start-first")
          ? "its updates must stop the old task first"
          : undefined;
  return reason === undefined ? [] : [validationError(name, `its data has one writer, so ${reason}`)];
}

// Defines validation errors for specifications, and combines them into one DavitError. Pure.

import { DavitError, type ErrorCode, type ErrorDetail } from "../../base/errors.ts";

export type ValidationError = ErrorDetail & { readonly code: ErrorCode };

export function validationError(where: string, message: string): ValidationError {
  return { code: "invalid_input", where, message };
}

/**
 * Throws one DavitError with all validation errors, if there are any. Its code is `invalid_input` if any error has that
 * code. Otherwise it is the code of the first error.
 */
export function throwIfInvalid(action: string, errors: readonly ValidationError[]): void {
  const [first] = errors;
  if (first === undefined) return;
  const mostSerious = errors.find((error) => error.code === "invalid_input") ?? first;
  const message =
    errors.length === 1
      ? `cannot ${action}: ${first.where === undefined || action.endsWith(first.where) ? "" : `${first.where}: `}${first.message}`
      : `cannot ${action}: ${errors.length} problems`;
  const hint = errors.length === 1 ? first.hint : "nothing was changed. Correct these problems, then try again";
  throw new DavitError(mostSerious.code, message, {
    ...(hint === undefined ? {} : { hint }),
    details: errors.map(({ code: _code, ...detail }) => detail),
  });
}

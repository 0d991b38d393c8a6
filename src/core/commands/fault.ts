// Defines validation errors for specifications, and combines them into one DavitError. Pure.

import { DavitError, type ErrorCode, type ErrorDetail } from "../model/errors.ts";

export type Fault = ErrorDetail & { readonly code: ErrorCode };

export function invalid(where: string, message: string): Fault {
  return { code: "invalid_input", where, message };
}

/** Throws one DavitError with all validation errors, if there are any. Its code is that of the most serious one. */
export function refuse(what: string, faults: readonly Fault[]): void {
  const [first] = faults;
  if (first === undefined) return;
  const gravest = faults.find((fault) => fault.code === "invalid_input") ?? first;
  const message =
    faults.length === 1
      ? `cannot ${what}: ${first.where === undefined || what.endsWith(first.where) ? "" : `${first.where}: `}${first.message}`
      : `cannot ${what}: ${faults.length} problems`;
  const wayOut = faults.length === 1 ? first.wayOut : "nothing was changed. Correct these problems, then try again";
  throw new DavitError(gravest.code, message, {
    ...(wayOut === undefined ? {} : { wayOut }),
    details: faults.map(({ code: _code, ...detail }) => detail),
  });
}

// Converts errors to RFC 9457 problem responses with an HTTP status, a message and a hint. An unexpected error is a bug
// in davit: its stack trace is logged and not sent to the caller.

import { HTTPException } from "hono/http-exception";
import type { Problem } from "#contract/base/problem.ts";
import { DavitError, DiskFullError, type ErrorCode } from "#core/base/errors.ts";
import type { Log } from "#ports/log.ts";

const HTTP_STATUS_BY_CODE: Readonly<Record<ErrorCode, number>> = {
  invalid_input: 400,
  not_found: 404,
  ambiguous: 409,
  already_exists: 409,
  out_of_sequence: 412,
  conflict: 409,
  in_use: 409,
  not_supported: 422,
  not_yet: 422,
  unauthenticated: 401,
  forbidden: 403,
  forked_history: 409,
  unavailable: 503,
  timeout: 504,
  too_large: 413,
  too_many: 429,
  unplaceable: 409,
  rollout_failed: 409,
  ssh_failed: 502,
  preflight_failed: 422,
  bootstrap_failed: 502,
  engine_failed: 502,
  storage_failed: 500,
  internal: 500,
};

function statusOf(error: DavitError): number {
  return error instanceof DiskFullError ? 507 : HTTP_STATUS_BY_CODE[error.code];
}

/** Converts an error to a problem object. `status` overrides the default status of the error's code. */
export function problemOf(error: DavitError, status: number = statusOf(error)): Problem {
  return {
    type: `urn:davit:problem:${error.code}`,
    title: error.code.replaceAll("_", " "),
    status,
    code: error.code,
    ...(error.kind === undefined ? {} : { kind: error.kind }),
    detail: error.message,
    ...(error.hint === undefined ? {} : withWayOut({ hint: error.hint })),
    ...(error.dangers.length > 0 && { dangers: error.dangers.map(({ id = "", ...danger }) => ({ id, ...danger })) }),
    ...(error.details.length === 0 ? {} : { errors: error.details.map(withWayOut) }),
  };
}

/** Returns the HTTP response for an error. */
export function problemResponse(error: DavitError, status?: number): Response {
  const problem = problemOf(error, status);
  const headers: Record<string, string> = { "content-type": "application/problem+json", "cache-control": "no-store" };
  if (problem.status === 401) headers["www-authenticate"] = "Bearer";
  if (problem.status === 429 || problem.status === 503) headers["retry-after"] = "1";
  return new Response(JSON.stringify(problem), { status: problem.status, headers });
}

/** Converts any thrown value to a DavitError. Unexpected errors are logged and get the code `internal`. */
export function asDavitError(thrown: unknown, log: Log): DavitError {
  if (thrown instanceof DavitError) return thrown;
  if (thrown instanceof HTTPException && thrown.status < 500) {
    return new DavitError(
      thrown.status === 413 ? "too_large" : "invalid_input",
      `invalid request: ${thrown.message === "" ? "it is malformed" : thrown.message}`,
    );
  }
  log.error("request failed unexpectedly", {
    error: thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown),
  });
  return new DavitError("internal", "internal error of the coordinator", {
    hint: "see the coordinator's log for details. You can restart the coordinator: containers keep running",
  });
}

/** The manual promises each hint also as `wayOut`. */
function withWayOut<Fields extends { readonly hint?: string | undefined }>(
  fields: Fields,
): Fields & { readonly wayOut?: string } {
  return fields.hint === undefined ? fields : { ...fields, wayOut: fields.hint };
}

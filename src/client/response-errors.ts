// Converts error responses of the API (problem+json) to the DavitErrors that the server threw.

import type { Problem } from "#contract/base/problem.ts";
import { DavitError, type ErrorDetail } from "#core/base/errors.ts";

/** Thrown if no complete answer came from davit. The coordinator may still have carried out the request. */
export class NoAnswerError extends DavitError {}

/** The connection failed for a reason that shows that no coordinator got the request. */
export class NotReachedError extends NoAnswerError {}

/** No address has a coordinator, so no request was sent. Unlike a `NoAnswerError`, it may well be a wrong address. */
export class NoCoordinatorError extends DavitError {}

/** For a request that changes something. Repeating it blindly can do harm, as with a rollback. */
export const UNKNOWN_OUTCOME_HINT =
  "the request may or may not have been accepted. If it was, the change goes on in the cluster: look at `davit events` and `davit status` before you run the command again";

export function errorFromResponse(status: number, body: string): DavitError {
  try {
    const problem = JSON.parse(body) as Partial<Problem>;
    if (typeof problem.code === "string" && typeof problem.detail === "string")
      return errorFromProblem(problem as Problem);
  } catch {
    // the response is not from davit, but from a proxy or another server on that port
  }
  // The HTTP server refuses such a request before davit sees it.
  if (status === 414 || status === 431)
    return new DavitError("too_large", `the URL or the headers of the request are too long (status ${status})`, {
      hint: "name fewer objects in one command",
    });
  if (status === 413)
    return new DavitError(
      "too_large",
      "a proxy in front of the coordinator refuses a request of this size (status 413)",
      {
        hint: "raise its limit for request bodies: a deployment needs 16 MiB, and the import of a volume its whole size",
      },
    );
  return new NoAnswerError("unavailable", `the answer is not from davit (status ${status}): ${body.slice(0, 200)}`, {
    hint: "check the address: another program answers there",
  });
}

/** Converts a problem document back to the DavitError that the server threw. */
export function errorFromProblem(problem: Problem): DavitError {
  return new DavitError(problem.code, problem.detail, {
    kind: problem.kind,
    dangers: problem.dangers,
    hint: problem.hint,
    ...(problem.errors === undefined ? {} : { details: problem.errors.map(detailOf) }),
  });
}

/** The API sends each hint a second time, as `wayOut`. */
function detailOf({ wayOut: _hint, ...detail }: NonNullable<Problem["errors"]>[number]): ErrorDetail {
  return detail;
}

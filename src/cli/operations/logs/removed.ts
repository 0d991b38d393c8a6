// Finds the logs of services, stacks and tasks that the coordinator has deleted. Only the nodes still know their names.

import type { DavitClient } from "#client/types.ts";
import { DavitError } from "#core/base/errors.ts";

/** Parameters of `GET /v1/logs`. */
export type LogTarget = { readonly stack?: string; readonly services?: string; readonly task?: string };

/**
 * Handles the error of a lookup by name. If the error is `not_found`, returns the first candidate with logs on some
 * node. Throws the error if it has another code, or if no candidate has logs.
 */
export async function findRemovedLogTarget(
  client: DavitClient,
  error: unknown,
  candidates: readonly LogTarget[],
): Promise<LogTarget> {
  if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
  for (const candidate of candidates) {
    // Errors count as no logs: the coordinator rejects an unknown service, and older releases reject the whole request.
    const messages = await Array.fromAsync(client.logs({ ...candidate, all: true, last: 1 })).catch(() => []);
    if (messages.some(({ kind }) => kind === "line")) return candidate;
  }
  const lostNodes = (await client("GET /v1/nodes"))
    .filter(({ presence }) => presence === "lost")
    .map(({ name }) => name);
  const warning =
    lostNodes.length === 0
      ? "if it was removed, it wrote nothing or its logs are no longer kept"
      : `if it was removed, its logs may be on a node that is down: ${lostNodes.join(", ")}`;
  throw new DavitError(
    "not_found",
    `${error.message} (${warning})`,
    error.hint === undefined ? {} : { hint: error.hint },
  );
}

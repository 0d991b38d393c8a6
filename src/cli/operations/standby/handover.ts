// Starts a command in a container although the coordinator is away for a moment, as while its standby takes over.
// Nothing is repeated that may have started the command.

import type { ExecQuery, ExecStream } from "#client/exec.ts";
import { NoAnswerError, NoCoordinatorError, NotReachedError } from "#client/response-errors.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError, kindOf } from "#core/base/errors.ts";
import { type CliContext, delay, printInfo } from "../../base/context.ts";
import { hasLocalCoordinator } from "../../connection/connect.ts";

/** If the primary's disk hangs, the standby takes over after about 7 s. */
const HANDOVER_TIMEOUT_MS = 15_000;
const RETRY_DELAY_MS = 500;

export async function execThroughHandover(
  context: CliContext,
  findTask: () => Promise<TaskView>,
  query: ExecQuery,
): Promise<ExecStream> {
  const deadlineMs = context.nowMs() + HANDOVER_TIMEOUT_MS;
  for (let attempt = 0; ; attempt++) {
    let isSent = false;
    try {
      const [{ id }, client] = [await findTask(), await context.client()];
      isSent = true;
      return await client.exec(id, query);
    } catch (error) {
      const isRefused =
        kindOf(error) === "no_primary" || error instanceof NotReachedError || error instanceof NoCoordinatorError;
      if (!isRefused) {
        if (!(error instanceof NoAnswerError)) throw error;
        if (isSent) throw unknownStartError(error);
      }
      if (context.nowMs() >= deadlineMs || !hasCluster(context)) throw error;
    }
    if (attempt === 0) printInfo(context, `waiting up to ${HANDOVER_TIMEOUT_MS / 1_000} s for the coordinator …`);
    await delay(context, RETRY_DELAY_MS);
  }
}

/** Somebody who has no cluster yet should read that at once. */
function hasCluster({ cluster, env }: CliContext): boolean {
  return cluster.current.host !== undefined || hasLocalCoordinator(env);
}

function unknownStartError(cause: NoAnswerError): DavitError {
  return new DavitError(cause.code, cause.message, {
    hint: "the command may or may not have started in its container. Check that before you run it again",
    cause,
  });
}

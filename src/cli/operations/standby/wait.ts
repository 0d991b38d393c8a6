// Shows the progress of the commands that change a pair (the primary coordinator and its standby), and waits for the
// result.

import type { StandbyView } from "#contract/cluster/standby.ts";
import type { JoinProgress } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { waitForOperation } from "../../base/poll.ts";

/** How long a command waits while no data is being copied to the standby. After that, the user must intervene. */
const SETTLE_TIMEOUT_MS = 60_000;

/** Prints each progress message, unless it repeats the previous one. */
export function progressPrinter(context: CliContext, node: string): (progress: JoinProgress) => void {
  let lastMessage = "";
  return ({ state, message }) => {
    if (message !== lastMessage) printInfo(context, `${node}: ${message}${state === "started" ? " …" : ""}`);
    lastMessage = message;
  };
}

/** Reads until `isDone` or the timeout, and returns the last view. Returns undefined after Ctrl-C. */
export async function waitForPair(
  context: CliContext,
  operation: string,
  read: () => Promise<StandbyView>,
  isDone: (view: StandbyView) => boolean,
): Promise<StandbyView | undefined> {
  let lastCopyingMs = context.nowMs();
  return await waitForOperation(context, {
    operation,
    progressCommand: "`davit standby ls`",
    read,
    isDone: (view) => {
      if (view.problem?.kind === "copying") lastCopyingMs = context.nowMs();
      return isDone(view) || context.nowMs() - lastCopyingMs > SETTLE_TIMEOUT_MS;
    },
    describe: ({ problem }) => (problem?.kind === "copying" ? `${problem.message} …` : undefined),
    timeoutMs: Infinity,
  });
}

export function notCompleteError(operation: string, { problem }: StandbyView, hint: string): DavitError {
  const reason = problem === undefined ? "" : `: ${problem.message}`;
  return new DavitError("timeout", `${operation} is not complete after ${SETTLE_TIMEOUT_MS / 1_000} s${reason}`, {
    hint,
  });
}

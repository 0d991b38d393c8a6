// Runs one operation at a time on a staging volume, or on a volume's backups. The coordinator never starts two at once,
// so if a new operation arrives while an earlier one still runs, the earlier one has lost its connection without
// noticing.

import { DavitError } from "../../../src/core/model/errors.ts";
import type { OperationContext } from "./operation.ts";

type RunningOperation = { readonly abort: AbortController; readonly ended: Promise<unknown> };
const runningOperations = new Map<string, RunningOperation>();

/** Aborts any earlier operation that holds the lock `name`, waits until it has cleaned up, and then calls `run`. */
export async function withOperationLock<Result>(
  context: OperationContext,
  name: string,
  run: (context: OperationContext) => Promise<Result>,
): Promise<Result> {
  const key = `${context.stateDir}/${name}`;
  const earlier = runningOperations.get(key);
  earlier?.abort.abort(new DavitError("unavailable", "a newer operation on the same volume has started"));
  const abort = new AbortController();
  const signal = AbortSignal.any([context.signal, abort.signal]);
  const result = Promise.resolve(earlier?.ended).then(() => {
    signal.throwIfAborted();
    return run({ ...context, signal });
  });
  runningOperations.set(key, { abort, ended: result.catch(() => undefined) });
  try {
    return await result;
  } finally {
    if (runningOperations.get(key)?.abort === abort) runningOperations.delete(key);
  }
}

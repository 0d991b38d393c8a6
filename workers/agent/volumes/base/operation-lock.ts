// Runs one operation at a time on a volume's backups, or on a staging volume (a temporary volume that receives copied
// data). The coordinator never starts two operations at once. So if a new operation arrives while an earlier one still
// runs, the earlier one has lost its connection without noticing.

import { DavitError } from "#core/base/errors.ts";
import type { OperationContext } from "./operation.ts";

type RunningOperation = { readonly abortController: AbortController; readonly ended: Promise<unknown> };
const runningOperations = new Map<string, RunningOperation>();

/** Aborts any earlier operation that holds the lock `name`, waits until it has cleaned up, and then calls `run`. */
export async function withOperationLock<Result>(
  context: OperationContext,
  name: string,
  run: (context: OperationContext) => Promise<Result>,
): Promise<Result> {
  const key = `${context.stateDir}/${name}`;
  const earlier = runningOperations.get(key);
  earlier?.abortController.abort(new DavitError("unavailable", "a newer operation on the same volume has started"));
  const abortController = new AbortController();
  const signal = AbortSignal.any([context.signal, abortController.signal]);
  const result = Promise.resolve(earlier?.ended).then(() => {
    signal.throwIfAborted();
    return run({ ...context, signal });
  });
  runningOperations.set(key, { abortController, ended: result.catch(() => undefined) });
  try {
    return await result;
  } finally {
    if (runningOperations.get(key)?.abortController === abortController) runningOperations.delete(key);
  }
}

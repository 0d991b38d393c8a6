// Creates and deletes staging volumes: temporary Docker volumes that receive new data before it replaces a volume's
// data. These functions refuse all other names, so they cannot delete a user's volume.

import { DavitError } from "../../../src/core/model/errors.ts";
import { invariant } from "../../../src/core/model/invariant.ts";
import { parseStagingName } from "../../../src/core/model/staging-volume.ts";
import type { OperationContext, VolumeHost } from "./operation.ts";

type StagingHost = Pick<VolumeHost, "volumes" | "clusterId">;

/** Creates an empty staging volume and returns its data directory. Deletes the data of an earlier attempt first. */
export async function createStaging(host: StagingHost, name: string): Promise<string> {
  await discardStaging(host, name);
  return (await host.volumes.create(name, { "davit.cluster": host.clusterId })).path;
}

/** Deletes a staging volume, if it exists. */
export async function discardStaging({ volumes }: StagingHost, name: string): Promise<void> {
  invariant(parseStagingName(name) !== undefined, `${name} is the name of a staging volume`);
  await volumes.remove(name);
}

type RunningOperation = { readonly abort: AbortController; readonly ended: Promise<unknown> };
const runningOperations = new Map<string, RunningOperation>();

/**
 * Aborts any earlier operation on the same staging volume, waits for it to end, and then calls `run`. An earlier
 * operation can still be running if its connection broke without being closed.
 */
export async function withStagingLock<Result>(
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

// Keeps a backup from filling a disk with its repository or its temporary copies. Nobody knows beforehand how much will
// be added, so the free space is watched meanwhile.

import { DavitError } from "#core/base/errors.ts";
import type { OperationContext } from "./operation.ts";

/** At 1 GB/s, restic writes less than half of the largest reserve in this time. */
const CHECK_INTERVAL_MS = 200;

type DiskWatch = {
  readonly folder: string | undefined;
  readonly isAtReserve: (path: string) => Promise<boolean>;
  readonly message?: string;
};

/** Runs `write`, and aborts it with `conflict` once the disk of `folder` has only its reserve left. */
export async function stopAtReserve<Result>(
  context: OperationContext,
  { folder, isAtReserve, message = repositoryMessage(folder) }: DiskWatch,
  write: (context: OperationContext) => Promise<Result>,
): Promise<Result> {
  if (folder === undefined) return await write(context);
  const abort = new AbortController();
  const check = async (): Promise<void> => {
    // If the folder is missing or unreadable, restic's error says more.
    if (!(await isAtReserve(folder).catch(() => false))) return;
    abort.abort(new DavitError("conflict", message, { kind: "no_space" }));
  };
  const watch = async (): Promise<void> => {
    while (!abort.signal.aborted) await context.clock.sleep(CHECK_INTERVAL_MS).then(check);
  };
  await check();
  abort.signal.throwIfAborted();
  void watch();
  return await write({ ...context, signal: AbortSignal.any([context.signal, abort.signal]) }).finally(() =>
    abort.abort(),
  );
}

function repositoryMessage(folder = ""): string {
  return `the disk of the repository, ${folder}, is almost full, and the rest is left for its node's services. Free some space there, or choose another repository`;
}

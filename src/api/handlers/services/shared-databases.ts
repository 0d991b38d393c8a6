// Refuses a change that adds a replica on the directory of a database server, unless the user has agreed to that.

import { DavitError } from "#core/base/errors.ts";
import type { Command } from "#core/commands/base/command.ts";
import { dataWithMoreWriters, describeDatabase, mostTasksOf } from "#core/facts/volumes/shared-data.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import type { Backend } from "../../backend/backend.ts";

/** Throws `conflict` with the kind `shared_database`. */
export async function checkSharedDatabases(
  backend: Backend,
  command: Command<unknown>,
  { allowSharedDatabase }: { readonly allowSharedDatabase?: boolean | undefined },
): Promise<void> {
  if (allowSharedDatabase === true) return;
  const shared = backend.dryRun((state, context) => {
    const outcome = command(state, context);
    return { ...outcome, result: dataWithMoreWriters(state, stateAfter(state, outcome.changes)) };
  });
  if (shared.length === 0) return;
  await backend.lookForDatabases(shared);
  const dangers = shared.flatMap((data) => {
    const database = describeDatabase(data, (id, place) => backend.knownDatabase(id, place));
    return database === undefined ? [] : `${mostTasksOf(data.spec)} replicas of ${data.service.name} on ${database}`;
  });
  if (dangers.length === 0) return;
  throw new DavitError(
    "conflict",
    `it is not safe to run ${dangers.join(", or ")}: two servers on the same files lose writes`,
    {
      kind: "shared_database",
      hint: "keep one replica. To protect a volume against the loss of its host, set x-davit.copies: 2. If the replicas can share these files, use davit scale or davit deploy with --yes, or the API with allowSharedDatabase=true",
    },
  );
}

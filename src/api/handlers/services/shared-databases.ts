// Refuses to start a second server on the directory of a database, as a replica or with `davit run`, unless the user has
// agreed to that.

import { DavitError } from "#core/base/errors.ts";
import type { Command } from "#core/commands/base/command.ts";
import {
  type CommonData,
  dataSharedWithOneOff,
  dataWithMoreWriters,
  describeDatabase,
  mostTasksOf,
} from "#core/facts/volumes/shared-data.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import type { Service } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Backend } from "../../backend/backend.ts";

type Consent = { readonly allowSharedDatabase?: boolean | undefined };

type Danger<Result> = {
  readonly findShared: (before: State, after: State, result: Result) => readonly CommonData[];
  readonly describeTasks: (data: CommonData) => string;
  readonly hint: string;
};

/** Throws `conflict` with the kind `shared_database`. */
export function checkSharedDatabases(backend: Backend, command: Command<unknown>, consent: Consent): Promise<void> {
  return refuseDanger(backend, command, consent, {
    findShared: dataWithMoreWriters,
    describeTasks: ({ service, spec }) => `${mostTasksOf(spec)} replicas of ${service.name}`,
    hint: "keep one replica. To protect a volume against the loss of its host, set x-davit.copies: 2. If the replicas can share these files, use davit scale or davit deploy with --yes, or the API with allowSharedDatabase=true",
  });
}

/** Like `checkSharedDatabases`, for a one-off container that runs its service's own command. */
export function checkOneOffDatabases(backend: Backend, create: Command<Service>, consent: Consent): Promise<void> {
  return refuseDanger(backend, create, consent, {
    findShared: (_before, after, oneOff) => dataSharedWithOneOff(after, oneOff),
    describeTasks: ({ service }) => `${service.name} a second time`,
    hint: "this command starts the server. Name a client instead, or reach the running server with davit exec. If both can share these files, use davit run --yes, or the API with allowSharedDatabase=true",
  });
}

async function refuseDanger<Result>(
  backend: Backend,
  command: Command<Result>,
  { allowSharedDatabase }: Consent,
  { findShared, describeTasks, hint }: Danger<Result>,
): Promise<void> {
  if (allowSharedDatabase === true) return;
  const shared = backend.dryRun((state, context) => {
    const outcome = command(state, context);
    return { ...outcome, result: findShared(state, stateAfter(state, outcome.changes), outcome.result) };
  });
  if (shared.length === 0) return;
  await backend.lookForDatabases(shared);
  const dangers = shared.flatMap((data) => {
    const database = describeDatabase(data, (id, place) => backend.knownDatabase(id, place));
    return database === undefined ? [] : `${describeTasks(data)} on ${database}`;
  });
  if (dangers.length === 0) return;
  throw new DavitError(
    "conflict",
    `it is not safe to run ${dangers.join(", or ")}: two servers on the same files lose writes`,
    { kind: "shared_database", hint },
  );
}

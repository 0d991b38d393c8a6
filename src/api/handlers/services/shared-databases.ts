// Finds the danger of a second server on the directory of a database, as a replica, as another service, in an update or
// with `davit run`. That takes a question to the nodes, so it cannot be part of the command itself.

import type { Danger } from "#core/base/errors.ts";
import { type Command, withDangers } from "#core/commands/base/command.ts";
import { foldersWithOverlap } from "#core/commands/warnings/shared-volumes.ts";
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

type Query = { readonly allowSharedDatabase?: boolean | undefined };

type Search<Result> = {
  readonly findShared: (before: State, after: State, result: Result) => readonly CommonData[];
  readonly describeTasks: (data: CommonData) => string;
  readonly hintFor: (data: CommonData) => string;
};

export function withSharedDatabases<Result>(
  backend: Backend,
  command: Command<Result>,
  query: Query,
): Promise<Command<Result>> {
  return withFoundDatabases(backend, command, query, {
    findShared: (before, after) => [...dataWithMoreWriters(before, after), ...foldersWithOverlap(before, after)],
    describeTasks: ({ service, spec, twin }) =>
      twin === undefined
        ? `${mostTasksOf(spec) > 1 ? `${mostTasksOf(spec)} replicas` : "the old and the new task"} of ${service.name}`
        : `${twin.name} beside ${service.name}`,
    hintFor: ({ service, spec, twin }) => {
      if (twin !== undefined)
        return `give ${twin.name} data of its own. If it is the new name of ${service.name}, deploy the whole file, which stops that first`;
      return mostTasksOf(spec) > 1
        ? "keep one replica. To protect a volume against the loss of its host, set x-davit.copies: 2"
        : "leave out the service's start-first order and its update strategy, so that the old task stops first";
    },
  });
}

/** Like `withSharedDatabases`, for a one-off container that runs its service's own command. */
export function withOneOffDatabases(
  backend: Backend,
  create: Command<Service>,
  query: Query,
): Promise<Command<Service>> {
  return withFoundDatabases(backend, create, query, {
    findShared: (_before, after, oneOff) => dataSharedWithOneOff(after, oneOff),
    describeTasks: ({ service }) => `${service.name} a second time`,
    hintFor: () => "this command starts the server. Name a client instead, or reach the running server with davit exec",
  });
}

async function withFoundDatabases<Result>(
  backend: Backend,
  command: Command<Result>,
  { allowSharedDatabase }: Query,
  { findShared, describeTasks, hintFor }: Search<Result>,
): Promise<Command<Result>> {
  if (allowSharedDatabase === true) return command;
  const shared = backend.dryRun((state, context) => {
    const outcome = command(state, context);
    return { ...outcome, result: findShared(state, stateAfter(state, outcome.changes), outcome.result) };
  });
  if (shared.length === 0) return command;
  await backend.lookForDatabases(shared);
  const dangers = shared.flatMap((data): readonly Danger[] => {
    const database = describeDatabase(data, (id, place) => backend.knownDatabase(id, place));
    if (database === undefined) return [];
    const message = `it is not safe to run ${describeTasks(data)} on ${database}: two servers on the same files lose writes`;
    return [{ kind: "shared_database", subject: data.service.name, message, hint: hintFor(data) }];
  });
  return withDangers(command, () => dangers);
}

// Finds the danger of a second server on the directory of a database, as a replica, as another service, in an update or
// with `davit run`. That takes a question to the nodes, so it cannot be part of the command itself.

import type { Danger } from "#core/base/errors.ts";
import { type Command, withDangers } from "#core/commands/base/command.ts";
import { setFirstReplicaOnly, startsOneAfterTheOther } from "#core/commands/services/first-replica.ts";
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

/** `names` are the services that the request is about. */
export function withSharedDatabases<Result>(
  backend: Backend,
  command: Command<Result>,
  query: Query,
  names: readonly string[],
): Promise<Command<Result>> {
  return withFoundDatabases(backend, command, query, {
    findShared: (before, after) => [...dataWithMoreWriters(before, after, names), ...foldersWithOverlap(before, after)],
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
    hintFor: () =>
      "this command starts the server. Name a client instead, or reach the running server with `davit exec`",
  });
}

async function withFoundDatabases<Result>(
  backend: Backend,
  command: Command<Result>,
  { allowSharedDatabase }: Query,
  { findShared, describeTasks, hintFor }: Search<Result>,
): Promise<Command<Result>> {
  const { shared, unknown } = backend.dryRun((state, context) => {
    const outcome = command(state, context);
    const after = stateAfter(state, outcome.changes);
    const all = findShared(state, after, outcome.result);
    return { ...outcome, result: { shared: all, unknown: all.filter((data) => startsOneAfterTheOther(after, data)) } };
  });
  if (shared.length === 0) return command;
  if (allowSharedDatabase === true) return withReplicas(command, shared, []);
  await backend.lookForDatabases(shared);
  const found = shared.flatMap((data) => {
    const database =
      describeDatabase(data, (id, place) => backend.knownDatabase(id, place)) ??
      data.service.firstReplicaOnly?.database;
    return database === undefined ? [] : { data, database };
  });
  const dangers = found.map(({ data, database }): Danger => {
    const message = `it is not safe to run ${describeTasks(data)} on ${database}: two servers on the same files lose writes`;
    return { kind: "shared_database", subject: data.service.name, message, hint: hintFor(data) };
  });
  return withDangers(
    withReplicas(
      command,
      found.map(({ data }) => data),
      unknown,
    ),
    () => dangers,
  );
}

/** The commit has consent to the databases in `agreed`. Nobody knows yet what the places in `unknown` will hold. */
function withReplicas<Result>(
  command: Command<Result>,
  agreed: readonly CommonData[],
  unknown: readonly CommonData[],
): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const changes = [...stateAfter(state, outcome.changes).service.values()].flatMap((service) => {
      const isAmong = (all: readonly CommonData[]): boolean => all.some((data) => data.service.name === service.name);
      if (isAmong(agreed)) return setFirstReplicaOnly(service, undefined);
      return isAmong(unknown) ? setFirstReplicaOnly(service, {}) : [];
    });
    return { ...outcome, changes: [...outcome.changes, ...changes] };
  };
}

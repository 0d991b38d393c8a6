// Adds the record of a deployment to a command that changes the versions or the services of a stack. Pure.

import { optionalField } from "../../base/optional-field.ts";
import { deploymentsOf, type History, servicesOfStack } from "../../facts/cluster/deployments.ts";
import { updateBackupsOf } from "../../facts/cluster/update-backups.ts";
import {
  currentHistoryOf,
  type DeploymentDetails,
  differsFrom,
  historyChanges,
  withNewest,
  withNewestEnded,
  withNext,
} from "../../facts/stacks/deployment-history.ts";
import { withLastRecords } from "../../facts/stacks/returning-service.ts";
import type { RemovedStackRecord } from "../../model/cluster/cluster-backup.ts";
import type { ServiceOrigin } from "../../model/deployment.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Change } from "../../model/records.ts";
import { findCluster, type State } from "../../model/world.ts";
import { wholeCodeIdOf } from "../backups/new-code.ts";
import { keepOfRemovedStacks } from "../backups/update-backups.ts";
import type { Command, CommandContext } from "../base/command.ts";

/** `origins` has the services that were deployed from a Compose file, by their IDs. */
type RecordOptions = DeploymentDetails & {
  readonly hasChanges?: boolean;
  readonly origins?: ReadonlyMap<string, ServiceOrigin> | undefined;
};

/** Records what a command does to stacks, unless it has done so itself. */
export function recordDeployments<Result>(command: Command<Result>): Command<Result> {
  return (before, context) => {
    const outcome = command(before, context);
    const stacks = new Set(outcome.changes.flatMap((change) => changedStackOf(before, change) ?? []));
    if (stacks.size === 0) return outcome;
    const after = stateAfter(before, outcome.changes);
    const changes = outcome.changes.some(({ kind }) => kind === "deployment")
      ? []
      : [...stacks].flatMap((stack) => deploymentChanges(before, after, stack, context));
    const removed = [...stacks].filter((stack) => servicesOfStack(after, stack).length === 0);
    const kept = keepOfRemovedStacks(
      after,
      removed.flatMap((stack) => remainsOf(before, stack, context)),
    );
    return { ...outcome, changes: [...outcome.changes, ...changes, ...kept] };
  };
}

/**
 * A removed stack loses its deployments, but its data stays, and so do the backups from before its updates. Its code is
 * noted, so that the same code can return without waiting for a backup.
 */
function remainsOf(before: State, stack: string, context: CommandContext): readonly RemovedStackRecord[] {
  const backup = findCluster(before)?.backup;
  if (backup === undefined) return [];
  const removal = { stack, removedAtMs: context.nowMs };
  const backups = updateBackupsOf(deploymentsOf(before, stack)).flatMap(({ entry, repository }) =>
    entry !== undefined && repository === backup.repository ? { ...removal, entry } : [],
  );
  const code = servicesOfStack(before, stack).map((service) => wholeCodeIdOf(before, service, context));
  return [...backups, { ...removal, code }];
}

function changedStackOf(before: State, change: Change): string | undefined {
  if (change.kind !== "service") return undefined;
  const old = before.service.get(change.op === "put" ? change.record.id : change.id);
  const service = change.op === "put" ? change.record : old;
  // The confirmation of an automatic rollback changes no version, but the record must know the rollback before it.
  const isSame = change.op === "put" && old?.version === change.record.version && old.isAutoRollback !== true;
  return isSame || service?.oneOffSourceId !== undefined ? undefined : service?.stack;
}

/** Returns the changes of the stack's history. A command that changes no version gets a record only with `hasChanges`. */
export function deploymentChanges(
  before: State,
  after: State,
  stack: string,
  { nowMs, actor, person, source }: CommandContext,
  { hasChanges = false, origins, ...details }: RecordOptions = {},
): readonly Change[] {
  const stored = deploymentsOf(before, stack);
  const services = servicesOfStack(after, stack);
  if (services.length === 0) return historyChanges(stored, []);
  const history = withLastRecords(before, after, currentHistoryOf(before, stack, stored));
  const newest = history.at(-1);
  const members = services.filter(({ leaving }) => leaving === undefined || details.isWhole !== true);
  // The file that davit has gone back to ends a failed deployment, although it changes nothing.
  const endsFailure = details.isWhole === true && newest?.services.some(({ returnedTo }) => returnedTo !== undefined);
  if (!differsFrom(newest, members) && !hasChanges && endsFailure !== true)
    return historyChanges(stored, withOrigins(history, origins));
  const author = {
    createdAtMs: nowMs,
    ...optionalField("createdBy", actor),
    ...optionalField("person", person),
    ...optionalField("source", source),
  };
  const next = withNext(after, stack, withNewestEnded(before, history), author, details);
  return historyChanges(stored, withOrigins(next, origins));
}

/** A file that changes no service is noted in the newest deployment, so it replaces no task and adds no record. */
function withOrigins(history: History, origins: RecordOptions["origins"]): History {
  if (origins === undefined) return history;
  return withNewest(history, (newest) => ({
    ...newest,
    services: newest.services.map((one) => ({ ...one, ...optionalField("origin", origins.get(one.id)) })),
  }));
}

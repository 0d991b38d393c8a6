// Restricts a command to the stacks of a confined token, and to the grants (permissions from an admin) of those stacks.
// The command runs as it does for any other token. Then its changes are checked, inside the same commit. So the rules
// apply however a specification is deployed or restored, even by a command that is added to davit later. A request that
// contains a stack specification is also checked beforehand. Otherwise another error message could reveal something
// that the stack has no grant for. Pure.

import { deepEqual } from "../base/canonical.ts";
import { DavitError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { Command, CommandContext } from "../commands/base/command.ts";
import { clusterOf } from "../facts/nodes/nodes.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { dataNodesOf } from "../facts/volumes/copies.ts";
import { mountedTogether } from "../facts/volumes/volume-users.ts";
import {
  earlierBackupViolations,
  grantsFor,
  grantsToReturnTo,
  networkViolations,
  replacedVersionViolations,
  requestViolations,
  secretViolations,
  stackViolations,
  storedRepositoryViolations,
  unknownSecretViolations,
  versionViolations,
  type Violation,
  volumeViolations,
} from "../grants/missing-grants.ts";
import { StackScope } from "../grants/stack-scope.ts";
import { countsInOldTasks, isValidGrant, renderGrants } from "../model/access/grants.ts";
import { stateAfter } from "../model/draft-state.ts";
import type { Change, RecordKind, Service, Task, Volume } from "../model/records.ts";
import { matchesStack } from "../model/services/stack-name.ts";
import { type State, versionKey } from "../model/world.ts";
import { builtImageViolations } from "./built-images.ts";
import { changesOnlyWritableFields } from "./cluster-fields.ts";
import { STACKS_OF_RECORD } from "./record-stacks.ts";
import { affectsVolumeData, checkNodesHaveReported, checkVolumeOwnersAreKnown } from "./restored-volumes.ts";

/** A confined token's name, and the name or pattern of its stacks. */
export type Confinement = { readonly token: string; readonly pattern: string };

/** A refusal lists at most this many settings, so that it fits on a screen. */
const MAX_LISTED = 30;
/** The records whose changes can make a container run or give it other data. */
const CHECKED_KINDS: ReadonlySet<RecordKind> = new Set([
  "service",
  "serviceVersion",
  "volume",
  "volumeBackup",
  "volumePin",
  "volumeReplica",
  "volumeTransfer",
  "network",
  "secret",
] as const);

/** Wraps a command so that it throws `forbidden` unless all its changes are allowed. */
export function confine<Result>(confinement: Confinement, command: Command<Result>): Command<Result> {
  return (before, context) => {
    let hasFile = false;
    const authorizeStack: CommandContext["authorizeStack"] = (spec, secrets) => {
      hasFile = true;
      const scope = scopeOf(confinement, before, spec.name);
      throwIfAny(confinement, before, scope, requestViolations(scope, spec, secrets));
    };
    const outcome = command(before, { ...context, isConfined: true, authorizeStack });
    if (outcome.changes.length === 0) return outcome;
    const after = stateAfter(before, outcome.changes);
    const changesByStack = groupByStack(confinement, before, after, outcome.changes);
    for (const change of outcome.changes) checkStaysWithOthersVolumes(confinement, before, after, change);
    if (outcome.changes.some(affectsVolumeData)) checkVolumeOwnersAreKnown(before);
    for (const change of outcome.changes)
      if (change.op === "put" && change.kind === "volumeDeletion")
        checkNodesHaveReported(
          before,
          change.record.id,
          change.record.targets.map(({ nodeId }) => nodeId),
        );
    const warnings = [...changesByStack].flatMap(([stack, changes]) => {
      if (!requiresGrantCheck(before, changes)) return [];
      const scope = new StackScope(before, stack);
      throwIfAny(confinement, before, scope, [
        ...stackViolations(after, scope, before).map((violation) => withVersion(before, after, violation, hasFile)),
        ...replacedVersionViolations(before, after, scope),
        ...changes.flatMap((change) => changeViolations(before, after, scope, change)),
      ]);
      if (outcome.isBeforeDigestLookup !== true)
        throwIfAny(confinement, before, scope, builtImageViolations(before, after, scope));
      return rollbackWarnings(before, after, stack);
    });
    return { ...outcome, isConfined: true, result: withWarnings(outcome.result, warnings) };
  };
}

/** Throws `forbidden` unless the token may run commands in the task, copy its files and connect to it. */
export function checkTaskAccess(confinement: Confinement, state: State, task: Task | undefined): void {
  const version = task && state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
  const scope = scopeOf(confinement, state, version?.spec.stack);
  const own = version === undefined ? [] : versionViolations(scope, version);
  throwIfAny(confinement, state, scope, [...stackViolations(state, scope), ...own]);
}

/** Throws `forbidden` unless the token may read the stack's Compose file, mounted files and images. */
export function checkStackAccess(confinement: Confinement, state: State, stack: string): void {
  const scope = scopeOf(confinement, state, stack);
  throwIfAny(confinement, state, scope, stackViolations(state, scope));
}

/** Throws `forbidden` unless the token may read and write the volume's data. */
export function checkVolumeAccess(confinement: Confinement, state: State, volume: Volume): void {
  const scope = scopeOf(confinement, state, volume.stack);
  throwIfAny(confinement, state, scope, [...stackViolations(state, scope), ...volumeViolations(scope, volume)]);
  checkVolumeOwnersAreKnown(state);
  checkNodesHaveReported(state, volume.name, dataNodesOf(state.volumePin.get(volume.id)));
}

/** Throws `forbidden` unless the token may read the volume's backups. */
export function checkBackupAccess(confinement: Confinement, state: State, volume: Volume): void {
  checkVolumeAccess(confinement, state, volume);
  const scope = scopeOf(confinement, state, volume.stack);
  throwIfAny(confinement, state, scope, [
    ...storedRepositoryViolations(state, scope, volume),
    ...earlierBackupViolations(state, scope, volume),
  ]);
}

function scopeOf(confinement: Confinement, state: State, stack: string | undefined): StackScope {
  if (stack === undefined || !matchesStack(confinement.pattern, stack)) throw outsideError(confinement, "something");
  return new StackScope(state, stack);
}

/** Throws `forbidden` if a changed record is outside the token's stacks, either before or after the change. */
function groupByStack(
  confinement: Confinement,
  before: State,
  after: State,
  changes: readonly Change[],
): ReadonlyMap<string, readonly Change[]> {
  const byStack = new Map<string, Change[]>();
  for (const change of changes) {
    const stacksOf = STACKS_OF_RECORD[change.kind];
    if (change.kind === "cluster" && !changesOnlyWritableFields(clusterOf(before), clusterOf(after)))
      throw outsideError(confinement, "something");
    if (stacksOf === "shared" || isUnusedNetwork(before, change)) continue;
    const id = change.op === "put" ? change.record.id : change.id;
    const stacks = [before, after].flatMap((state) => {
      const record = state[change.kind].get(id);
      if (record === undefined) return [];
      return stacksOf === "none" ? [undefined] : stacksOf(record as never, [before, after]);
    });
    for (const stack of new Set(stacks)) {
      if (stack === undefined || !matchesStack(confinement.pattern, stack))
        throw change.kind === "volumeTransfer"
          ? mountedTogetherError(confinement, "the volume")
          : outsideError(confinement, describeRecord(change));
      const group = byStack.get(stack) ?? [];
      group.push(change);
      byStack.set(stack, group);
    }
  }
  return byStack;
}

/**
 * Throws `forbidden` if the change sends a volume to another node or to none, while a service mounts it together with a
 * volume of another stack. That service could not run any more, because a task needs all of its volumes on one node.
 */
function checkStaysWithOthersVolumes(confinement: Confinement, state: State, after: State, change: Change): void {
  if (change.kind !== "volumePin" && change.kind !== "volumeBackup") return;
  const id = change.op === "put" ? change.record.id : change.id;
  const volume = after.volume.get(id);
  const present = dataNodesOf(state.volumePin.get(id));
  const wanted = [...dataNodesOf(after.volumePin.get(id)), ...restoreTargetsOf(change)];
  if (volume === undefined || new Set(present).symmetricDifference(new Set(wanted)).size === 0) return;
  if (
    mountedTogether(state, volume).every((other) => matchesStack(confinement.pattern, state.volume.get(other)?.stack))
  )
    return;
  throw mountedTogetherError(confinement, volume.name);
}

function mountedTogetherError({ token }: Confinement, volume: string): DavitError {
  return new DavitError(
    "forbidden",
    `permission denied: the token '${token}' is confined, and a service needs ${volume} on the same node as a volume of another stack`,
    { hint: "leave the volume on its node, or ask an admin" },
  );
}

function restoreTargetsOf(change: Change): readonly NodeId[] {
  const run = change.op === "put" && change.kind === "volumeBackup" ? change.record.run : undefined;
  return run?.kind === "restore" && run.nodeId !== undefined ? [run.nodeId] : [];
}

/** The last stack to leave an external network deletes the network's record, even if another stack created it. */
function isUnusedNetwork(before: State, change: Change): boolean {
  return change.op === "delete" && change.kind === "network" && before.network.get(change.id)?.external === true;
}

/** Stopping and removing need no grant, so that a token can always stop a service that it is not allowed to run. */
function requiresGrantCheck(before: State, changes: readonly Change[]): boolean {
  const isRemoval = changes.some(({ op, kind }) => op === "delete" && (kind === "service" || kind === "volume"));
  return changes.some((change) => {
    if (change.op === "delete" || !CHECKED_KINDS.has(change.kind)) return false;
    if (change.kind === "service") return !needsNoGrant(before.service.get(change.record.id), change.record);
    // A removal keeps a network that other stacks use, and makes it external.
    return !(isRemoval && change.kind === "network" && change.record.external);
  });
}

/** Whether the change stops a service, scales it to zero, suspends or cancels its runs, or only turns its maintenance page on or off. */
function needsNoGrant(before: Service | undefined, after: Service): boolean {
  if (after.version !== before?.version) return false;
  const isScaledToZero = after.mode.kind === "replicated" && after.mode.replicas === 0;
  const isSuspended = after.job?.suspended === true && before.job?.suspended !== true;
  const switchesMaintenance = after.maintenance !== before.maintenance;
  const cancelsRuns =
    after.runsToCancel !== before.runsToCancel && deepEqual(withoutCancellations(after), withoutCancellations(before));
  return after.stopped === true || isScaledToZero || cancelsRuns || isSuspended || switchesMaintenance;
}

function withoutCancellations({ runsToCancel: _runs, updatedAtMs: _at, index: _index, ...rest }: Service): object {
  return rest;
}

/**
 * Says which version has the setting if the user would look for it in vain: in the running service during a rollback, or
 * in the request's Compose file, which has passed its own check.
 */
function withVersion(before: State, after: State, violation: Violation, hasFile: boolean): Violation {
  const service = [...after.service.values()].find(({ name }) => name === violation.where);
  if (service === undefined || violation.isInEarlierVersion === true || violation.isInOneOffContainer === true)
    return violation;
  const { id, name, version } = service;
  if (before.service.get(id)?.version === version)
    return hasFile ? { ...violation, what: `in its deployed version ${version} ${violation.what}` } : violation;
  if (!before.serviceVersion.has(versionKey(id, version))) return violation;
  return {
    ...violation,
    what: `in version ${version}, to which this would return, ${violation.what}`,
    remedy: `choose another version from \`davit rollout history ${name}\` for \`davit service rollback ${name} --to N\``,
  };
}

/** Checks what `stackViolations` does not reach: records that no service of the stack uses. */
function changeViolations(before: State, after: State, scope: StackScope, change: Change): readonly Violation[] {
  if (change.op === "delete") return [];
  // A stack can always give up a network that other stacks go on using.
  if (change.kind === "network") return change.record.isKeptForOthers ? [] : networkViolations(scope, change.record);
  if (change.kind === "secret") return secretViolations(scope, change.record);
  const ids = change.kind === "volumeTransfer" ? change.record.volumeIds : [change.record.id];
  return ids
    .flatMap((id) => after.volume.get(id) ?? [])
    .flatMap((volume) => [
      ...volumeViolations(scope, volume),
      ...(change.kind === "volume" ? unknownSecretViolations(after, scope, volume) : []),
      ...(usesRepository(before, change) ? storedRepositoryViolations(after, scope, volume) : []),
      ...pendingRunViolations(after, scope, volume),
    ]);
}

/** Every change of the volume counts, because a deployment could give a waiting restore another repository. */
function pendingRunViolations(state: State, scope: StackScope, volume: Volume): readonly Violation[] {
  const run = state.volumeBackup.get(volume.id)?.run;
  // Only unconfined tokens can name a source. A backup without `--force` stops if it finds earlier backups.
  if (run === undefined || run.source !== undefined || (run.kind === "backup" && run.isForced !== true)) return [];
  return earlierBackupViolations(state, scope, volume);
}

/** Whether the change names a repository, or requests a backup, a verification or a restore. */
function usesRepository(before: State, change: Change): boolean {
  if (change.op !== "put" || change.kind !== "volumeBackup") return false;
  const { id, repository, login, run } = change.record;
  const stored = before.volumeBackup.get(id);
  const isOtherPlace = repository !== stored?.repository || !deepEqual(login, stored?.login);
  return isOtherPlace || (run !== undefined && !deepEqual(run, stored?.run));
}

/** Warns of each replaced version to which the planner will not return if the update fails. */
function rollbackWarnings(before: State, after: State, stack: string): readonly string[] {
  return [...before.service.values()].flatMap((service) => {
    const updated = after.service.get(service.id);
    if (service.stack !== stack || updated === undefined || updated.version === service.version) return [];
    const grants = grantsToReturnTo(after, currentVersion(after, updated), currentVersion(before, service));
    return grants.length === 0
      ? []
      : `${service.name}: if this update fails, it cannot return to version ${service.version}, which needs the grants ${renderGrants(grants)}`;
  });
}

/** Only the results of deployments have warnings. */
function withWarnings<Result>(result: Result, warnings: readonly string[]): Result {
  if (typeof result !== "object" || result === null || !("warnings" in result) || !Array.isArray(result.warnings))
    return result;
  return { ...result, warnings: [...(result.warnings as readonly string[]), ...warnings] };
}

function describeRecord(change: Change): string {
  return change.op === "put" && "name" in change.record ? `the ${change.kind} ${change.record.name}` : "something";
}

function outsideError({ token, pattern }: Confinement, subject: string): DavitError {
  return new DavitError(
    "forbidden",
    `permission denied: the token '${token}' is confined to the stack ${pattern}, but this changes ${subject} outside it`,
    {
      hint: "use the stack's own names, and set backups and copies only for its own volumes. If another stack mounts one of them, ask an admin",
    },
  );
}

/** `state` is the state before the request. */
function throwIfAny({ token }: Confinement, state: State, scope: StackScope, violations: readonly Violation[]): void {
  // A setting is listed once, even if an earlier version of the service has it too.
  const current = new Set(violations.flatMap((one) => (one.isInEarlierVersion ? [] : `${one.where} ${one.grant}`)));
  const distinct = violations.filter((one) => !one.isInEarlierVersion || !current.has(`${one.where} ${one.grant}`));
  const keyOf = (one: Violation): string => `${one.where} ${one.isInEarlierVersion ? one.grant : one.what}`;
  const unique = [...new Map(distinct.map((one) => [keyOf(one), one])).values()];
  const [first] = unique;
  if (first === undefined) return;
  const listed = unique.slice(0, MAX_LISTED);
  const isSingle = unique.length === 1;
  const reason = isSingle
    ? `${first.where} ${first.what}`
    : `${unique.length} settings of ${scope.stack} are not granted`;
  throw new DavitError("forbidden", `permission denied: the token '${token}' is confined, and ${reason}`, {
    hint: refusalHint(state, scope, listed),
    details: listed.map(({ where, what, grant }) => ({
      // The command line finds the place in the Compose file by this form, such as volumes.shop_data.
      where: where.replace(" ", "s."),
      message: isSingle ? what : `${what} (${grant ?? "no grant allows this"})`,
    })),
  });
}

function refusalHint(state: State, scope: StackScope, violations: readonly Violation[]): string {
  // A token cannot replace a version whose old tasks it could misuse, so deploying without the setting is not enough.
  const stored = stackViolations(state, scope);
  const deployed = new Set(grantsFor(stored).filter(countsInOldTasks));
  const needsRemoval = ({ grant = "", isInEarlierVersion, isOnlyRemedy }: Violation): boolean =>
    isOnlyRemedy !== true && (isInEarlierVersion === true || deployed.has(grant));
  // If only the stored earlier versions are in the way, somebody has already deployed the stack without the setting.
  const current = new Set(grantsFor(stored.filter(({ isInEarlierVersion }) => isInEarlierVersion !== true)));
  const isBeingReplaced = violations.every(
    ({ grant = "", isInEarlierVersion }) => isInEarlierVersion === true && !current.has(grant),
  );
  const removal = isBeingReplaced
    ? "wait until the tasks of that version have stopped. If its update does not end, ask an admin to finish it, or remove the service with `davit service rm`"
    : "remove the service with `davit service rm`, wait until its tasks have stopped, and deploy without this";
  const own = [...new Set(violations.map((one) => (needsRemoval(one) ? undefined : one.remedy)))];
  // Advice with an exception adds nothing to the same advice without one.
  const specific = own.filter((text) => text !== undefined && !own.some((other) => text.startsWith(`${other}, `)));
  const omission = specific.length === 0 ? "deploy without this" : "deploy without the other settings";
  const general = violations.some(needsRemoval) ? removal : omission;
  const remedies = [...specific, ...(own.includes(undefined) ? [general] : [])].join(", and ");
  const grants = grantsFor(violations.filter(({ isOnlyRemedy }) => isOnlyRemedy !== true)).filter(isValidGrant);
  if (grants.length === 0) return remedies;
  const request = `ask an admin for: \`davit grant add ${scope.stack} ${renderGrants(grants)}\``;
  // A removal stops a service that works, so it comes last.
  if (violations.some(needsRemoval) && !isBeingReplaced) return `${request}\nOr ${remedies}`;
  return `${remedies}, or ${request}`;
}

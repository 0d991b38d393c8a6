// Turns the state in an index into that of a cluster on new hosts. It has no nodes, so it contacts no old host, and a
// list of the data that must return. Until `startRebuild`, it is a rehearsal in which no service starts. Pure.

import { type ClusterData, lastingServices, stackOf } from "../../backups/cluster/data.ts";
import { entriesOf, findSaved, knownDataOf } from "../../backups/cluster/entries.ts";
import { LEFT_OUT } from "../../backups/cluster/left-out.ts";
import { byName } from "../../base/compare.ts";
import { DavitError, reasonOf } from "../../base/errors.ts";
import { formatUtcMinute } from "../../base/format-time.ts";
import { isActiveToken } from "../../commands/access/tokens.ts";
import { versionsForNewTasks } from "../../commands/backups/cluster-run-plan.ts";
import { ChangeSet } from "../../commands/base/change-set.ts";
import { type Command, type CommandContext, eventOf, outcomeOf } from "../../commands/base/command.ts";
import { imageUses } from "../../commands/images/images.ts";
import { applyRollback, checkNothingRemoved } from "../../commands/services/services.ts";
import { deploymentChanges } from "../../commands/stacks/record-deployment.ts";
import { keepDone } from "../../commands/volumes/completed-services.ts";
import { describeItem } from "../../facts/cluster/rebuild.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { mainSiteNodes } from "../../facts/nodes/sites.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import type { ClusterBackup } from "../../model/cluster/cluster-backup.ts";
import type { OldNode, Rebuild, RebuildItem } from "../../model/cluster/rebuild.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Change } from "../../model/records.ts";
import { blobsOf, shortReference, totalBytes } from "../../model/services/image.ts";
import { type State, versionKey } from "../../model/world.ts";
import { describeTokensToCheck } from "../../problems/restore.ts";
import { forgetOldHosts, withoutOldHosts } from "./old-hosts.ts";

export function prepareRebuild(backupAtMs: number): Command<Rebuild> {
  return (before, context) => {
    const { backup } = clusterOf(before);
    if (backup?.run === undefined)
      throw new DavitError("invalid_input", "this state is not from a backup of the whole cluster");
    const reverted = returnToEntries(before, backup, context);
    const state = stateAfter(before, reverted.changes);
    const data = knownDataOf(state, backup);
    const images = imageItems(state, backup);
    const items = [...images.items, ...data.flatMap((one) => dataItem(backup, one) ?? [])];
    const notes = [
      ...reverted.notes,
      ...images.notes,
      ...stackNotes(backup),
      ...data.flatMap((one) => liveDatabaseNote(state, backup, one, data) ?? []),
      ...emptyDataNotes(data),
      ...edgeNotes(state),
      ...describeTokensToCheck([...state.userToken.values()].filter((token) => isActiveToken(token, context.nowMs))),
    ];
    const rebuild: Rebuild = { backupAtMs, isRehearsal: true, oldNodes: oldNodesOf(state, items), items, notes };
    const { run, nextRun: _nextRun, ...settings } = backup;
    const cluster = {
      ...withoutOldHosts(clusterOf(state)),
      backup: { ...settings, lastRun: { id: run.id, requestedAtMs: run.requestedAtMs, atMs: backupAtMs } },
      origin: { id: context.newId(), runId: run.id },
      rebuild,
    };
    const done = new ChangeSet();
    keepDone(
      state,
      done,
      [...state.node.values()].map(({ id }) => id),
    );
    const changes = [
      ...reverted.changes,
      ...done.finish(undefined).changes,
      ...forgetOldHosts(state, items, context.nowMs),
      putCluster(cluster),
    ];
    const event = eventOf("cluster.rebuilt", cluster, `the cluster is rebuilt from its backup in ${backup.repository}`);
    return outcomeOf(rebuild, changes, [event]);
  };
}

/** A stack may have been deployed after its data was saved. Its data then returns with the versions that wrote it. */
function returnToEntries(
  state: State,
  backup: ClusterBackup,
  context: CommandContext,
): { readonly changes: readonly Change[]; readonly notes: readonly string[] } {
  const changeSet = new ChangeSet();
  const notes: string[] = [];
  const stacks = new Set<string>();
  for (const { id, version } of entriesOf(backup).flatMap(({ versions }) => versions)) {
    const service = state.service.get(id);
    if (service === undefined || service.version === version) continue;
    try {
      if (!state.serviceVersion.has(versionKey(id, version))) throw new Error(`version ${version} is no longer kept`);
      checkNothingRemoved(state, service, version);
      applyRollback(state, changeSet, service, version, context);
      notes.push(`${service.name} returns to version ${version}, which ran when its stack was last backed up`);
      if (service.stack !== undefined) stacks.add(service.stack);
    } catch (error) {
      notes.push(`${service.name} runs a newer version than the one that wrote its data: ${reasonOf(error)}`);
    }
  }
  const { changes } = changeSet.finish(undefined);
  const after = stateAfter(state, changes);
  const records = [...stacks].flatMap((stack) => deploymentChanges(state, after, stack, context, { isRollback: true }));
  return { changes: [...changes, ...records], notes };
}

/** Returns undefined for data that starts empty. */
function dataItem(backup: ClusterBackup, data: ClusterData): RebuildItem | undefined {
  const { kind, name, source, leftOut } = data;
  if (leftOut !== undefined && LEFT_OUT[leftOut].startsEmpty) return undefined;
  const saved = leftOut === undefined ? findSaved(backup, data) : undefined;
  const item = {
    kind,
    name,
    source,
    node: data.node || (saved?.node ?? ""),
    stacks: [...new Set([data.stack, ...data.services.map(stackOf)])],
    services: data.services.map((service) => service.name),
  };
  if (saved === undefined) {
    const reason = leftOut === undefined ? "no backup of it has succeeded" : LEFT_OUT[leftOut].reason;
    return { ...item, bytes: 0, state: "left_out", reason };
  }
  const { lastConsistent, isFile } = saved;
  const { snapshot, bytes } = lastConsistent ?? { snapshot: saved.snapshot, bytes: saved.diskBytes };
  return snapshot === undefined ? undefined : { ...item, snapshot, bytes, ...(isFile && { isFile }), state: "pending" };
}

/**
 * Only the database goes back to its last crash-consistent backup. Newer files lack none that its rows name, and the
 * code stays the one that wrote those files: its migrations run again, as after `davit stack restore`.
 */
function liveDatabaseNote(
  state: State,
  backup: ClusterBackup,
  data: ClusterData,
  all: readonly ClusterData[],
): string | undefined {
  const saved = data.leftOut === undefined ? findSaved(backup, data) : undefined;
  if (saved?.lastConsistent === undefined) return undefined;
  const { snapshot, atMs } = saved.lastConsistent;
  const { stack, services } = data;
  const isUpdated = lastingServices(state).some(
    (service) => stackOf(service) === stack && currentVersion(state, service).createdAtMs > atMs,
  );
  const newer = all.filter((other) => {
    const isUsedWithIt = other.leftOut === undefined && other.services.some((service) => services.includes(service));
    return isUsedWithIt && findSaved(backup, other)?.lastConsistent?.atMs !== atMs;
  });
  const restore = services.some((service) => service.stack === stack)
    ? `stack restore ${stack}`
    : data.kind === "volume" && `volume restore ${data.name}`;
  return [
    `${describeItem(data)} returns from its last crash-consistent backup, ${snapshot} of ${formatUtcMinute(atMs)}, and lacks all later writes`,
    isUpdated && `${stack} has been updated since, and keeps its newer code`,
    newer.length > 0 &&
      `The database is unusable if a part of it is in ${newer.map(({ name }) => name).join(" or ")}, which is from another backup`,
    `The newer backup ${saved.snapshot} of ${formatUtcMinute(saved.atMs)} has read the database live`,
    restore && `To try that one: \`davit ${restore} --snapshot ${saved.snapshot}\``,
  ]
    .filter((sentence) => sentence !== false)
    .join(". ");
}

function imageItems(state: State, backup: ClusterBackup): Pick<Rebuild, "items" | "notes"> {
  const services = new Map(
    lastingServices(state).flatMap((service) =>
      versionsForNewTasks(state, service).map(({ id, version }) => [versionKey(id, version), service] as const),
    ),
  );
  const uses = imageUses(state).filter(({ version }) => services.has(version.id));
  const [items, notes]: [RebuildItem[], string[]] = [[], []];
  for (const [reference, same] of Map.groupBy(uses, (use) => use.reference)) {
    const users = [...new Set(same.flatMap(({ version }) => services.get(version.id) ?? []))];
    const image = state.image.values().find((one) => one.reference === reference);
    const { snapshot } = backup.images.find((one) => one.reference === reference) ?? {};
    const [name, stacks] = [shortReference(reference), [...new Set(users.map(stackOf))]];
    if (image === undefined || snapshot === undefined)
      notes.push(`the backup lacks the image ${name}: deploy ${stacks.join(" and ")} again, with --build`);
    else {
      const usage = { stacks, services: users.map((service) => service.name), bytes: totalBytes(blobsOf(image)) };
      items.push({ kind: "image", name, source: reference, snapshot, ...usage, state: "pending" });
    }
  }
  return { items, notes };
}

function stackNotes({ stacks }: ClusterBackup): readonly string[] {
  return stacks.flatMap(({ stack, entry, failure }) => [
    ...(entry !== undefined && failure !== undefined
      ? [`${stack} returns from an earlier backup, because its last one failed: ${failure}`]
      : []),
    ...(entry?.warnings ?? []).map((warning) => `${stack}: ${warning}`),
  ]);
}

function emptyDataNotes(data: readonly ClusterData[]): readonly string[] {
  return data.flatMap(({ leftOut, ...one }) => {
    if (leftOut === undefined || leftOut === "other_storage" || !LEFT_OUT[leftOut].startsEmpty) return [];
    return `${one.node === "" ? one.name : describeItem(one)} starts empty: ${LEFT_OUT[leftOut].reason}`;
  });
}

function edgeNotes(state: State): readonly string[] {
  const names = [...state.node.values()].flatMap(({ name, edge }) => (edge === undefined ? [] : name)).sort();
  return names.length === 0 ? [] : [`these edge nodes must be added again: ${names.join(", ")}`];
}

/** Data may be from a node that had been removed before the index was written. */
function oldNodesOf(state: State, items: readonly RebuildItem[]): readonly OldNode[] {
  const nodes = mainSiteNodes(state).map(({ id, name, labels, isManager, defaultManager }): OldNode => {
    const architecture = state.nodeStatus.get(id)?.platform.arch;
    const role = (isManager === true || defaultManager === "fixed") && { isManager: true as const };
    return { id, name, labels, ...role, ...(architecture && { architecture }) };
  });
  const others = items.flatMap(({ node, state: itemState }) =>
    itemState === "pending" && node !== undefined && !nodes.some(({ name }) => name === node) ? node : [],
  );
  return [...nodes, ...[...new Set(others)].map((name) => ({ name, labels: {} }))].sort(byName);
}

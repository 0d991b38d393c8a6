// Groups the snapshots of the cluster's repository into the backups of one stack. Each has all data that one run, or
// the backup before one update, has saved of that stack. Pure.

import { compareBy } from "../../base/compare.ts";
import { optionalField } from "../../base/optional-field.ts";
import type { ClusterBackup, ListedSnapshot, StackEntry } from "../../model/cluster/cluster-backup.ts";
import type { Snapshot } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { type ClusterData, clusterDataOf, labelOf, lastingServices, stackOf } from "./data.ts";
import { entriesOf, findSaved, updateEntriesOf } from "./entries.ts";
import { snapshotsByIndex } from "./repository.ts";
import { snapshotsByUpdateMark } from "./update-marks.ts";

export type StackSnapshot = {
  /** That of its first part. The ID of any part names it too. */
  readonly id: string;
  readonly atMs: number;
  /** Sorted by label. */
  readonly parts: readonly ListedSnapshot[];
  readonly isBeforeUpdate: boolean;
  /** The labels of the parts that davit wanted to read at one moment, and could not. */
  readonly live: readonly string[];
  /** These sum up the parts, for the choice between backups. */
  readonly consistency: "moment" | "live";
  readonly liveDatabase: string | undefined;
  /** Known only for the last backup, and for those from before updates. */
  readonly warnings: readonly string[];
};

/** Lists the cluster's data as if nothing were excluded, because earlier backups may have what is excluded now. */
export function allDataOf(state: State, setting: ClusterBackup): readonly ClusterData[] {
  return clusterDataOf(state, { ...setting, excluded: [] });
}

/** Returns them oldest first. */
export function stackSnapshotsOf(
  state: State,
  setting: ClusterBackup,
  listing: readonly ListedSnapshot[],
  stack: string,
): readonly StackSnapshot[] {
  const all = allDataOf(state, setting);
  const isOwn = labelFilterOf(state, all, stack);
  const labelled = listing.map((one) => ({ ...one, label: presentLabelOf(setting, one) }));
  const own = new Map(labelled.flatMap((one) => (isOwn(one.label) ? [[one.id, one]] : [])));
  const alwaysLive = new Set(
    all.filter((data) => data.volume?.backup?.pause === false || findSaved(setting, data)?.isFile).map(labelOf),
  );
  const indexes = snapshotsByIndex(listing);
  const firstRuns = new Map(indexes.flatMap((ids, run) => ids.map((id) => [id, run] as const)).toReversed());
  const groupOf = (ids: readonly string[], entry?: StackEntry, isBeforeUpdate = false): readonly StackSnapshot[] => {
    const parts = newestOfEach(
      ids.flatMap((id) => own.get(id) ?? []),
      firstRuns,
    ).map((part) => ({
      ...optionalField("bytes", entry?.data.find(({ snapshot }) => snapshot === part.id)?.bytes),
      ...part,
    }));
    const [first] = parts;
    if (first === undefined) return [];
    const atMs = entry?.atMs ?? Math.min(...parts.map((one) => one.momentMs ?? one.atMs));
    const live = parts.flatMap(({ label, consistency, liveDatabase }) =>
      liveDatabase !== undefined || (consistency === "live" && !alwaysLive.has(label)) ? label : [],
    );
    const liveDatabase = parts.find((part) => part.liveDatabase !== undefined)?.liveDatabase;
    const consistency = live.length === 0 ? "moment" : "live";
    return [
      { id: first.id, atMs, parts, isBeforeUpdate, live, consistency, liveDatabase, warnings: entry?.warnings ?? [] },
    ];
  };
  const idsOf = ({ data }: StackEntry): readonly string[] => data.flatMap(({ snapshot }) => snapshot ?? []);
  const runs = distinct([
    ...indexes.flatMap((ids) => groupOf(ids)),
    ...entriesOf(setting).flatMap((entry) => groupOf(idsOf(entry), entry)),
  ]);
  // The clock of a node may have been ahead, so no run counts as later than the one after it.
  const ordered = runs.map((run, at) => ({ run, atMs: Math.min(...runs.slice(at).map(({ atMs }) => atMs)) }));
  const updates = distinct([
    ...snapshotsByUpdateMark(listing).flatMap((ids) => groupOf(ids, undefined, true)),
    ...updateEntriesOf(state).flatMap((entry) => groupOf(idsOf(entry), entry, true)),
  ])
    .filter(({ id }) => !runs.some((run) => run.id === id))
    .map((run) => ({ run, atMs: run.atMs }));
  return [...ordered, ...updates].sort((a, b) => a.atMs - b.atMs).map(({ run }) => run);
}

/** Adds to the snapshots of one piece of data the IDs under which its stack's backups are listed. */
export function withStackSnapshots(
  state: State,
  setting: ClusterBackup,
  listing: readonly ListedSnapshot[],
  label: string,
  snapshots: readonly Snapshot[],
): readonly Snapshot[] {
  const stack = allDataOf(state, setting).find((data) => labelOf(data) === label)?.stack;
  const backups = stack === undefined ? [] : stackSnapshotsOf(state, setting, listing, stack);
  const ids = new Map(backups.flatMap(({ id, parts }) => parts.map((part) => [part.id, id] as const)));
  return snapshots.map((one) => ({ ...one, ...optionalField("stackSnapshot", ids.get(one.id)) }));
}

/** The label of a host's folder begins with its node, which a rebuild may have renamed since. */
function presentLabelOf({ renamedNodes = [] }: ClusterBackup, { label, atMs }: ListedSnapshot): string {
  const [node = "", ...path] = label.split(":");
  const renamings = path.length === 0 ? [] : renamedNodes.filter((one) => atMs < one.atMs);
  return [renamings.reduce((name, { names }) => new Map(names).get(name) ?? name, node), ...path].join(":");
}

/**
 * An index also names earlier snapshots that must stay, such as the last full one of data that has shrunk. A clock may
 * have been wrong, so the newest is that of the latest run, or else the one that the index names first.
 */
function newestOfEach(
  named: readonly ListedSnapshot[],
  firstRuns: ReadonlyMap<string, number>,
): readonly ListedSnapshot[] {
  const runOf = ({ id }: ListedSnapshot): number => firstRuns.get(id) ?? 0;
  const oldestFirst = named.toReversed().sort((a, b) => runOf(a) - runOf(b));
  return [...new Map(oldestFirst.map((one) => [one.label, one])).values()].sort(compareBy(({ label }) => label));
}

/** A stack whose backup has failed keeps its entry, so several indexes name the same snapshots. */
function distinct(snapshots: readonly StackSnapshot[]): readonly StackSnapshot[] {
  return [...new Map(snapshots.map((one) => [one.id, one])).values()];
}

/** Of a removed stack, only the names of its volumes tell to whom they belonged. */
function labelFilterOf(state: State, all: readonly ClusterData[], stack: string): (label: string) => boolean {
  const owners = new Map(all.map((data) => [labelOf(data), data.stack]));
  const isRemoved = !lastingServices(state).some((service) => stackOf(service) === stack);
  return (label) => (owners.has(label) ? owners.get(label) === stack : isRemoved && label.startsWith(`${stack}_`));
}

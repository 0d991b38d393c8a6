// Converts the records of schema 16 and earlier, which davit 0.1.0 to 0.6.0 have stored, and converts them back for
// davit 0.6.0. Those releases kept the lists in the cluster's record, and had other names for many fields. Pure.

import { byName, compareText } from "#core/base/compare.ts";
import { LIST_KINDS, type ListKind, listOf, recordsOf, restoreWaitOf } from "#core/model/lists.ts";
import type { RecordKind } from "#core/model/records.ts";
import { emptyState, findCluster, RECORD_KINDS, type State } from "#core/model/world.ts";
import { withPresentShape } from "./0017_causes.ts";
import { fromOldNames, toOldNames } from "./0017_names.ts";

type Row = { readonly id: string };
/** The records of some kinds, as they are stored. */
export type Rows = ReadonlyMap<RecordKind, readonly Row[]>;
type OldLists = Readonly<Partial<Record<string, readonly never[]>>>;

/** The field of the cluster's record that had each list. Two more lists are made of two fields each. */
const FIELDS = {
  limitSetting: "limits",
  stackGrants: "stackGrants",
  formerName: "formerNames",
  stackProject: "stackProjects",
  namedConfig: "namedConfigs",
  notificationChannel: "notificationChannels",
  invitation: "invitations",
  dataRollback: "dataRollbacks",
  unreportedHost: "unreportedHosts",
  possiblyUsedVolume: "possiblyUsedVolumeIds",
  removedVolume: "removedVolumesWithData",
  deletedVolume: "deletedVolumeNames",
  stagingLeftover: "stagingLeftovers",
  unfinishedMove: "unfinishedMoves",
  folderPin: "folderPins",
  imageVolumePin: "imageVolumePins",
  knownFolder: "knownFolders",
  formerMounts: "formerMounts",
  keptHostname: "keptHostnames",
} as const satisfies Partial<Record<ListKind, string>>;
const PLAIN_LISTS = Object.entries(FIELDS) as [keyof typeof FIELDS, string][];
const RUNTIME_FIELDS = { main: "functionRuntimes", edge: "edgeFunctionRuntimes" } as const;
const LIST_FIELDS: ReadonlySet<string> = new Set([
  ...Object.values({ ...FIELDS, ...RUNTIME_FIELDS }),
  "nodesUnreportedSinceRestore",
  "deadInBackupNodeIds",
]);

export function convert(old: Rows): Rows {
  const rows = new Map(
    old.entries().map(([kind, all]) => [kind, all.map((row) => withPresentShape(kind, fromOldNames(kind, row)))]),
  );
  const [cluster] = rows.get("cluster") ?? [];
  if (cluster === undefined) return rows;
  const fields = Object.entries(cluster).filter(([field]) => !LIST_FIELDS.has(field));
  rows.set("cluster", [Object.fromEntries(fields) as Row]);
  const lists = listsIn(cluster as unknown as OldLists, new Set(old.get("configFile")?.map(({ id }) => id)));
  for (const kind of LIST_KINDS) rows.set(kind, [...recordsOf(kind, lists[kind] as never[]).values()]);
  return rows;
}

function listsIn(cluster: OldLists, configFiles: ReadonlySet<string>): Readonly<Record<ListKind, readonly unknown[]>> {
  const { nodesUnreportedSinceRestore: nodeNames, deadInBackupNodeIds: deadNodeIds = [], namedConfigs = [] } = cluster;
  const plain = Object.fromEntries(PLAIN_LISTS.map(([kind, field]) => [kind, cluster[field] ?? []]));
  return {
    ...(plain as Record<keyof typeof FIELDS, readonly never[]>),
    // Releases that did not know named configs have deleted their contents.
    namedConfig: namedConfigs.filter(({ file }: { readonly file: string }) => configFiles.has(file)),
    restoreWait: nodeNames === undefined ? [] : [{ nodeNames, deadNodeIds }],
    functionRuntimes: Object.entries(RUNTIME_FIELDS).flatMap(([group, field]) =>
      cluster[field] === undefined ? [] : { group, runtimes: cluster[field] },
    ),
  };
}

/** Takes back what 0017_lists.sql does to rows that are no records. */
export const revertSql = "UPDATE audit SET record = json_remove(record, '$.sshUser') WHERE action = 'node.add'";

export function revert(rows: Rows): Rows {
  const state = emptyState();
  for (const [kind, all] of rows) for (const row of all) state[kind].set(row.id, row as never);
  const cluster = findCluster(state);
  if (cluster !== undefined) state.cluster.set(cluster.id, { ...cluster, ...oldListsOf(state) });
  const kinds = RECORD_KINDS.filter((kind) => rows.has(kind) && !LIST_KINDS.includes(kind as ListKind));
  return new Map(kinds.map((kind) => [kind, [...state[kind].values()].map((record) => toOldNames(kind, record))]));
}

function oldListsOf(state: State): object {
  const wait = restoreWaitOf(state);
  // davit 0.6.0 expects these three lists to be sorted.
  const sorted = {
    stackGrants: listOf(state, "stackGrants").sort((a, b) => compareText(a.stack, b.stack)),
    namedConfig: listOf(state, "namedConfig").sort(byName),
    notificationChannel: listOf(state, "notificationChannel").sort(byName),
  };
  return Object.fromEntries([
    ...PLAIN_LISTS.filter(([kind]) => state[kind].size > 0).map(([kind, field]) => [
      field,
      kind in sorted ? sorted[kind as keyof typeof sorted] : listOf(state, kind),
    ]),
    ...listOf(state, "functionRuntimes").map(({ group, runtimes }) => [RUNTIME_FIELDS[group], runtimes]),
    ...Object.entries(
      wait ? { nodesUnreportedSinceRestore: wait.nodeNames, deadInBackupNodeIds: wait.deadNodeIds } : {},
    ),
  ]) as object;
}

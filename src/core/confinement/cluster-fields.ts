// Says for each field of the cluster's record, and for each of its lists, what a confined token sees of it and whether
// its commands may change it. One without a row does not compile. Pure.

import { deepEqual } from "../base/canonical.ts";
import { LIST_KINDS, type ListEntries, type ListKind, listOf } from "../model/lists.ts";
import type { Cluster } from "../model/records.ts";
import { matchesStack, patternsOverlap } from "../model/services/stack-name.ts";
import type { State } from "../model/world.ts";
import type { TextFilter } from "./hidden-texts.ts";

type Verdict<Value> = {
  /** Returns the part that the token sees. Without this function, the field is hidden. */
  readonly show?: (value: Value, pattern: string, hide: TextFilter) => Value | undefined;
  /** Set if the commands of stacks keep the field up to date. No request chooses its contents for another stack. */
  readonly isWritable?: true;
};
type Entry = { readonly stack?: string | undefined };

const ADMINS_ONLY = {};
const READ_ONLY = { show: <Value>(value: Value): Value => value };
const WRITE_ONLY = { isWritable: true } as const;

const VERDICTS: { readonly [Field in keyof Cluster]-?: Verdict<NonNullable<Cluster[Field]>> } = {
  id: READ_ONLY,
  name: READ_ONLY,
  createdAtMs: READ_ONLY,
  addressPool: READ_ONLY,
  logRetention: READ_ONLY,
  restore: { show: ownHolds, isWritable: true },
  backup: ADMINS_ONLY,
  isBackupHidden: ADMINS_ONLY,
  rebuild: ADMINS_ONLY,
  origin: ADMINS_ONLY,
  encryption: ADMINS_ONLY,
  meshPort: ADMINS_ONLY,
  ipv6: ADMINS_ONLY,
  trustedProxies: ADMINS_ONLY,
  clock: ADMINS_ONLY,
  dashboard: ADMINS_ONLY,
  lostStandby: ADMINS_ONLY,
  acceptsMissingWitness: ADMINS_ONLY,
};
const FIELDS = Object.keys(VERDICTS) as readonly (keyof Cluster)[];

const LIST_VERDICTS: { readonly [Kind in ListKind]: Verdict<readonly ListEntries[Kind][]> } = {
  restoreWait: { show: (waits) => waits.map(({ nodeNames }) => ({ nodeNames, deadNodeIds: [] })) },
  limitSetting: { show: entriesThatApply },
  stackGrants: { show: entriesThatApply },
  namedConfig: { show: ownEntries, isWritable: true },
  stackProject: { show: ownEntries, isWritable: true },
  folderPin: { show: ownPins, isWritable: true },
  imageVolumePin: { show: ownPins, isWritable: true },
  unreportedHost: WRITE_ONLY,
  possiblyUsedVolume: WRITE_ONLY,
  formerName: WRITE_ONLY,
  knownFolder: WRITE_ONLY,
  formerMounts: WRITE_ONLY,
  deletedVolume: WRITE_ONLY,
  removedVolume: WRITE_ONLY,
  stagingLeftover: WRITE_ONLY,
  unfinishedMove: WRITE_ONLY,
  dataRollback: ADMINS_ONLY,
  keptHostname: ADMINS_ONLY,
  functionRuntimes: ADMINS_ONLY,
  notificationChannel: ADMINS_ONLY,
  invitation: ADMINS_ONLY,
};

/** As in STACKS_OF_RECORD. */
export const STACKS_OF_LISTS = Object.fromEntries(
  LIST_KINDS.map((kind) => [kind, LIST_VERDICTS[kind].isWritable === true ? "shared" : "none"]),
) as Readonly<Record<ListKind, "shared" | "none">>;

export function visibleEntries<Kind extends ListKind>(
  state: State,
  kind: Kind,
  pattern: string,
  hide: TextFilter,
): readonly ListEntries[Kind][] {
  return LIST_VERDICTS[kind].show?.(listOf(state, kind), pattern, hide) ?? [];
}

export function visibleCluster(cluster: Cluster, pattern: string, hide: TextFilter): Cluster {
  const entries = FIELDS.map((field) => [
    field,
    cluster[field] === undefined ? undefined : VERDICTS[field].show?.(cluster[field] as never, pattern, hide),
  ]);
  const visible = Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as Cluster;
  return cluster.backup === undefined || cluster.backup.isOff === true ? visible : { ...visible, isBackupHidden: true };
}

export function changesOnlyWritableFields(before: Cluster, after: Cluster): boolean {
  // The removal of a stack adds to this part of the backup's record. No request chooses what it adds.
  const valueIn = (cluster: Cluster, field: keyof Cluster): unknown =>
    field === "backup" ? cluster.backup && { ...cluster.backup, ofRemovedStacks: [] } : cluster[field];
  return FIELDS.every(
    (field) => VERDICTS[field].isWritable === true || deepEqual(valueIn(before, field), valueIn(after, field)),
  );
}

/** An entry is for a stack, a pattern, or the whole cluster. */
function entriesThatApply<One extends Entry>(entries: readonly One[], pattern: string): readonly One[] {
  return entries.filter(({ stack }) => stack === undefined || patternsOverlap(pattern, stack));
}

function ownEntries<One extends Entry>(entries: readonly One[], pattern: string): readonly One[] {
  return entries.filter(({ stack }) => matchesStack(pattern, stack));
}

function ownPins<Pin extends Entry>(pins: readonly Pin[], pattern: string): readonly Pin[] {
  return ownEntries(pins, pattern).map((pin) => ({ ...pin, hostKey: "" }));
}

/** Returns only those entries of a restore's record that keep the token's own services from starting. */
function ownHolds(restore: NonNullable<Cluster["restore"]>, pattern: string, hide: TextFilter): Cluster["restore"] {
  const missing = ownEntries(restore.missing, pattern).flatMap((item) =>
    item.kind === "service" && item.heldVolumes !== undefined ? { ...item, description: hide(item.description) } : [],
  );
  return missing.length === 0 ? undefined : { missing, uncheckedServices: [], uncheckedNodes: [] };
}

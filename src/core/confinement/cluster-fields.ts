// Says for each field of the cluster's record what a confined token sees of it, and whether its commands may change it.
// A field without a row does not compile. Pure.

import { deepEqual } from "../base/canonical.ts";
import type { Cluster } from "../model/records.ts";
import { matchesStack, patternsOverlap } from "../model/services/stack-name.ts";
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
  nodesUnreportedSinceRestore: READ_ONLY,
  limits: { show: entriesThatApply },
  stackGrants: { show: entriesThatApply },
  namedConfigs: { show: ownEntries, isWritable: true },
  stackProjects: { show: ownEntries, isWritable: true },
  folderPins: { show: ownPins, isWritable: true },
  imageVolumePins: { show: ownPins, isWritable: true },
  restore: { show: ownHolds, isWritable: true },
  unreportedHosts: WRITE_ONLY,
  possiblyUsedVolumeIds: WRITE_ONLY,
  formerNames: WRITE_ONLY,
  knownFolders: WRITE_ONLY,
  formerMounts: WRITE_ONLY,
  deletedVolumeNames: WRITE_ONLY,
  removedVolumesWithData: WRITE_ONLY,
  stagingLeftovers: WRITE_ONLY,
  unfinishedMoves: WRITE_ONLY,
  backup: ADMINS_ONLY,
  rebuild: ADMINS_ONLY,
  origin: ADMINS_ONLY,
  dataRollbacks: ADMINS_ONLY,
  keptHostnames: ADMINS_ONLY,
  encryption: ADMINS_ONLY,
  meshPort: ADMINS_ONLY,
  ipv6: ADMINS_ONLY,
  trustedProxies: ADMINS_ONLY,
  functionRuntimes: ADMINS_ONLY,
  edgeFunctionRuntimes: ADMINS_ONLY,
  clock: ADMINS_ONLY,
  deadInBackupNodeIds: ADMINS_ONLY,
  notificationChannels: ADMINS_ONLY,
  dashboard: ADMINS_ONLY,
  invitations: ADMINS_ONLY,
  lostStandby: ADMINS_ONLY,
  acceptsMissingWitness: ADMINS_ONLY,
};
const FIELDS = Object.keys(VERDICTS) as readonly (keyof Cluster)[];

export function visibleCluster(cluster: Cluster, pattern: string, hide: TextFilter): Cluster {
  const entries = FIELDS.map((field) => [
    field,
    cluster[field] === undefined ? undefined : VERDICTS[field].show?.(cluster[field] as never, pattern, hide),
  ]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as Cluster;
}

export function changesOnlyWritableFields(before: Cluster, after: Cluster): boolean {
  return FIELDS.every((field) => VERDICTS[field].isWritable === true || deepEqual(before[field], after[field]));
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

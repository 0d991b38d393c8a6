// Defines the cluster's lists, such as its grants and the folders that tasks must find again. Each entry is a record of
// its own, and a list keeps the order in which its entries were added. Pure.

import type { StackInputs, StackProject } from "#contract/services/service-spec.ts";
import { canonicalJson, deepEqual } from "../base/canonical.ts";
import type { NodeId, VolumeId } from "../base/ids.ts";
import type { StackGrants } from "./access/grants.ts";
import type { LimitSetting } from "./access/limits.ts";
import type { DataRollback } from "./cluster/data-rollback.ts";
import type { NotificationChannel } from "./cluster/notification-channel.ts";
import type { NodeInvitation } from "./nodes/node-invitation.ts";
import type { BindMount, VolumeMount } from "./services/mounts.ts";
import type { NamedConfig } from "./services/named-config.ts";
import type { KnownFolder } from "./volumes/known-folder.ts";
import type { StagingLeftover } from "./volumes/staging-volume.ts";
import type { FolderPin, ImageVolumePin, RemovedVolumeWithData, UnreportedHost } from "./volumes/volume-pin.ts";
import type { UnfinishedMove } from "./volumes/volume-transfer.ts";

export type ListEntries = {
  /** The limits of stacks and tokens that an admin has changed. */
  readonly limitSetting: LimitSetting;
  /** What an admin allows confined tokens to use in each stack. */
  readonly stackGrants: StackGrants;
  /** The names of removed objects that other, confined stacks cannot take without a grant. */
  readonly formerName: FormerName;
  /** The projects that stacks were deployed from. The entry of a removed stack stays until the next deployment. */
  readonly stackProject: { readonly stack: string; readonly project: StackProject; readonly inputs?: StackInputs };
  /** Read it with `namedConfigsOf`. */
  readonly namedConfig: NamedConfig;
  readonly notificationChannel: NotificationChannel;
  /** The invitations of edge nodes. Expired ones stay until the list changes again. */
  readonly invitation: NodeInvitation;
  /** The versions of the function runtime that the nodes of the main site, or the edge nodes, last reported. Sorted. */
  readonly functionRuntimes: { readonly group: "main" | "edge"; readonly runtimes: readonly string[] };
  readonly dataRollback: DataRollback;
  /** Has one entry, from a restore of the coordinator until its nodes have reported their volumes. */
  readonly restoreWait: RestoreWait;
  /**
   * The hosts that may have volumes without a record. After a restore, these are dead nodes and hosts that the backup
   * lacks. A host that joins with the volumes of another cluster is listed too.
   */
  readonly unreportedHost: UnreportedHost;
  /** The unused volumes of stacks whose lost changes the user has dismissed. A lost version may have written to them. */
  readonly possiblyUsedVolume: VolumeId;
  /** The volumes that were removed while their data stayed on the nodes. */
  readonly removedVolume: RemovedVolumeWithData;
  /** The names of the volumes that commands have removed. Their backups are no danger to a new volume. */
  readonly deletedVolume: string;
  /** Staging volumes (temporary volumes that receive copied data) that still have to be deleted. */
  readonly stagingLeftover: StagingLeftover;
  readonly unfinishedMove: UnfinishedMove;
  /** Where services write to folders of their hosts. Written by the control loop. */
  readonly folderPin: FolderPin;
  /** The same for the volumes that images declare. */
  readonly imageVolumePin: ImageVolumePin;
  /** The host folders that tasks must find again. */
  readonly knownFolder: KnownFolder;
  /** Where the services of removed stacks have had their data, until those stacks are deployed again. */
  readonly formerMounts: FormerMounts;
  /** The host names that replicas with data keep. Written by the control loop. */
  readonly keptHostname: KeptHostname;
};

export type RestoreWait = {
  readonly nodeNames: readonly string[];
  /**
   * The nodes that the backup lists as dead. They may have returned since with newer data, so the coordinator waits for
   * them until a user confirms them dead again.
   */
  readonly deadNodeIds: readonly NodeId[];
};

export type FormerMounts = {
  readonly stack: string;
  readonly service: string;
  readonly mounts: readonly (VolumeMount | BindMount)[];
};

/** `stack` was the object's owner. It is absent for a shared object. */
export type FormerName = {
  readonly kind: "volume" | "secret" | "network";
  readonly name: string;
  readonly stack?: string;
};

/** `replica` is a number or, for a global service, the name of a node. */
export type KeptHostname = { readonly service: string; readonly replica: string; readonly hostname: string };

/** The keys are stored, so changing one takes a migration. */
const KEYS: { readonly [Kind in ListKind]: (entry: ListEntries[Kind]) => string } = {
  limitSetting: ({ stack = "" }) => stack,
  stackGrants: ({ stack }) => stack,
  formerName: ({ kind, name }) => `${kind} ${name}`,
  stackProject: ({ stack }) => stack,
  namedConfig: ({ id }) => id,
  notificationChannel: ({ name }) => name,
  invitation: ({ nodeId }) => nodeId,
  functionRuntimes: ({ group }) => group,
  dataRollback: ({ stack }) => stack,
  restoreWait: () => "",
  // A host may be awaited for several reasons.
  unreportedHost: canonicalJson,
  possiblyUsedVolume: (id) => id,
  removedVolume: ({ name }) => name,
  deletedVolume: (name) => name,
  stagingLeftover: ({ nodeId, name }) => `${nodeId} ${name}`,
  unfinishedMove: ({ id }) => id,
  folderPin: ({ stack = "", service, slot }) => `${stack} ${service} ${slot}`,
  imageVolumePin: ({ serviceId, slot, nodeId }) => `${serviceId} ${slot > 0 ? slot : nodeId}`,
  knownFolder: ({ nodeId, path }) => `${nodeId} ${path}`,
  formerMounts: ({ stack, service }) => `${stack} ${service}`,
  keptHostname: ({ service, replica }) => keptHostnameKey(service, replica),
};

export type ListKind = keyof ListEntries;
export const LIST_KINDS = Object.keys(KEYS) as readonly ListKind[];

export type ListRecords = { readonly [Kind in ListKind]: { readonly id: string; readonly entry: ListEntries[Kind] } };
type Lists<Kind extends ListKind> = { readonly [One in Kind]: ReadonlyMap<string, ListRecords[One]> };
type ListChange = {
  readonly [Kind in ListKind]:
    | { readonly op: "put"; readonly kind: Kind; readonly record: ListRecords[Kind] }
    | { readonly op: "delete"; readonly kind: Kind; readonly id: string };
}[ListKind];

export function isListKind(kind: string): kind is ListKind {
  return Object.hasOwn(KEYS, kind);
}

export function listOf<Kind extends ListKind>(state: Lists<Kind>, kind: Kind): ListEntries[Kind][] {
  return Array.from(state[kind].values(), ({ entry }) => entry);
}

/** Adds the entry at the end, unless it takes the place of one with its key. */
export function putEntry<Kind extends ListKind>(kind: Kind, entry: ListEntries[Kind]): ListChange {
  return { op: "put", kind, record: { id: KEYS[kind](entry), entry } } as ListChange;
}

export function deleteEntry<Kind extends ListKind>(kind: Kind, entry: ListEntries[Kind]): ListChange {
  return { op: "delete", kind, id: KEYS[kind](entry) };
}

/** Returns the records of these entries. Of several with one key, the first stays. */
export function recordsOf<Kind extends ListKind>(
  kind: Kind,
  entries: readonly ListEntries[Kind][],
): ReadonlyMap<string, ListRecords[Kind]> {
  const records = new Map<string, ListRecords[Kind]>();
  for (const entry of entries) {
    const id = KEYS[kind](entry);
    if (!records.has(id)) records.set(id, { id, entry } as ListRecords[Kind]);
  }
  return records;
}

/** Returns the changes after which the list has these entries in this order. */
export function replaceList<Kind extends ListKind>(
  state: Lists<Kind>,
  kind: Kind,
  entries: readonly ListEntries[Kind][],
): readonly ListChange[] {
  const [before, after] = [state[kind], recordsOf(kind, entries)];
  const ids = [...after.keys()];
  const deletions: ListChange[] = [];
  // The entries at the start keep their places for as long as the list has them in that order.
  let staying = 0;
  for (const id of before.keys())
    if (id === ids[staying]) staying++;
    else deletions.push({ op: "delete", kind, id });
  const changed = [...after.values()].filter(
    ({ id, entry }, index) => index >= staying || !deepEqual(before.get(id)?.entry, entry),
  );
  return [...deletions, ...changed.map(({ entry }) => putEntry(kind, entry))];
}

export function restoreWaitOf(state: Lists<"restoreWait">): RestoreWait | undefined {
  return listOf(state, "restoreWait")[0];
}

export function keptHostnameKey(service: string, replica: string): string {
  return `${service} ${replica}`;
}

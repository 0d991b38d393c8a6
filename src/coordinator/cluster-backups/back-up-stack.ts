// Saves the data of one stack, and returns its entry for the index. Dumps come first, then all that shows one moment,
// and last the files that are read live. So a file is never older than the row that names it.

import { knownFoldersIn } from "#core/assignments/folder-uses.ts";
import { labelOf } from "#core/backups/cluster/data.ts";
import { findSaved, heldAfter, isTooLarge, missingDataError } from "#core/backups/cluster/entries.ts";
import { liveDatabaseFields } from "#core/backups/consistency.ts";
import { linkedGroupOf, stackMomentWarnings } from "#core/backups/moments.ts";
import { writtenByOf } from "#core/backups/written-by.ts";
import { DavitError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { type PlannedData, RESTICS_PER_NODE, type StackPlan } from "#core/commands/backups/cluster-run-plan.ts";
import { backupHooksOf } from "#core/commands/volumes/volume-settings.ts";
import type { ClusterBackup, DataFacts, DataName, SavedData, StackEntry } from "#core/model/cluster/cluster-backup.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupConsistency, BackupProgress } from "#core/model/volumes/volume-backup.ts";
import type { State } from "#core/model/world.ts";
import { forEachConcurrently } from "#images/streams.ts";
import type { Slot } from "../controllers/work-queue.ts";
import {
  createSnapshotOfMoment,
  type CreatedSnapshot,
  type MomentRepository,
} from "../volumes/clients/moment-snapshot.ts";
import type { BackupTarget } from "../volumes/clients/repository-client.ts";
import { type HoldMoment, type ReadAtOneMoment, SharedMoments } from "../volumes/clients/shared-moments.ts";
import { readerSlotOf } from "../volumes/node-slots.ts";
import type { ClusterBackupClient } from "./client.ts";
import { holdOnNodes } from "./stack-moment.ts";

const MEASUREMENTS_AT_ONCE = 4;

export type StackBackupInput = {
  readonly client: ClusterBackupClient;
  readonly state: State;
  readonly backup: ClusterBackup;
  readonly plan: StackPlan;
  readonly targetOf: (node: Node, label: string) => BackupTarget;
  readonly newId: () => string;
  readonly nowMs: () => number;
  readonly signal: AbortSignal;
  readonly onProgress: (progress: BackupProgress) => void;
};

type Found = PlannedData & { readonly label: string; readonly facts: DataFacts };
type Result = { readonly data: Found; readonly created: CreatedSnapshot };

/** The caller of `backUpStack` holds these slots. */
export function readerSlotsOf({ data }: StackPlan): readonly Slot[] {
  return data.flatMap(({ volume, node }) => (volume === undefined ? [] : readerSlotOf(volume, node)));
}

export async function backUpStack(input: StackBackupInput): Promise<StackEntry> {
  const { backup, plan } = input;
  const found = await inspectAll(input);
  const large = found.filter((data) => isTooLarge(backup, data, data.facts));
  const present = found.filter((data) => !large.includes(data) && "diskBytes" in data.facts);
  const { before = [], moment = [], live = [] } = Object.groupBy(present, consistencyOf);
  const save = createSaver(input, present);
  const results = [
    ...(await allOf(before.map((data) => save(data)))),
    ...(await saveAtOneMoment(input, moment, save)),
    ...(await allOf(live.map((data) => save(data)))),
  ];
  const moments = results.map(({ data: { name }, created }) => ({
    ...created.moment,
    name,
    liveDatabase: created.liveDatabase,
  }));
  const pausesMs = moments.flatMap((one) => one.pausesMs ?? []);
  const hookWarnings = results.flatMap(({ data, created }) => created.warnings.map((text) => `${data.name}: ${text}`));
  const warnings = [...plan.warnings, ...stackMomentWarnings(moments), ...hookWarnings];
  return {
    atMs: input.nowMs(),
    versions: plan.versions,
    data: found
      .filter((data) => !large.includes(data))
      .map((data) => savedDataOf(backup, data, results.find((result) => result.data === data)?.created)),
    ...(large.length > 0 && { largeFolders: large.map((data) => ({ ...nameOf(data), diskBytes: diskBytesOf(data) })) }),
    ...(pausesMs.length > 0 && { pauseMs: Math.max(...pausesMs) }),
    ...(warnings.length > 0 && { warnings }),
  };
}

async function inspectAll({ client, state, backup, plan, signal }: StackBackupInput): Promise<readonly Found[]> {
  const found = new Map<PlannedData, Found>();
  await forEachConcurrently(plan.data, MEASUREMENTS_AT_ONCE, async (data) => {
    const facts = await client.inspect(
      data.holder,
      data.source,
      signal,
      knownFoldersIn(state, data.holder, data.source),
    );
    const failure =
      facts.kind === "missing" ? missingDataError(data, findSaved(backup, data), facts.goneFolder) : undefined;
    if (failure !== undefined) throw new DavitError("conflict", failure);
    found.set(data, { ...data, facts, label: labelOf(data) });
  });
  return plan.data.flatMap((data) => found.get(data) ?? []);
}

function nameOf({ kind, name, node }: DataName): DataName {
  return { kind, name, node };
}

function diskBytesOf({ facts }: Found): number {
  return "diskBytes" in facts ? facts.diskBytes : 0;
}

/** A moment needs a folder, so a single file of a host is read live. */
function consistencyOf({ volume, facts }: Found): BackupConsistency {
  if (volume?.backup?.before !== undefined) return "before";
  return volume?.backup?.pause === false || facts.kind === "file" ? "live" : "moment";
}

/** Waits for all, so that nothing still reads or pauses after a failure. */
async function allOf<Value>(promises: readonly Promise<Value>[]): Promise<readonly Value[]> {
  await Promise.allSettled(promises);
  return await Promise.all(promises);
}

type Save = (data: Found, moment?: { readonly hold: HoldMoment; readonly read: ReadAtOneMoment }) => Promise<Result>;

function createSaver({ client, state, targetOf, signal, onProgress }: StackBackupInput, all: readonly Found[]): Save {
  const queues = new Map<string, SerialQueue>();
  const progress = new Map(all.map((data) => [data, { doneBytes: 0, totalBytes: diskBytesOf(data) }]));
  const report = (data: Found, one: BackupProgress): void => {
    const values = [...progress.set(data, one).values()];
    const sumOf = (field: keyof BackupProgress): number => values.reduce((sum, value) => sum + value[field], 0);
    onProgress({ doneBytes: sumOf("doneBytes"), totalBytes: sumOf("totalBytes") });
  };
  return async (data, moment) => {
    const { holder, label, source, volume } = data;
    const key = `${holder.id} ${all.filter((one) => one.holder === holder).indexOf(data) % RESTICS_PER_NODE}`;
    const queue = queues.get(key) ?? new SerialQueue();
    queues.set(key, queue);
    const target = { ...targetOf(holder, label), signal, onProgress: (one: BackupProgress) => report(data, one) };
    const opened = await queue.run(() => client.open(target));
    const run: MomentRepository["run"] = (name, request) => queue.run(() => opened.run(name, request));
    const hooks = volume?.name === source ? backupHooksOf(state, volume) : { services: [] };
    const writtenBy = writtenByOf(state, data);
    const request = { volume: source, hooks, writtenBy, refuseIfEmpty: false, isIndexed: true } as const;
    const created = await (moment === undefined
      ? run("createSnapshot", request)
      : createSnapshotOfMoment({ ...opened, run, hold: moment.hold }, request, moment.read));
    if (created.beforeFailure !== undefined)
      throw new DavitError("unavailable", `${data.name}: ${created.beforeFailure}`);
    if (created.readFailure !== undefined)
      throw new DavitError(
        "unavailable",
        `cannot read these files of ${data.name} on ${holder.name}: ${created.readFailure}`,
      );
    report(data, { doneBytes: created.bytes, totalBytes: created.bytes });
    return { data, created };
  };
}

function saveAtOneMoment(input: StackBackupInput, all: readonly Found[], save: Save): Promise<readonly Result[]> {
  const hold = holdOnNodes(input.client, new Map(all.map((data) => [data.label, data])), input);
  const moments = new SharedMoments();
  return allOf(
    all.map((data) =>
      moments.during("stack", (read) => {
        const member = { volume: data.label, group: linkedGroupOf(data, all).label };
        return save(data, { hold, read: (reader) => read({ ...reader, ...member }) });
      }),
    ),
  );
}

function savedDataOf(backup: ClusterBackup, data: Found, created: CreatedSnapshot | undefined): SavedData {
  const { bytes = 0, snapshot, moment, liveDatabase } = created ?? {};
  const previous = findSaved(backup, data);
  const held = heldAfter(previous, bytes, backup.run?.isForced === true);
  return {
    ...nameOf(data),
    ...(snapshot && { snapshot, consistency: moment?.liveReason === undefined ? consistencyOf(data) : "live" }),
    ...liveDatabaseFields(liveDatabase, previous),
    bytes,
    diskBytes: diskBytesOf(data),
    ...(data.facts.kind === "file" && { isFile: true }),
    ...(data.generation && { generation: data.generation }),
    ...(held && { held }),
  };
}

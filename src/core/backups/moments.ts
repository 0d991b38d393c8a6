// Decides whether a backup tries to show one moment, which volumes share that moment, and what its result says. Pure.

import { dataNodesOf } from "../facts/volumes/copies.ts";
import { mountsVolume, servicesMounting } from "../facts/volumes/volume-users.ts";
import type { Node, Volume } from "../model/records.ts";
import type { BackupRun, FutilePauses } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";
import { backupRecordOf } from "./volume-backups.ts";

/** How often one backup pauses the services before it reads the live files. */
export const MAX_PAUSES = 3;
/** One failure may be a busy night. After this many in a row, a schedule tries only once a week. */
const MAX_FUTILE_BACKUPS = 2;
const FUTILE_RETRY_MS = 7 * 86_400_000;

export type MomentPlan =
  /** Backups with the same `group` share their pause if they start together. */
  | { readonly kind: "moment"; readonly group: string }
  /** `liveReason` is set unless the user has chosen this. */
  | { readonly kind: "live"; readonly liveReason?: string }
  | { readonly kind: "before" };

export type MomentResult = {
  /** Why the backup does not show one moment. */
  readonly liveReason?: string | undefined;
  /** The duration of each pause. */
  readonly pausesMs: readonly number[];
  /** All volumes whose backups show this moment. */
  readonly volumes: readonly string[];
  /** The volumes that should have shared this moment, but were read at another. */
  readonly apartFrom?: readonly string[];
};

export function planMoment(state: State, volume: Volume, node: Node, run: BackupRun): MomentPlan {
  const { before, after, pause } = volume.backup ?? {};
  if (before !== undefined) return { kind: "before" };
  if (pause === false) return { kind: "live" };
  const { count = 0, atMs = 0, reason = "" } = backupRecordOf(state, volume.id).lastBackup?.futilePauses ?? {};
  if (run.isScheduled === true && count >= MAX_FUTILE_BACKUPS && Math.abs(run.requestedAtMs - atMs) < FUTILE_RETRY_MS)
    return { kind: "live", liveReason: `davit tries a pause only once a week after it has failed: ${reason}` };
  // A change in another volume repeats the backups of the whole group, and `after` must run only once.
  return {
    kind: "moment",
    group: after === undefined ? `${node.id} ${firstLinkedId(state, volume, node)}` : volume.id,
  };
}

/** Volumes on a node are linked if a service mounts both, also by way of a third. */
function firstLinkedId(state: State, volume: Volume, node: Node): string {
  const onNode = [...state.volume.values()].filter(({ id }) => dataNodesOf(state.volumePin.get(id)).includes(node.id));
  const linked = new Map([[volume.id, volume]]);
  for (const member of linked.values())
    for (const service of servicesMounting(state, member))
      for (const other of onNode) if (mountsVolume(state, service, other)) linked.set(other.id, other);
  return [...linked.keys()].sort()[0] ?? volume.id;
}

export type MomentSummary = {
  readonly pauseMs?: number | undefined;
  readonly futilePauses?: FutilePauses | undefined;
  readonly notes: readonly string[];
  readonly warnings: readonly string[];
};

/** `result` is absent if the backup has not tried a moment. */
export function settleMoment(
  plan: MomentPlan,
  result: MomentResult | undefined,
  earlier: FutilePauses | undefined,
  nowMs: number,
  liveDatabase?: string,
): MomentSummary {
  if (plan.kind === "live")
    return (plan.liveReason ?? liveDatabase) === undefined
      ? { notes: ["with pause: false, it may not be crash-consistent"], warnings: [] }
      : { futilePauses: earlier, notes: [], warnings: [liveWarning(plan.liveReason, liveDatabase)] };
  if (result === undefined) return { notes: [], warnings: [] };
  const { liveReason: reason, pausesMs, volumes, apartFrom = [] } = result;
  const pauseMs = pausesMs.length === 0 ? undefined : Math.max(...pausesMs);
  if (reason === undefined) {
    const shared = volumes.length > 1 ? ` across ${volumes.toSorted().join(" and ")}` : "";
    return {
      pauseMs,
      notes: [`it is crash-consistent${shared}, ${describePauses(pausesMs)}`],
      warnings: apartWarnings(apartFrom),
    };
  }
  const futilePauses = pauseMs === undefined ? earlier : { count: (earlier?.count ?? 0) + 1, atMs: nowMs, reason };
  return { pauseMs, futilePauses, notes: [], warnings: [liveWarning(reason, liveDatabase)] };
}

function describePauses(pausesMs: readonly number[]): string {
  const longest = `${(Math.ceil(Math.max(0, ...pausesMs) / 100) / 10).toFixed(1)} s`;
  if (pausesMs.length === 0) return "without a pause";
  return pausesMs.length === 1 ? `with a pause of ${longest}` : `with ${pausesMs.length} pauses of at most ${longest}`;
}

function apartWarnings(volumes: readonly string[]): readonly string[] {
  if (volumes.length === 0) return [];
  return [
    `the backup shows another moment than that of ${volumes.toSorted().join(" and ")}, because one pause was not enough for all, so a database that spans these volumes may be damaged. Back up its dump with 'before'; for independent volumes, different schedules end this warning`,
  ];
}

/** Without a `reason`, the user has asked for a live backup. */
function liveWarning(reason: string | undefined, liveDatabase: string | undefined): string {
  if (liveDatabase !== undefined)
    return `the backup is not crash-consistent, so its ${liveDatabase} database may be damaged: ${reason ?? "the volume has 'pause: false'"}. For a large, busy database, back up a dump with 'before' (\`davit help volume-backups\`)`;
  return `the backup is not crash-consistent, so a database in it may be damaged: ${reason}. For a large, busy database, back up a dump with 'before'; for plain files, 'pause: false' ends this warning (\`davit help volume-backups\`)`;
}

type Linkable = { readonly node: string; readonly services: readonly { readonly id: string }[] };

/** Returns the first of the data on the same node that is linked to `data` in the same way. */
export function linkedGroupOf<Data extends Linkable>(data: Data, all: readonly Data[]): Data {
  const linked = new Set([data]);
  for (const member of linked)
    for (const other of all)
      if (other.node === data.node && other.services.some(({ id }) => member.services.some((one) => one.id === id)))
        linked.add(other);
  return all.find((one) => linked.has(one)) ?? data;
}

/** Says where the data of a stack does not show one moment. */
export function stackMomentWarnings(
  all: readonly (Partial<MomentResult> & { readonly name: string; readonly liveDatabase?: string | undefined })[],
): readonly string[] {
  const live = all.flatMap(({ name, liveReason, liveDatabase }) =>
    (liveReason ?? liveDatabase) === undefined ? [] : `${name}: ${liveWarning(liveReason, liveDatabase)}`,
  );
  const groups = new Set(all.flatMap(({ volumes }) => volumes?.toSorted().join(" and ") ?? []));
  if (groups.size <= 1 || live.length > 0) return live;
  return [
    `one pause was not enough for the whole stack, so these show different moments: ${[...groups].join("; ")}. Leave out large data that changes often with \`davit backup --exclude\`, or back up a dump (\`davit help volume-backups\`)`,
  ];
}

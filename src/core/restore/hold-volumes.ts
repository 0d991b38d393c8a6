// Puts all volumes on hold after the coordinator is restored from a backup, because any volume may have moved since the
// backup. No new task may use a volume until the nodes in `awaitedNodes` have reported their data. `uncheckedHosts`
// lists the hosts that joined after the backup was made. This file also cancels the volume operations that were in
// progress at the time of the backup, and pauses the removal of old snapshots. Pure.

import { clusterOf } from "../facts/nodes.ts";
import type { Change } from "../model/records.ts";
import type { VolumeBackup } from "../model/volume-backup.ts";
import type { UncheckedHost } from "../model/volume-pin.ts";
import { applyChanges, copyState, type State } from "../model/world.ts";
import type { Adoption } from "./adopt.ts";
import { agreedRoutes, type NodeReports } from "./reports.ts";

/** `adoption` holds the changes that update the backup from the nodes' reports. Returns it with the hold added. */
export function holdVolumes(backup: State, reports: NodeReports, adoption: Adoption): Adoption {
  const state = copyState(backup);
  applyChanges(state, adoption.changes);
  const nodes = [...state.node.values()];
  const uncheckedHosts = agreedRoutes(reports)
    .flatMap((section) => (section.kind === "mesh" ? section.nodes : []))
    .filter(({ nodeId }) => !state.node.has(nodeId))
    .map(({ name, endpoint }): UncheckedHost => ({ name, host: endpoint.host, isUnknown: true }));
  const awaitedNodes = nodes.map(({ name }) => name).sort();
  const formerlyDeadNodeIds = nodes.flatMap(({ id, confirmedDeadAtMs }) => (confirmedDeadAtMs === undefined ? [] : id));
  const changes: Change[] = [
    { op: "put", kind: "cluster", record: { ...clusterOf(state), awaitedNodes, formerlyDeadNodeIds, uncheckedHosts } },
  ];
  for (const id of state.volumeTransfer.keys()) changes.push({ op: "delete", kind: "volumeTransfer", id });
  for (const { stagedAtMs, stagedHistories: _histories, ...record } of state.volumeReplica.values())
    if (stagedAtMs !== undefined) changes.push({ op: "put", kind: "volumeReplica", record });
  // A restore of a volume may have completed long ago. Repeating it would replace newer data.
  const restores = [...state.volumeBackup.values()].filter(({ run }) => run?.kind === "restore");
  for (const { run: _run, ...record } of restores) changes.push({ op: "put", kind: "volumeBackup", record });
  const withRetention = [...state.volume.values()].filter(
    (volume) => Object.keys(volume.backup?.keep ?? {}).length > 0,
  );
  for (const { id } of withRetention) {
    const { run, ...record }: VolumeBackup = state.volumeBackup.get(id) ?? { id };
    // A forced backup would confirm the policy.
    const keptRun = run === undefined || run.kind === "restore" || run.isForced === true ? {} : { run };
    changes.push({ op: "put", kind: "volumeBackup", record: { ...record, ...keptRun, isKeepUnconfirmed: true } });
  }
  const silentNodes = nodes.filter(({ id }) => !reports.has(id));
  const notes = [...adoption.notes];
  if (state.volumeTransfer.size + restores.length > 0)
    notes.push(
      "the moves, imports and restores of volumes that were in progress at the time of the backup are cancelled",
    );
  if (withRetention.length > 0)
    notes.push(
      "no old backup of a volume is removed until you deploy its stack again, because keep may have changed after this backup was made",
    );
  if (silentNodes.length > 0 && state.volume.size > 0)
    notes.push(
      `no new task may use a volume until ${silentNodes.map(({ name }) => name).join(", ")} ${silentNodes.length === 1 ? "has" : "have"} answered, because newer data may be there. If a node is gone for good: davit node confirm-dead NODE`,
    );
  return { changes: [...adoption.changes, ...changes], notes };
}

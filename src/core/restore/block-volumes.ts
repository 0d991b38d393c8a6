// Blocks all volumes after the coordinator is restored from a backup, because any volume may have moved since the
// backup. No new task may use a volume until the nodes in `restoreWait` have reported their data.
// `unreportedHost` lists the hosts that joined after the backup was made. This file also cancels the volume operations
// that were in progress at the time of the backup, and pauses the removal of old snapshots. Pure.

import { withoutBrackets } from "../base/ip-address.ts";
import { mainSiteNodes } from "../facts/nodes/sites.ts";
import { mayHaveDataOf } from "../facts/volumes/volume-users.ts";
import { putEntry, replaceList } from "../model/lists.ts";
import type { MeshNode } from "../model/network/routes.ts";
import type { Change } from "../model/records.ts";
import type { VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { UnreportedHost } from "../model/volumes/volume-pin.ts";
import { applyChanges, copyState, type State } from "../model/world.ts";
import type { Adoption } from "./adopt.ts";
import { majorityRoutes, type NodeReports } from "./reports.ts";

/** Adds the changes that block volumes to `adoption`, the changes that update the backup from the nodes' reports. */
export function blockVolumesUntilReported(backup: State, reports: NodeReports, adoption: Adoption): Adoption {
  const state = copyState(backup);
  applyChanges(state, adoption.changes);
  const nodes = mainSiteNodes(state);
  const unreportedHosts = majorityRoutes(state, reports)
    .flatMap((section) => (section.kind === "mesh" ? section.nodes : []))
    .filter(({ nodeId }) => !state.node.has(nodeId))
    .map((node) => hostJoinedAfterBackup(state, node));
  const nodeNames = nodes.map(({ name }) => name).sort();
  const deadNodeIds = nodes.flatMap(({ id, confirmedDeadAtMs }) => (confirmedDeadAtMs === undefined ? [] : id));
  // The source of a move may have been lost together with the coordinator, so the data that has arrived must stay.
  const moves = [...state.volumeTransfer.values()].flatMap(({ id, volumeIds, from, to }) =>
    from === undefined ? [] : [{ id, volumeIds, to }],
  );
  const changes: Change[] = [
    putEntry("restoreWait", { nodeNames, deadNodeIds }),
    ...replaceList(state, "unreportedHost", unreportedHosts),
    ...moves.map((move) => putEntry("unfinishedMove", move)),
    // A rollback of data that was running then must not replace the data of today.
    ...replaceList(state, "dataRollback", []),
  ];
  for (const id of state.volumeTransfer.keys()) changes.push({ op: "delete", kind: "volumeTransfer", id });
  for (const { stagedAtMs, stagedHistories: _histories, ...record } of state.volumeReplica.values())
    if (stagedAtMs !== undefined) changes.push({ op: "put", kind: "volumeReplica", record });
  const restores = [...state.volumeBackup.values()].filter(({ run }) => run?.kind === "restore");
  const volumesWithRetention = [...state.volume.values()].filter(
    (volume) => Object.keys(volume.backup?.keep ?? {}).length > 0,
  );
  for (const volume of state.volume.values()) {
    const [{ id }, hasRetention] = [volume, volumesWithRetention.includes(volume)];
    const record = state.volumeBackup.get(id) ?? (hasRetention ? { id } : undefined);
    if (record !== undefined)
      changes.push({ op: "put", kind: "volumeBackup", record: restoredBackupRecord(record, hasRetention) });
  }
  const nodesWithoutReport = nodes.filter(({ id }) => !reports.has(id));
  const notes = [...adoption.notes];
  if (state.volumeTransfer.size + restores.length > 0)
    notes.push(
      "the moves, imports and restores of volumes that were in progress at the time of the backup are cancelled",
    );
  if (volumesWithRetention.length > 0)
    notes.push(
      "no old backup of a volume is removed until you deploy its stack again, because keep may have changed after this backup was made",
    );
  if (nodesWithoutReport.length > 0 && state.volume.size > 0)
    notes.push(
      `no new task may use a volume until ${nodesWithoutReport.map(({ name }) => name).join(", ")} ${nodesWithoutReport.length === 1 ? "has" : "have"} answered, because newer data may be there. If a node is gone for good: \`davit node confirm-dead NODE\``,
    );
  return { changes: [...adoption.changes, ...changes], notes };
}

function hostJoinedAfterBackup(state: State, { nodeId, name, endpoint, site }: MeshNode): UnreportedHost {
  const host = { name, host: withoutBrackets(endpoint.host), hasJoinedAfterBackup: true } as const;
  const [anyNode] = state.node.values();
  if (site === undefined || anyNode === undefined) return host;
  // Only these three fields of an edge node decide whether a service asks for it.
  const node = { ...anyNode, id: nodeId, name, edge: { site, meshKey: "" } };
  const volumes = [...state.volume.values()].filter((volume) => mayHaveDataOf(state, volume, node));
  return { ...host, site, volumeIds: volumes.map(({ id }) => id) };
}

function restoredBackupRecord({ run, ...record }: VolumeBackup, hasRetention: boolean): VolumeBackup {
  // A restore of a volume may have completed long ago, and repeating it would replace newer data. A forced backup would
  // resume the retention policy, which may be outdated.
  const isDropped = run === undefined || run.kind === "restore" || (hasRetention && run.isForced === true);
  return {
    ...record,
    ...(isDropped ? {} : { run }),
    ...(record.lastBackup && { lastBackup: { ...record.lastBackup, mayBeOutdated: true } }),
    ...(hasRetention && { isRetentionUnconfirmed: true }),
  };
}

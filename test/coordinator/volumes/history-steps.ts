// Defines the steps that the tests of a volume's history share. They act on the cluster of history-cluster.ts.

import { emptyVolumeErrorMessage } from "#core/backups/volume-backups.ts";
import { asId } from "#core/base/ids.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import type { Volume } from "#core/model/records.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import { HistoryCluster } from "./history-cluster.ts";

/** Long enough for the replica to be renewed. */
export const RENEWAL_TURN_MS = 20_000;
export const COPY = { everyMs: 60_000 };

export async function started(copy?: Volume["copy"]): Promise<HistoryCluster> {
  const cluster = new HistoryCluster(copy);
  await cluster.write("a");
  if (copy !== undefined) await cluster.wait(RENEWAL_TURN_MS);
  return cluster;
}

export async function promote(cluster: HistoryCluster): Promise<void> {
  await cluster.run(promoteVolumeReplica("data", cluster.worldOf));
}

export function problemsOf(cluster: HistoryCluster): readonly string[] {
  return volumeProblems(cluster.view(), (time) => cluster.clock.nowMs() - Date.parse(time)).map(
    ({ kind, remedy }) => `${kind}: ${remedy}`,
  );
}

/** Imports an empty archive, after which a backup is refused. Returns the name of the replaced data. */
export async function emptyAndRefuseBackup(cluster: HistoryCluster): Promise<string> {
  const id = asId<"volume">(cluster.view().id);
  cluster.disk("n1").put(stagingName("incoming", id), []);
  await cluster.run(importVolume({ ref: "data", worldOf: cluster.worldOf }));
  const lastFailures = { backup: { atMs: 0, message: emptyVolumeErrorMessage("data"), cause: "refused" as const } };
  cluster.shop.world.state.volumeBackup.set(id, { id, repository: "/mnt", lastFailures });
  return [...cluster.disk("n1").entries.keys()].find((name) => name.includes("replaced")) ?? "";
}

// Creates all controllers that work on the data of volumes. The controllers reach the nodes through the clients in
// `VolumeClients`. The coordinator passes clients for real nodes, and the simulator passes fakes. The `store` client
// lists a node's volumes and swaps copied data into them. The `replicas` client syncs standby copies of volumes.

import type { FileCheckTimes } from "../base/file-check-times.ts";
import type { Controller, ControllerContext } from "../controllers/controller.ts";
import type { VolumeReplicaClient } from "./clients/replica-calls.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";
import { DatabaseController } from "./database-controller.ts";
import { FolderController } from "./folder-controller.ts";
import { NodeSlots } from "./node-slots.ts";
import { SentFilesController } from "./sent-files-controller.ts";
import { StagingCleanupController, type StagingCleanupControllerInput } from "./staging-cleanup-controller.ts";
import { VolumeBackupController, type VolumeBackupControllerInput } from "./volume-backup-controller.ts";
import { VolumeDeletionController, type VolumeDeletionControllerInput } from "./volume-deletion-controller.ts";
import { VolumeInventoryController } from "./volume-inventory-controller.ts";
import { VolumeReplicaController } from "./volume-replica-controller.ts";
import { VolumeTransferController, type VolumeTransferControllerInput } from "./volume-transfer-controller.ts";

export type VolumeClients = Omit<VolumeDeletionControllerInput, "slots"> & {
  readonly volumes: VolumeTransferControllerInput["client"] & StagingCleanupControllerInput["client"];
  readonly replicas: VolumeReplicaClient;
  readonly store: VolumeStoreClient;
  readonly restic: VolumeBackupControllerInput["restic"];
};

export type VolumeControllers = {
  readonly transfers: VolumeTransferController;
  readonly backups: VolumeBackupController;
  readonly stagingCleanup: StagingCleanupController;
  readonly databases: DatabaseController;
  readonly slots: NodeSlots;
  /** In the order in which they start. */
  readonly all: readonly Controller[];
};

export function createVolumeControllers(
  context: ControllerContext,
  { volumes, replicas, store, restic, deleteOnNode, filesSince }: VolumeClients,
  backupInput: Omit<VolumeBackupControllerInput, "slots" | "restic" | "onRestoreEnded">,
  checkTimes: FileCheckTimes,
): VolumeControllers {
  // The timer lets the job that has held the slot end first.
  const slots: NodeSlots = new NodeSlots(() => {
    context.clock.after(1, () => {
      for (const controller of [transfers, deletions, backups]) controller.wake();
    });
  });
  const deletions = new VolumeDeletionController(context, { slots, deleteOnNode, filesSince, store });
  const transfers = new VolumeTransferController(context, { slots, client: volumes, store });
  const stagingCleanup = new StagingCleanupController(context, { client: volumes });
  const backups = new VolumeBackupController(context, {
    ...backupInput,
    slots,
    restic,
    onRestoreEnded: (nodeId) => stagingCleanup.checkAgain(nodeId),
  });
  const databases = new DatabaseController(context, store.findDatabases);
  const all = [
    deletions,
    transfers,
    backups,
    new VolumeReplicaController(context, { client: replicas, store }),
    new VolumeInventoryController(context, { store, createIdGenerator: () => backupInput.commandContext().newId }),
    new SentFilesController(context, { store, checkTimes, commandContext: backupInput.commandContext }),
    stagingCleanup,
    databases,
    new FolderController(context, store.inspectPlaces),
  ];
  return { transfers, backups, stagingCleanup, databases, slots, all };
}

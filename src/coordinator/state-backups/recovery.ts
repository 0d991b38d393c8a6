// Sets up disaster recovery for the coordinator: backups of its state are encrypted with the recovery key and stored on
// the nodes. In the API view, `copies` lists the latest backup on each node.

import { encryptStateBackup } from "#auth/recovery-key.ts";
import type { RecoveryView } from "#contract/cluster/system.ts";
import type { PackedBackup } from "#core/model/cluster/backup.ts";
import { stateBackupHeaderOf } from "#core/model/cluster/state-backup.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { writeStateBackup } from "#ssh/host-data/state-backup-scripts.ts";
import type { Coordinator } from "../control/coordinator.ts";
import type { Controller, ControllerContext } from "../controllers/controller.ts";
import { StateBackupController } from "./state-backup-controller.ts";

export type Recovery = {
  readonly view: () => RecoveryView;
  readonly controller: Controller;
  /** Returns the present state in the form of a node's copy. */
  readonly encryptedState: () => Promise<Uint8Array>;
};

export function createRecovery(input: {
  readonly key: string;
  readonly context: ControllerContext;
  readonly createBackup: (isAutomatic: boolean) => Promise<PackedBackup>;
  readonly coordinator: Pick<Coordinator, "isReady">;
  readonly hostCommandsFor: (node: Node) => HostCommands;
}): Recovery {
  const { key, context, createBackup, coordinator, hostCommandsFor } = input;
  const { queue } = context;
  const canStoreBackup = ({ id, edge }: Node): boolean => edge === undefined && coordinator.isReady(id);
  const stateBackups = new StateBackupController(context, {
    createBackup: () => createBackup(true),
    encrypt: (header, bytes) => encryptStateBackup(key, header, bytes),
    eligibleNodes: () => [...queue.state.node.values()].filter(canStoreBackup),
    send: (node, name, encrypted) => writeStateBackup(hostCommandsFor(node), name, encrypted),
  });
  return {
    view: () => ({ key, copies: stateBackups.list() }),
    controller: stateBackups,
    encryptedState: async () => {
      const { manifest, bytes } = await createBackup(true);
      return encryptStateBackup(key, stateBackupHeaderOf(manifest), bytes);
    },
  };
}

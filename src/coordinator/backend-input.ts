// Lists the parts of the coordinator on which the API's backend is built.

import type { Backend } from "#api/backend/backend.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import type { Store } from "#ports/store.ts";
import type { AgentCalls } from "./agent-client/agent-calls.ts";
import type { ContextSources } from "./base/command-context.ts";
import type { CommitQueue } from "./base/commit-queue.ts";
import type { ClusterBackupClient } from "./cluster-backups/client.ts";
import type { Coordinator } from "./control/coordinator.ts";
import type { AuditLogController } from "./monitoring/audit-log-controller.ts";
import type { AgentUpgrades } from "./nodes/agent-upgrades.ts";
import type { NodeJoiner } from "./nodes/join.ts";
import type { AccessLinks } from "./nodes/node-access.ts";
import type { VolumeClient } from "./volumes/clients/volume-client.ts";
import type { VolumeStoreClient } from "./volumes/clients/volume-store-client.ts";
import type { DatabaseController } from "./volumes/database-controller.ts";
import type { StagingCleanupController } from "./volumes/staging-cleanup-controller.ts";
import type { VolumeBackupController } from "./volumes/volume-backup-controller.ts";
import type { VolumeTransferController } from "./volumes/volume-transfer-controller.ts";

export type BackendInput = ContextSources & {
  readonly queue: CommitQueue;
  readonly store: Pick<Store, "events" | "audit">;
  readonly coordinator: Pick<
    Coordinator,
    | "worldOf"
    | "onChange"
    | "statusMessageOf"
    | "connectionFailureOf"
    | "needsUpgrade"
    | "refusalReasonOf"
    | "coordinatorPauseOf"
    | "routesLagMs"
  > &
    Partial<Pick<Coordinator, "displayedState">>;
  readonly joins: Pick<NodeJoiner, "join" | "joiningHosts">;
  readonly invitations: { readonly invite: Backend["inviteNode"] };
  readonly upgrades: Pick<AgentUpgrades, "upgrade">;
  readonly upgradeProgressOf?: (id: NodeId) => string | undefined;
  readonly calls: AgentCalls;
  readonly volumes: Pick<
    VolumeClient,
    | "sizes"
    | "findContinued"
    | "fingerprint"
    | "checkOldData"
    | "listFiles"
    | "exportArchive"
    | "importArchive"
    | "discardStaging"
  >;
  readonly clusterBackupClient: Pick<ClusterBackupClient, "openMoment">;
  readonly volumeStore: Pick<VolumeStoreClient, "list" | "checkFiles" | "inspectPlaces">;
  readonly transfers: Pick<VolumeTransferController, "checkMove" | "progressOf">;
  readonly databases: Pick<DatabaseController, "known" | "refresh">;
  readonly backups: Pick<
    VolumeBackupController,
    "listSnapshots" | "listSourceSnapshots" | "listEarlierSnapshots" | "readFiles" | "progressOf"
  >;
  readonly stagingCleanup: Pick<StagingCleanupController, "checkAgain">;
  /** Returns the reason why the host of a removed node has not been cleaned up yet. */
  readonly cleanupMessageOf: (id: NodeId) => string;
  /** If davit has found a lost node at a new address, returns the command with which a user can set that address. */
  readonly addressAdviceFor: (node: Node) => { readonly message: string; readonly address: string } | undefined;
  readonly links: AccessLinks;
  readonly shell: (node: Node) => Promise<HostCommands>;
  readonly encrypt: (text: string) => string;
  readonly decrypt: (encrypted: string) => string;
  readonly encryptSecret: Backend["encryptSecret"];
  /** Maps a certificate's name to a stable number from 0 to 1, which spreads renewals over time. */
  readonly jitterOf: (name: string) => number;
  readonly epoch: number;
  readonly auditLog: Pick<AuditLogController, "add" | "flush">;
  readonly blobs: Backend["blobs"];
  readonly backup: Backend["backup"];
  readonly clusterBackups: Backend["clusterBackups"];
  readonly recovery: Backend["recoveryInfo"];
  readonly notifications: Backend["notifications"];
  readonly standby: Backend["standby"];
  readonly usage: Backend["usage"];
  readonly controllers: Backend["controllers"];
  readonly dashboardStatusOf: Backend["dashboardStatusOf"];
  readonly ownNodeId: Backend["ownNodeId"];
  readonly storage: Backend["storageStatus"];
};

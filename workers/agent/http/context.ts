// Defines the dependencies of the request handlers on the agent's HTTP socket. That socket is also called the bulk
// socket, because it carries large transfers, such as logs and images.

import type { NodeTrafficStats } from "#core/model/network/traffic-stats.ts";
import type { Counters } from "#core/model/nodes/usage-counters.ts";
import type { AttachedContainers, ContainerEngine } from "#ports/container-engine.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import type { AgentCore } from "../control/agent-core.ts";
import type { ImagePruner } from "../images/image-pruner.ts";
import type { NodeFolders } from "../images/node-folders.ts";
import type { NodeImages } from "../images/node-images.ts";
import type { StagedImages } from "../images/staged-images.ts";
import type { LogArchive } from "../logs/log-archive.ts";
import type { VolumeOperationDeps } from "../volumes/base/operation.ts";
import type { SentFilesStore } from "../volumes/sent-files/sent-files-store.ts";
import type { VolumeStore } from "../volumes/store/volume-store.ts";
import type { DashboardTunnel } from "./dashboard-tunnel.ts";
import type { JoinTunnel } from "./join-tunnel.ts";

export type HttpHandlerContext = {
  readonly core: AgentCore;
  readonly images: NodeImages;
  readonly imagePruner: Pick<ImagePruner, "makeRoom">;
  readonly stagedImages: StagedImages;
  readonly folders: NodeFolders;
  readonly engine: ContainerEngine & AttachedContainers;
  readonly engineSocket: string;
  readonly logArchive: LogArchive;
  /** Lowers the CPU and disk priority of a log search. */
  readonly lowerPriority?: VolumeOperationDeps["lowerPriority"];
  readonly volumes: EngineVolumes;
  readonly volumeOperationDeps: VolumeOperationDeps;
  readonly volumeStore: VolumeStore;
  readonly sentFiles: SentFilesStore;
  readonly dashboard: Pick<DashboardTunnel, "serve">;
  readonly joins: Pick<JoinTunnel, "serve">;
  readonly ingress: { trafficStats(): Promise<NodeTrafficStats>; routeCounters(): Readonly<Record<string, Counters>> };
};

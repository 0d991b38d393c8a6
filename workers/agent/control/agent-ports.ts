// Defines the agent's dependencies (ports).

import type { DataHistory } from "#core/model/volumes/data-history.ts";
import type { Welcome } from "#core/protocol/frames.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { NetworkController } from "#ports/node-network.ts";
import type { Random } from "#ports/random.ts";
import type { Signer, Verifier } from "#ports/signer.ts";
import type { HostResources } from "../host/resource-pressure.ts";
import type { DiskReader } from "../host/task-folders.ts";
import type { MemoryReader } from "../host/task-memory.ts";
import type { ServiceActivityReporter } from "../network/activator/service-activity.ts";
import type { AgentDisk } from "../os/disk.ts";
import type { PeerDeps } from "../peers/peers.ts";
import type { IssuerKeys } from "../session/issuer.ts";
import type { Freezer } from "../sleep/freezer.ts";
import type { Cipher } from "../state/secret-store.ts";
import type { SwapHost } from "../swap/node-swap.ts";
import type { SocketReader } from "../tasks/port-watcher.ts";
import type { ProbeRunner } from "../tasks/prober.ts";
import type { ReconcilerPorts } from "../tasks/reconciler-ports.ts";
import type { SendRouteRequest } from "../tasks/route-requests.ts";

export type AgentPorts = ReconcilerPorts & {
  readonly random: Random;
  readonly disk: AgentDisk;
  readonly hasher: Hasher;
  /** Encrypts secrets with a key that never leaves this node. */
  readonly cipher: Cipher;
  readonly verifier: Verifier;
  readonly signer: Signer;
  readonly issuerKeys: IssuerKeys;
  readonly probes: ProbeRunner;
  readonly sockets: SocketReader;
  readonly sendRouteRequest: SendRouteRequest;
  /** Returns the references of the images from the cluster's own image store that Docker has. */
  readonly listStoredImages?: (() => Promise<readonly string[]>) | undefined;
  /** Returns the history of a volume's data on this node, if it has one. */
  readonly readHistory?: ((volume: string) => Promise<DataHistory | undefined>) | undefined;
  readonly readNodeInfo: () => Promise<Welcome["node"]>;
  /**
   * Reads the free disk space and memory. If absent, the only node condition (health problem) that the agent reports is
   * a Docker outage.
   */
  readonly readResources?: () => HostResources;
  /** If absent, no task is stopped for using up the host's disk or memory. Without `swap`, the host gets none. */
  readonly usage?: { readonly disk: DiskReader; readonly memory: MemoryReader; readonly swap?: SwapHost } | undefined;
  /** The components that apply the network configuration on this node. The WireGuard mesh comes first. */
  readonly networkControllers: readonly NetworkController[];
  /** If absent, agents do not communicate with each other. */
  readonly peers?: PeerDeps;
  /** Tracks requests to services that scale to zero. If absent, scale to zero is not supported. */
  readonly activity?: ServiceActivityReporter;
  /**
   * Freezes the processes of an idle task instead of stopping its container ("light sleep"). If absent, such a task
   * keeps running.
   */
  readonly freezer?: Freezer | undefined;
};

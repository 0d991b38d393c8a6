// What an agent is made of: the ports that it works through, and who it is. Types only.

import type { Welcome } from "../../src/core/protocol/frames.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { ContainerEngine } from "../../src/ports/container-engine.ts";
import type { Hasher } from "../../src/ports/hasher.ts";
import type { Log } from "../../src/ports/log.ts";
import type { ConnectionCounter, NetworkPart, Wiring } from "../../src/ports/node-network.ts";
import type { Random } from "../../src/ports/random.ts";
import type { Signer, Verifier } from "../../src/ports/signer.ts";
import type { AgentDisk } from "./held/disk.ts";
import type { Sealer } from "./held/secret-store.ts";
import type { Calls } from "./network/activator/calls.ts";
import type { PeerPorts } from "./peers/peers.ts";
import type { IssuerKeys } from "./session/issuer.ts";
import type { ProbeRunner } from "./tasks/prober.ts";
import type { PoolLimits, PortOwners } from "./tasks/reconciler.ts";

export type AgentPorts = {
  readonly engine: ContainerEngine;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly disk: AgentDisk;
  readonly hasher: Hasher;
  /** With a key that stays on this node. */
  readonly sealer: Sealer;
  readonly verifier: Verifier;
  readonly signer: Signer;
  readonly issuerKeys: IssuerKeys;
  readonly probes: ProbeRunner;
  /** Ids of the containers that have a process. It works without the engine. */
  readonly liveContainers: () => ReadonlySet<string>;
  readonly portOwners: PortOwners;
  readonly wiring: Wiring;
  /** Resolves when the engine has an image that the cluster stores. Absent: the engine pulls it like any other. */
  readonly fetchImage?: ((reference: string) => Promise<void>) | undefined;
  readonly nodeFacts: () => Promise<Welcome["node"]>;
  /** What makes the routes true on this node: the mesh first, the others after it. */
  readonly parts: readonly NetworkPart[];
  /** Absent where the kernel is not asked about connections. */
  readonly connections?: ConnectionCounter;
  /** Absent where agents do not speak to each other. */
  readonly peers?: PeerPorts;
  /** Absent where no service falls asleep. */
  readonly calls?: Calls;
};

export type AgentIdentity = {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly bootId: string;
  readonly version: string;
  readonly limits: PoolLimits;
};

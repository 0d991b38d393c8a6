// Sets up the coordinator's operations on hosts, over SSH and through agents: joins, upgrades, removals, volume and
// image handling, and calls such as logs and exec.

import { clusterOf } from "../../core/facts/nodes.ts";
import { invariant } from "../../core/model/invariant.ts";
import type { Node } from "../../core/model/records.ts";
import type { State } from "../../core/model/world.ts";
import type { Clock } from "../../ports/clock.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import { HandshakeLimits } from "../../ssh/handshake-limits.ts";
import { deleteVolume } from "../../ssh/host-volumes.ts";
import { createKeyPair } from "../../ssh/key-pair.ts";
import { NodeLinks } from "../../ssh/node-links.ts";
import { createAgentCalls } from "../agent-client/agent-calls.ts";
import { createAgentShell } from "../agent-client/agent-shell.ts";
import { type AgentClient, createAgentClient } from "../agent-client/client.ts";
import { createHostStream } from "../agent-client/host-stream.ts";
import { type BackendInput, commandContexts } from "../backend.ts";
import type { CommitQueue } from "../commit-queue.ts";
import type { Controller } from "../controllers/controller.ts";
import type { Coordinator } from "../coordinator.ts";
import { ImageCollector } from "../images/image-collector.ts";
import { ImageDelivery } from "../images/image-delivery.ts";
import { createImageHosts } from "../images/image-hosts.ts";
import type { Trust } from "../keys/trust.ts";
import type { AgentBinaries } from "./agent-binary.ts";
import { AgentUpgrades } from "./agent-upgrades.ts";
import { createRemovedHosts } from "./clean-host.ts";
import { createCopyHosts } from "./copy-hosts.ts";
import { Joins } from "./join.ts";
import { createNodePipe } from "./node-pipes.ts";
import { createResticHosts, type ResticHosts } from "./restic-hosts.ts";
import { VolumeBackups } from "./volume-backups.ts";
import { VolumeCopies } from "./volume-copies.ts";
import { VolumeDeletions } from "./volume-deletions.ts";
import { createVolumeHosts, type VolumeHostsInput } from "./volume-hosts.ts";
import { VolumeTransfers } from "./volume-transfers.ts";

/** The SSH connections to the nodes, and the cluster's key that authenticates them. */
export type Links = {
  readonly clusterKey: { readonly publicKey: string; readonly privateKey: string };
  readonly handshakeLimits: HandshakeLimits;
  readonly links: NodeLinks;
};

export function openLinks(state: State, unseal: (sealed: string) => string): Links {
  const key = state.clusterKey.get("cluster");
  invariant(key !== undefined, "a cluster that has begun has a key");
  const clusterKey = { publicKey: key.publicKey, privateKey: unseal(key.sealedPrivateKey) };
  const handshakeLimits = new HandshakeLimits();
  return { clusterKey, handshakeLimits, links: new NodeLinks({ privateKey: clusterKey.privateKey, handshakeLimits }) };
}

type HostWorkInput = Links &
  Pick<BackendInput, "hasher" | "nextTick" | "provesByDns" | "sealSecret" | "blobs"> & {
    readonly queue: CommitQueue;
    readonly clock: Clock;
    readonly random: Random;
    readonly log: Log;
    readonly coordinator: Coordinator;
    readonly trust: Trust;
    readonly binaryFor: AgentBinaries;
    readonly unseal: (sealed: string) => string;
  };

type HostWork = Pick<
  BackendInput,
  "joins" | "upgrades" | "calls" | "volumes" | "transfers" | "backups" | "cleaningMessageOf" | "shell"
> & {
  /** Runs commands as root through the node's agent. */
  readonly commands: (node: Node) => HostCommands;
  readonly controllers: readonly Controller[];
};

export function createHostWork(input: HostWorkInput): HostWork {
  const { links, coordinator, trust, blobs } = input;
  const { context } = coordinator;
  const agents = createAgentClient({ dial: (node) => links.bulkDial(node), token: trust.agentToken });
  const agentShell = (node: Node): HostCommands => createAgentShell(agents, node);
  const removedHosts = createRemovedHosts(context, links);
  const deletions = createVolumeDeletions(input, agentShell);
  const hosts = waysToVolumes(input, agents);
  const volumes = createVolumeHosts(hosts);
  const transfers = new VolumeTransfers(context, { hosts: volumes });
  const backups = createVolumeBackups(input, createResticHosts(hosts));
  return {
    joins: new Joins({
      ...input,
      issuerKeys: () => trust.issuerKeys(),
      contact: coordinator,
      pauseCleaning: () => removedHosts.pause(),
    }),
    upgrades: new AgentUpgrades({ ...input, agentShell }),
    calls: createAgentCalls(agents),
    volumes,
    transfers,
    backups,
    cleaningMessageOf: (id) => removedHosts.messageOf(id),
    shell: (node) => links.shell(node),
    commands: agentShell,
    controllers: [
      removedHosts,
      deletions,
      transfers,
      backups,
      new VolumeCopies(context, { hosts: createCopyHosts(hosts) }),
      new ImageCollector(context, blobs),
      new ImageDelivery(context, { blobs, hosts: createImageHosts(agents, blobs) }),
    ],
  };
}

function waysToVolumes({ queue, clock, log }: HostWorkInput, agents: AgentClient): VolumeHostsInput {
  const stream = createHostStream(agents);
  const pipe = createNodePipe({ stream, clock, log: log.with({ part: "volumes" }), newKey: () => createKeyPair("") });
  return { clusterId: clusterOf(queue.state).id, shell: (node) => createAgentShell(agents, node), stream, pipe };
}

/** Creates the controller that deletes the data of removed volumes through the nodes' container engines. */
function createVolumeDeletions(
  { queue, coordinator }: HostWorkInput,
  agentShell: (node: Node) => HostCommands,
): VolumeDeletions {
  return new VolumeDeletions(coordinator.context, {
    deleteOn: async (id, volume, wasUsed) => {
      const node = queue.state.node.get(id);
      if (node === undefined) return false;
      return await deleteVolume(agentShell(node), { volume, clusterId: clusterOf(queue.state).id, wasUsed });
    },
  });
}

const PASSWORD_BYTES = 32;

function createVolumeBackups(input: HostWorkInput, hosts: ResticHosts): VolumeBackups {
  const { coordinator, random, unseal, sealSecret } = input;
  return new VolumeBackups(coordinator.context, {
    commandContext: commandContexts(input),
    hosts,
    unseal,
    // Hex-encoded, so that a person can type it.
    newPassword: (name) => sealSecret(name, Buffer.from(Buffer.from(random.bytes(PASSWORD_BYTES)).toString("hex"))),
  });
}

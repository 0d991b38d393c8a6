// Sets up the operations that the coordinator runs on hosts, over SSH and through agents. They cover joins, upgrades,
// removals, volumes, images, and calls such as `logs` and `exec`.

import type { NodeId } from "#core/base/ids.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { gatewaysOf } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import type { Log } from "#ports/log.ts";
import { createKeyPair } from "#ssh/base/key-pair.ts";
import { deleteVolume, filesSince } from "#ssh/host-data/host-volumes.ts";
import { createAgentCalls } from "./agent-client/agent-calls.ts";
import { createAgentShell } from "./agent-client/agent-shell.ts";
import { type AgentClient, createAgentClient } from "./agent-client/client.ts";
import type { SshConnections } from "./agent-client/ssh-connections.ts";
import { createVolumeOperations } from "./agent-client/volume-operations.ts";
import type { BackendInput } from "./backend-input.ts";
import { commandContextFactory, type ContextSources } from "./base/command-context.ts";
import type { CommitQueue } from "./base/commit-queue.ts";
import { createClusterBackupClient } from "./cluster-backups/client.ts";
import type { Coordinator } from "./control/coordinator.ts";
import type { Controller } from "./controllers/controller.ts";
import { BlobDeliveryController } from "./images/blob-delivery-controller.ts";
import { DigestAdoptionController } from "./images/digest-adoption-controller.ts";
import { ImageCleanupController } from "./images/image-cleanup-controller.ts";
import { createImageClient } from "./images/image-client.ts";
import { ImageDeliveryController } from "./images/image-delivery-controller.ts";
import { LoginCheckController } from "./images/login-check-controller.ts";
import type { AgentAuth } from "./keys/trust.ts";
import { AddressChangeController } from "./nodes/address-change-controller.ts";
import type { AgentBinaryProvider } from "./nodes/agent-binary.ts";
import { AgentUpgrades } from "./nodes/agent-upgrades.ts";
import { createHostCleanupController } from "./nodes/clean-host.ts";
import { answerDevice } from "./nodes/device-requests.ts";
import { EdgeUpgradeController } from "./nodes/edge-upgrade-controller.ts";
import { InvitationController } from "./nodes/invitation-controller.ts";
import { NodeJoiner, type NodeJoinerInput } from "./nodes/join.ts";
import { createPeerPipe } from "./volumes/clients/peer-pipes.ts";
import { createRepositoryClient } from "./volumes/clients/repository-client.ts";
import { createResticClient } from "./volumes/clients/restic-client.ts";
import { createVolumeClient, type VolumeClientInput } from "./volumes/clients/volume-client.ts";
import { createVolumeStoreClient } from "./volumes/clients/volume-store-client.ts";
import type { VolumeBackupControllerInput } from "./volumes/volume-backup-controller.ts";
import { createVolumeControllers, type VolumeClients } from "./volumes/volume-controllers.ts";
import { createVolumeReplicaClient } from "./volumes/volume-replica-client.ts";

type HostOperationsInput = SshConnections &
  ContextSources &
  Pick<BackendInput, "encryptSecret" | "blobs"> & {
    readonly queue: CommitQueue;
    readonly defaultBackupPassword: Uint8Array;
    readonly recoveryKey: string;
    readonly log: Log;
    readonly coordinator: Coordinator;
    readonly agentAuth: AgentAuth;
    readonly binaryFor: AgentBinaryProvider;
    readonly encrypt: (text: string) => string;
    readonly decrypt: (encrypted: string) => string;
  };

export function createHostOperations(input: HostOperationsInput) {
  const { links, coordinator, agentAuth } = input;
  const { context } = coordinator;
  const agents = createAgentClient({ dial: (node) => links.dialAgentHttp(node), createToken: agentAuth.agentToken });
  const agentShell = (node: Node): HostCommands => createAgentShell(agents, node);
  input.queue.onCommit((changes) => {
    if (changes.some(({ kind }) => kind === "node")) links.keepGateways(gatewaysOf(input.queue.state));
  });
  const hostCleanup = createHostCleanupController(context, links);
  const { joins, invitations } = createJoins(input, agents, () => hostCleanup.pauseForJoin());
  const upgrades = new AgentUpgrades({ ...input, agentShell });
  const edgeUpgrades = new EdgeUpgradeController(context, { upgrades, commandContext: commandContextFactory(input) });
  const addressChanges = new AddressChangeController(context, { shell: agentShell, links });
  const transports = volumeTransports(input, agents);
  const volumes = createVolumeClient(transports);
  const volumeStore = createVolumeStoreClient(agents, () => input.queue.state);
  const repositories = createRepositoryClient(transports);
  const { all: volumeControllers, ...volumeControllersByName } = createVolumeControllers(
    context,
    {
      volumes,
      replicas: createVolumeReplicaClient(transports),
      store: volumeStore,
      restic: createResticClient(repositories),
      ...deletionClients(input, agentShell),
    },
    backupInputOf(input),
    coordinator.fileCheckTimes,
  );
  return {
    joins,
    invitations,
    upgrades,
    upgradeProgressOf: (id: NodeId) => edgeUpgrades.progressOf(id),
    calls: createAgentCalls(agents),
    volumes,
    volumeStore,
    clusterBackupClient: createClusterBackupClient(repositories, transports.operations),
    ...volumeControllersByName,
    cleanupMessageOf: (id: NodeId) => hostCleanup.lastErrorOf(id),
    addressAdviceFor: (node: Node) => addressChanges.adviceFor(node),
    links,
    shell: (node: Node) => links.openShell(node),
    /** Runs commands as root through the node's agent. */
    hostCommandsFor: agentShell,
    controllers: [
      hostCleanup,
      invitations,
      edgeUpgrades,
      addressChanges,
      ...volumeControllers,
      ...createImageControllers(input, agents),
    ],
  };
}

/** Creates the two ways to join: over SSH from the coordinator, and with an invitation. */
function createJoins(
  input: HostOperationsInput,
  agents: AgentClient,
  pauseCleanup: NodeJoinerInput["pauseCleanup"],
): { readonly joins: NodeJoiner; readonly invitations: InvitationController } {
  const { links, coordinator, agentAuth } = input;
  const joinInput = {
    ...input,
    commandContext: commandContextFactory(input),
    issuerKeys: () => agentAuth.issuerKeys(),
    connections: coordinator,
  };
  const invitations = new InvitationController(coordinator.context, {
    ...joinInput,
    openTunnel: (gateway, keys) => agents.openFrameStream(gateway, "joinTunnel", { query: { keys } }),
    allowsForwarding: (gateway) => links.allowsForwarding(gateway),
    answer: (line) => answerDevice(joinInput, line),
  });
  const measurePeer: NodeJoinerInput["measurePeer"] = (...args) => createAgentCalls(agents).measurePeer(...args);
  return { joins: new NodeJoiner({ ...joinInput, pauseCleanup, measurePeer }), invitations };
}

function createImageControllers(input: HostOperationsInput, agents: AgentClient): readonly Controller[] {
  const { blobs } = input;
  const { context } = input.coordinator;
  return [
    new DigestAdoptionController(context, createAgentCalls(agents)),
    new LoginCheckController(context, createAgentCalls(agents), input.decrypt),
    new ImageCleanupController(context, blobs),
    new BlobDeliveryController(context, blobs, agents),
    new ImageDeliveryController(context, { blobs, imageClient: createImageClient(agents, blobs) }),
  ];
}

function volumeTransports({ queue, clock, log }: HostOperationsInput, agents: AgentClient): VolumeClientInput {
  return {
    clusterId: clusterOf(queue.state).id,
    shell: (node) => createAgentShell(agents, node),
    operations: createVolumeOperations(agents),
    peerPipe: createPeerPipe({ clock, log: log.with({ part: "volumes" }), newKey: () => createKeyPair("") }),
  };
}

/** Deletes the data of removed volumes through the nodes' container engines. */
function deletionClients(
  { queue }: HostOperationsInput,
  agentShell: (node: Node) => HostCommands,
): Pick<VolumeClients, "deleteOnNode" | "filesSince"> {
  return {
    filesSince: (node, volume, sinceMs) => filesSince(agentShell(node), volume, sinceMs),
    deleteOnNode: async (id, volume, wasUsed) => {
      const node = queue.state.node.get(id);
      if (node === undefined) return false;
      return await deleteVolume(agentShell(node), { volume, clusterId: clusterOf(queue.state).id, wasUsed });
    },
  };
}

function backupInputOf(
  input: HostOperationsInput,
): Omit<VolumeBackupControllerInput, "slots" | "restic" | "onRestoreEnded"> {
  const { defaultBackupPassword, recoveryKey, decrypt, encryptSecret } = input;
  return {
    commandContext: commandContextFactory(input),
    decrypt,
    recoveryKey,
    newPassword: (name) => encryptSecret(name, defaultBackupPassword),
  };
}

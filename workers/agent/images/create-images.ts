// Creates the components that get images and folders from the coordinator or from other nodes, and that serve this
// node's images to its peers.

import { reasonOf } from "#core/base/errors.ts";
import { nodesInSiteOf } from "#core/mesh/paths.ts";
import type { MeshNode } from "#core/model/network/routes.ts";
import { storedFoldersOf } from "#core/model/volumes/stored-folder.ts";
import { PEER_IMAGE_PORT } from "#core/protocol/image-calls.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine, ImageArchives } from "#ports/container-engine.ts";
import type { Hasher } from "#ports/hasher.ts";
import { Loop } from "#ports/loop.ts";
import type { AgentCore } from "../control/agent-core.ts";
import type { AgentPorts } from "../control/agent-ports.ts";
import { meshOf } from "../network/base/network-view.ts";
import type { ImagePruner } from "./image-pruner.ts";
import { NodeFolders } from "./node-folders.ts";
import { NodeImages } from "./node-images.ts";
import { PeerImageTransfer, type PeerImageTransferInput } from "./peer-images.ts";

/**
 * The delay before another attempt to listen for peers. An attempt can fail after a boot, because the mesh
 * starts later than the agent.
 */
const RETRY_MS = 3_000;

type CreateImagesInput = Pick<PeerImageTransferInput, "signer" | "verifierOf" | "downloadDir"> & {
  readonly engine: ContainerEngine & ImageArchives;
  readonly imagePruner: ImagePruner;
};

/** Creates the node's image handling. The coordinator counts as connected while the node's lease is valid. */
export function createNodeImages(core: AgentCore, input: CreateImagesInput): NodeImages {
  const { clock, log, nodeId } = core;
  // Images stay inside a site: a stolen edge node must not read all images, and its uplink may be metered.
  const nodes = (): readonly MeshNode[] => {
    const mesh = meshOf(core.routes.sections);
    return mesh === undefined ? [] : nodesInSiteOf(mesh, nodeId);
  };
  const peers = new PeerImageTransfer({
    ...input,
    clock,
    log,
    nodeId,
    nodes,
    port: PEER_IMAGE_PORT,
    platform: process.arch === "arm64" ? "linux/arm64" : "linux/amd64",
    wasUsed: (reference) => input.imagePruner.wasUsed(reference),
    newNonce: () => core.newNonce(),
  });
  const listenLoop = new Loop({
    clock,
    run: () => {
      peers.listen();
      return Promise.resolve(undefined);
    },
    onError: (error) => log.debug("cannot offer images to other nodes yet", { reason: reasonOf(error) }),
    retryMs: RETRY_MS,
  });
  listenLoop.wake();
  return new NodeImages({
    engine: input.engine,
    clock,
    log,
    isCoordinatorConnected: () => core.lease.isValid,
    isEdgeNode: () => nodes().some((node) => node.nodeId === nodeId && node.site !== undefined),
    assignedImages: () => [...core.assignments.tasks.values()].map((assignment) => assignment.container.image),
    fetchFromPeers: (reference, load) => peers.fetch(reference, load),
  });
}

/** `parts` is a getter, because they need the AgentCore that gets these ports. */
export function imagePortsOf(
  parts: () => { readonly images: NodeImages; readonly imagePruner: ImagePruner },
): Pick<AgentPorts, "makeRoom" | "fetchImage" | "copyImage" | "listStoredImages"> {
  return {
    makeRoom: (isFull) => parts().imagePruner.makeRoom(isFull),
    fetchImage: (reference, onProgress) => parts().images.fetch(reference, onProgress),
    copyImage: (reference) => parts().images.copyFromPeers(reference),
    listStoredImages: () => parts().images.list(),
  };
}

/** `core` is a getter, because AgentCore needs the result of this function and so is created later. */
export function loadNodeFolders(
  stateDir: string,
  clock: Clock,
  hasher: Hasher,
  core: () => AgentCore,
): Promise<NodeFolders> {
  return NodeFolders.load({
    directory: `${stateDir}/folders`,
    clock,
    hash: (text) => hasher.hash(text),
    assignedFolders: () =>
      [...core().assignments.tasks.values()].flatMap(({ container, volumes }) => [
        ...storedFoldersOf(container),
        ...volumes.flatMap(({ image = [] }) => image),
      ]),
  });
}

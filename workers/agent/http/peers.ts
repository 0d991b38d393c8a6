// Measures the network path from this node to another node (a peer), at the coordinator's request.

import { DavitError } from "#core/base/errors.ts";
import type { PeerMeasurement } from "#core/mesh/evaluate-peer.ts";
import type { QueryReader } from "#core/protocol/agent-api.ts";
import type { AgentCore } from "../control/agent-core.ts";
import { meshOf } from "../network/base/network-view.ts";
import { measurePeer } from "../network/mesh/measure.ts";
import { runOnHost } from "../os/run-command.ts";

/**
 * The query parameter `peer` is a node ID, and `stream=1` also measures throughput. Rejects with `not_found` or
 * `not_yet`.
 */
export async function handleMeasurePeer(core: AgentCore, query: QueryReader<"peers">): Promise<PeerMeasurement> {
  const mesh = meshOf(core.routes.sections);
  const self = mesh?.nodes.find((node) => node.nodeId === core.nodeId);
  const peer = mesh?.nodes.find((node) => node.nodeId === query.get("peer"));
  if (mesh === undefined || self === undefined)
    throw new DavitError("not_yet", "cannot measure the mesh: this node is not part of it yet", {
      hint: "wait until the node is ready: `davit node ls`",
    });
  if (peer === undefined || peer === self)
    throw new DavitError("not_found", "cannot measure the mesh: this node does not know the other node yet", {
      hint: "try again in a moment",
    });
  return await measurePeer(runOnHost, mesh, self, peer, query.get("stream") === "1");
}

// Uninstalls davit from a host that was unreachable when its node was removed. Connects with the cluster's key, checks
// that the agent still belongs to that node, and runs the removal script. That script was installed when the host
// joined the cluster. Volumes are kept.

import { reasonOf } from "#core/base/errors.ts";
import type { RemovedNode } from "#core/model/nodes/host-leftovers.ts";
import type { AgentFrame } from "#core/protocol/frames.ts";
import type { Clock } from "#ports/clock.ts";
import { permanentLoginFailure } from "#ssh/connection/permanent-login-failures.ts";
import { uninstallFromHost } from "#ssh/install/remove-host.ts";
import type { NodeLinks } from "#ssh/links/node-links.ts";
import type { ControllerContext } from "../controllers/controller.ts";
import { type CleanupResult, HostCleanupController } from "./host-cleanup-controller.ts";

/** Creates the cleanup controller, which uses the coordinator's own SSH connections. */
export function createHostCleanupController(context: ControllerContext, links: NodeLinks): HostCleanupController {
  return new HostCleanupController(context, {
    cleanHost: (removedNode, mayProceed) => cleanHost(links, removedNode, context.clock, mayProceed),
  });
}

/** How long to wait for the agent's first frame. That frame is a `challenge`, which contains the node's ID. */
const CHALLENGE_TIMEOUT_MS = 5_000;

/**
 * Cleans the host of a removed node. Calls `mayProceed` before changing anything. Rejects on errors that a retry may
 * fix: the host is still unreachable, or the removal script failed.
 */
export async function cleanHost(
  links: Pick<NodeLinks, "openControlStream" | "openShell" | "closeNodeConnections">,
  removedNode: RemovedNode,
  clock: Clock,
  mayProceed: () => boolean,
): Promise<CleanupResult | undefined> {
  try {
    const stream = await links.openControlStream(removedNode);
    const frame = await firstFrame(stream, clock);
    stream.close("identity check finished");
    if (frame.type !== "challenge" || frame.nodeId !== removedNode.id)
      return { kind: "cleaned", message: "the host now belongs to another node" };
    if (!mayProceed()) return undefined;
    const messages: string[] = [];
    await uninstallFromHost({
      shell: await links.openShell(removedNode),
      mode: "keep-volumes",
      nowMs: () => clock.bootMs(),
      report: ({ state, message }) => {
        if (state === "done") messages.push(message);
      },
    });
    return { kind: "cleaned", message: messages.join("; ") };
  } catch (error) {
    const loginFailure = permanentLoginFailure(error);
    if (loginFailure === undefined) throw error;
    return { kind: loginFailure, message: reasonOf(error) };
  } finally {
    links.closeNodeConnections(removedNode.id);
  }
}

async function firstFrame(
  stream: Awaited<ReturnType<NodeLinks["openControlStream"]>>,
  clock: Clock,
): Promise<AgentFrame> {
  const { promise, resolve, reject } = Promise.withResolvers<AgentFrame>();
  const timer = clock.after(CHALLENGE_TIMEOUT_MS, () =>
    reject(new Error(`the agent did not answer within ${CHALLENGE_TIMEOUT_MS / 1_000} s`)),
  );
  stream.onClose((reason) => reject(new Error(reason)));
  stream.onFrame(resolve);
  try {
    return await promise;
  } finally {
    timer.cancel();
  }
}

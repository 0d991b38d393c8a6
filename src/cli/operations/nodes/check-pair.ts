// Tests the mesh between two nodes, and says what is wrong with it.

import type { NodeView, PeerCheckView } from "#contract/nodes/nodes.ts";
import { DavitError, type ErrorDetail } from "#core/base/errors.ts";

/**
 * Checks one pair of nodes. An unreachable node is reported as a failed check, so that the other pairs are still
 * tested. `wayOut` is the API's field name for the hint.
 */
export async function checkPair(
  from: NodeView,
  to: NodeView,
  requestCheck: () => Promise<PeerCheckView>,
): Promise<PeerCheckView> {
  try {
    return await requestCheck();
  } catch (error) {
    if (!(error instanceof DavitError) || !["unavailable", "timeout", "not_yet", "not_found"].includes(error.code))
      throw error;
    return {
      from: from.name,
      to: to.name,
      endpoint: to.meshEndpoint,
      verdict: "bad",
      problem: `${from.name} could not be asked: ${error.message}`,
      wayOut: error.hint ?? `see \`davit node ls\`, and \`journalctl -u davit-agent\` on ${from.name}`,
      loss: 1,
      mtu: 0,
      carriesFullPackets: false,
    };
  }
}

export function findingOf({ problem, wayOut: hint }: PeerCheckView): ErrorDetail {
  return { message: problem, hint };
}

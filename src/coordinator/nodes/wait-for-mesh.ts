// Waits until a new node exchanges packets with the other nodes. Each node sets up its end of the mesh at its own time,
// and WireGuard repeats a handshake that came too early only after 5 s. Until then, connections between them hang.

import { reasonOf } from "#core/base/errors.ts";
import { evaluatePeer } from "#core/mesh/evaluate-peer.ts";
import type { Node } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import type { AgentCalls } from "../agent-client/agent-calls.ts";

/** Enough for four handshakes. After that, a firewall is the likely cause, and only the user can change it. */
const TIMEOUT_MS = 20_000;
const RETRY_MS = 250;

export type MeshWaitInput = Pick<AgentCalls, "measurePeer"> & { readonly clock: Clock };

/** Resolves when all peers have answered small and large packets, or else with the problem and its remedy. */
export async function waitForMesh(
  input: MeshWaitInput,
  node: Node,
  peers: readonly Node[],
): Promise<string | undefined> {
  const problems = await Promise.all(peers.map((peer) => waitForPeer(input, node, peer)));
  return problems.find((problem) => problem !== undefined);
}

async function waitForPeer({ clock, measurePeer }: MeshWaitInput, node: Node, peer: Node): Promise<string | undefined> {
  const deadlineMs = clock.bootMs() + TIMEOUT_MS;
  for (;;) {
    const failure = await measurePeer(node, peer.id, false).then((measurement) => {
      const { verdict, problem, hint } = evaluatePeer(node.name, measurement);
      return verdict === "bad" ? `${problem}; ${hint}` : undefined;
    }, reasonOf);
    if (failure === undefined || clock.bootMs() >= deadlineMs) return failure;
    await clock.sleep(RETRY_MS);
  }
}

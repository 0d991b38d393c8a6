// Queries nodes for their stored state without becoming their coordinator. A query can use the keys from a backup, as
// long as the node still trusts one of those keys.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import { isEdgeNode, leaseMsOf } from "#core/facts/nodes/sites.ts";
import type { NodeStateReport } from "#core/model/node-state-report.ts";
import { scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { Node } from "#core/model/records.ts";
import type { AgentFrame } from "#core/protocol/frames.ts";
import { STATE_REPORT_NAMES } from "#core/protocol/wire-names.ts";
import type { Clock } from "#ports/clock.ts";
import type { AgentDialer, ControlStream } from "#ports/node-session.ts";
import type { AgentAuth } from "../keys/trust.ts";

/** Timeout for each frame of the agent's response, in the main site. */
const RESPONSE_TIMEOUT_MS = 5_000;
/** Timeout for the whole query of an edge node: enough for a login over a slow link, but not for an outage. */
const EDGE_QUERY_TIMEOUT_MS = 15_000;

export type NodeQueryInput = {
  readonly dialer: AgentDialer<Node>;
  readonly agentAuth: Pick<AgentAuth, "storedStateToken">;
  readonly clock: Pick<Clock, "after">;
};

/**
 * Reads a node's stored state. Rejects with `ssh_failed`, `unavailable` or `unauthenticated`, or with `not_supported`
 * if the agent is too old.
 */
async function queryAgent({ dialer, agentAuth, clock }: NodeQueryInput, node: Node): Promise<NodeStateReport> {
  const stream = await dialer.openControlStream(node);
  try {
    const frames = createFrameReader(stream, clock, scaledTimeoutMs(RESPONSE_TIMEOUT_MS, leaseMsOf(node)));
    const challenge = await frames.next();
    if (challenge.type !== "challenge") throw unexpectedFrameError(node, challenge);
    if (challenge.nodeId !== node.id)
      throw new DavitError("unauthenticated", `the agent at its address is node ${challenge.nodeId}`);
    if (challenge.canReportStoredState !== true)
      throw new DavitError(
        "not_supported",
        `its agent (version ${challenge.agentVersion}) is too old to report its tasks`,
      );
    const token = await agentAuth.storedStateToken(node, challenge.nonce, challenge.trustedKeyIds);
    let text = "";
    for (;;) {
      stream.send({ type: "storedStateRequest", token, offset: text.length });
      const part = await frames.next();
      if (part.type !== "storedState" || part.offset !== text.length) throw unexpectedFrameError(node, part);
      text += part.data;
      if (text.length >= part.length || part.data === "") return STATE_REPORT_NAMES.fromSerialized(JSON.parse(text));
    }
  } finally {
    stream.close("query finished");
  }
}

function unexpectedFrameError({ name }: Node, frame: AgentFrame): DavitError {
  if (frame.type === "refuse") return new DavitError("unauthenticated", `${name} refuses to answer: ${frame.message}`);
  return new DavitError("unavailable", `${name} sent an unexpected frame: ${frame.type}`);
}

/** Returns a reader that yields the stream's frames one by one. */
function createFrameReader(
  stream: ControlStream,
  clock: Pick<Clock, "after">,
  timeoutMs: number,
): { readonly next: () => Promise<AgentFrame> } {
  const buffered: AgentFrame[] = [];
  let closeReason: string | undefined;
  let wake = (): void => undefined;
  stream.onFrame((frame) => {
    buffered.push(frame);
    wake();
  });
  stream.onClose((reason) => {
    closeReason = reason;
    wake();
  });
  return {
    next: async () => {
      if (buffered.length === 0 && closeReason === undefined) {
        const { promise, resolve } = Promise.withResolvers<void>();
        wake = resolve;
        const timer = clock.after(timeoutMs, () => {
          closeReason ??= `no answer within ${Math.round(timeoutMs / 1_000)} s`;
          resolve();
        });
        await promise;
        timer.cancel();
      }
      const frame = buffered.shift();
      if (frame === undefined)
        throw new DavitError("unavailable", `cannot query the agent: ${closeReason ?? "no response"}`);
      return frame;
    },
  };
}

/** A node's report, or the reason why there is none. */
export type NodeQueryResult = { readonly node: Node; readonly report?: NodeStateReport; readonly problem: string };

async function queryEdgeNode(input: NodeQueryInput, node: Node): Promise<NodeStateReport> {
  const { promise: timeout, reject } = Promise.withResolvers<never>();
  const message = `it did not answer within ${EDGE_QUERY_TIMEOUT_MS / 1_000} s`;
  const timer = input.clock.after(EDGE_QUERY_TIMEOUT_MS, () => reject(new DavitError("unavailable", message)));
  return await Promise.race([queryAgent(input, node), timeout]).finally(() => timer.cancel());
}

/** Queries the nodes in parallel. */
export async function queryNodes(input: NodeQueryInput, nodes: readonly Node[]): Promise<readonly NodeQueryResult[]> {
  return await Promise.all(
    nodes.map((node) =>
      (isEdgeNode(node) ? queryEdgeNode(input, node) : queryAgent(input, node)).then(
        (report): NodeQueryResult => ({ node, report, problem: "" }),
        (error: unknown): NodeQueryResult => ({ node, problem: reasonOf(error) }),
      ),
    ),
  );
}

// Queries nodes for their stored state without becoming their coordinator. This works with the keys from a backup, as
// long as the node still trusts one of them.

import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { HeldReport } from "../../core/model/held-report.ts";
import type { Node } from "../../core/model/records.ts";
import type { AgentFrame } from "../../core/protocol/frames.ts";
import type { Clock } from "../../ports/clock.ts";
import type { AgentDialer, ControlStream } from "../../ports/node-session.ts";
import type { Trust } from "../keys/trust.ts";

/** Applies to each frame. */
const ANSWER_TIMEOUT_MS = 5_000;

export type NodeAsker = {
  readonly dialer: AgentDialer<Node>;
  readonly trust: Pick<Trust, "heldToken">;
  readonly clock: Pick<Clock, "after">;
  /** Fallback for agents that are too old to report their stored state. */
  readonly readOld: (node: Node) => Promise<HeldReport>;
};

/**
 * Rejects with `ssh_failed`, `unavailable` or `unauthenticated`, or with `not_supported` if the agent is too old for
 * this query.
 */
async function askNode({ dialer, trust, clock }: NodeAsker, node: Node): Promise<HeldReport> {
  const stream = await dialer.control(node);
  try {
    const frames = readerOf(stream, clock);
    const challenge = await frames.next();
    if (challenge.type !== "challenge") throw unexpected(node, challenge);
    if (challenge.nodeId !== node.id)
      throw new DavitError("unauthenticated", `the agent at its address is node ${challenge.nodeId}`);
    if (challenge.tellsHeld !== true)
      throw new DavitError(
        "not_supported",
        `its agent (version ${challenge.agentVersion}) is too old to tell what it runs`,
      );
    const token = await trust.heldToken(node, challenge.nonce, challenge.knownKeys);
    let text = "";
    for (;;) {
      stream.send({ type: "askHeld", token, offset: text.length });
      const part = await frames.next();
      if (part.type !== "held" || part.offset !== text.length) throw unexpected(node, part);
      text += part.data;
      if (text.length >= part.length || part.data === "") return JSON.parse(text) as HeldReport;
    }
  } finally {
    stream.close("it was asked");
  }
}

function unexpected({ name }: Node, frame: AgentFrame): DavitError {
  if (frame.type === "refuse") return new DavitError("unauthenticated", `${name} refuses to answer: ${frame.message}`);
  return new DavitError("unavailable", `${name} gave another answer: ${frame.type}`);
}

/** Returns a reader that yields the stream's frames one by one. */
function readerOf(stream: ControlStream, clock: Pick<Clock, "after">): { readonly next: () => Promise<AgentFrame> } {
  const waiting: AgentFrame[] = [];
  let ended: string | undefined;
  let wake = (): void => undefined;
  stream.onFrame((frame) => {
    waiting.push(frame);
    wake();
  });
  stream.onClose((reason) => {
    ended = reason;
    wake();
  });
  return {
    next: async () => {
      if (waiting.length === 0 && ended === undefined) {
        const { promise, resolve } = Promise.withResolvers<void>();
        wake = resolve;
        const timer = clock.after(ANSWER_TIMEOUT_MS, () => {
          ended ??= `no answer within ${ANSWER_TIMEOUT_MS / 1_000} s`;
          resolve();
        });
        await promise;
        timer.cancel();
      }
      const frame = waiting.shift();
      if (frame === undefined) throw new DavitError("unavailable", `cannot ask the agent: ${ended ?? "it is silent"}`);
      return frame;
    },
  };
}

/** A node's report, or the reason why there is none. */
export type NodeAnswer = { readonly node: Node; readonly report?: HeldReport; readonly problem: string };

async function askAny(asker: NodeAsker, node: Node): Promise<HeldReport> {
  try {
    return await askNode(asker, node);
  } catch (cause) {
    if (!(cause instanceof DavitError) || cause.code !== "not_supported") throw cause;
    return await asker.readOld(node).catch((error: unknown) => {
      throw new DavitError("not_supported", `${cause.message}, and its files cannot be read: ${reasonOf(error)}`, {
        cause,
      });
    });
  }
}

/** Queries all nodes in parallel. */
export async function askNodes(asker: NodeAsker, nodes: readonly Node[]): Promise<readonly NodeAnswer[]> {
  return await Promise.all(
    nodes.map((node) =>
      askAny(asker, node).then(
        (report): NodeAnswer => ({ node, report, problem: "" }),
        (error: unknown): NodeAnswer => ({ node, problem: reasonOf(error) }),
      ),
    ),
  );
}

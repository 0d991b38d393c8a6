// Pipes two programs on different nodes together, so that each reads the other's output. Data flows directly between
// the nodes over SSH. If that fails, it is relayed through the coordinator, which can reach every node but needs about
// three times the CPU time.

import { PassThrough } from "node:stream";
import { reasonOf } from "../../core/model/errors.ts";
import type { Node } from "../../core/model/records.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import { acceptArgv, connectArgv } from "../../ssh/direct-scripts.ts";
import type { SshKeyPair } from "../../ssh/key-pair.ts";
import { drain, drained, type HostStream } from "../agent-client/host-stream.ts";

/**
 * After any failure, a pair of nodes relays through the coordinator for this long. The retry then works even on a route
 * that drops only large packets.
 */
export const AVOID_DIRECT_MS = 15 * 60_000;

type Program = { readonly node: Node; readonly argv: readonly string[] };
/** `head` is input that the program reads before the other program's output. */
type Caller = Program & { readonly head?: Uint8Array };

/** Resolves when both programs have exited with 0. The first failure also kills the other program. */
export type NodePipe = (from: Caller, to: Program) => Promise<void>;

export type NodePipeInput = {
  readonly stream: HostStream;
  readonly clock: Clock;
  readonly log: Log;
  readonly newKey: () => SshKeyPair;
};

export function createNodePipe({ stream, clock, log, newKey }: NodePipeInput): NodePipe {
  const avoidedUntilMs = new Map<string, number>();
  return async (from, to) => {
    const pair = `${from.node.id} ${to.node.id}`;
    if (clock.bootMs() >= (avoidedUntilMs.get(pair) ?? 0)) {
      const failure = await directly(stream, from, to, newKey());
      if (failure === undefined) return;
      avoidedUntilMs.set(pair, clock.bootMs() + AVOID_DIRECT_MS);
      const fields = { from: from.node.name, to: to.node.name, reason: reasonOf(failure.error) };
      log.info("a direct copy between two nodes failed: their data passes through the coordinator for now", fields);
      if (failure.hasBegun) throw failure.error;
    }
    await throughCoordinator(stream, from, to);
  };
}

type Failure = { readonly error: unknown; readonly hasBegun: boolean };

async function directly(stream: HostStream, from: Caller, to: Program, key: SshKeyPair): Promise<Failure | undefined> {
  const { meshEndpoint, address, hostKey } = to.node;
  const peer = { host: meshEndpoint?.host ?? address.host, port: address.port, hostKey };
  const input = [Buffer.from(`${key.privateKey}\0`), from.head ?? new Uint8Array()];
  const over = new AbortController();
  let hasBegun = false;
  const connect = async (): Promise<void> => {
    for await (const _ of stream(from.node, connectArgv(peer, from.argv), input, over.signal)) hasBegun = true;
  };
  try {
    const accepting = stream(to.node, acceptArgv(key.publicKey, to.argv), [], over.signal);
    await accepting.next();
    await Promise.all([connect(), drain(accepting)]);
    return undefined;
  } catch (error) {
    return { error, hasBegun };
  } finally {
    over.abort();
  }
}

async function throughCoordinator(stream: HostStream, from: Caller, to: Program): Promise<void> {
  const [there, back] = [new PassThrough(), new PassThrough()];
  const over = new AbortController();
  const run = async ({ node, argv }: Program, input: PassThrough, output: PassThrough): Promise<void> => {
    try {
      for await (const bytes of stream(node, argv, input, over.signal))
        // Drop output for a program that has exited. Its own stream throws the reason for the exit.
        if (!output.destroyed && !output.write(bytes)) await drained(output);
      output.end();
    } finally {
      input.destroy();
    }
  };
  if (from.head !== undefined) back.write(from.head);
  try {
    await Promise.all([run(from, back, there), run(to, there, back)]);
  } finally {
    over.abort();
  }
}

// Pipes two programs on different nodes together, so that each reads the other's output. Data flows directly between
// the nodes over SSH. If that fails, the data is relayed through the coordinator, which can reach every node. Relaying
// needs about three times as much CPU time.

import { PassThrough } from "node:stream";
import { reasonOf } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { SshKeyPair } from "#ssh/base/key-pair.ts";
import { discardOutput, waitForDrain, type HostStream } from "../../agent-client/host-stream.ts";
import type { Program, SourceProgram, NodePipe } from "../clients/legacy-pipe.ts";
import { acceptArgv, connectArgv } from "./direct-scripts.ts";

/**
 * After a direct connection between two nodes fails, their data is relayed through the coordinator for this long.
 * Otherwise retries would keep failing on a path that connects but drops large packets.
 */
export const RELAY_AFTER_FAILURE_MS = 15 * 60_000;

export type NodePipeInput = {
  readonly stream: HostStream;
  readonly clock: Clock;
  readonly log: Log;
  readonly newKey: () => SshKeyPair;
};

export function createNodePipe({ stream, clock, log, newKey }: NodePipeInput): NodePipe {
  const relayUntilMsByPair = new Map<string, number>();
  return async (from, to) => {
    const pair = `${from.node.id} ${to.node.id}`;
    if (clock.bootMs() >= (relayUntilMsByPair.get(pair) ?? 0)) {
      const failure = await pipeDirectly(stream, from, to, newKey());
      if (failure === undefined) return;
      relayUntilMsByPair.set(pair, clock.bootMs() + RELAY_AFTER_FAILURE_MS);
      const fields = { from: from.node.name, to: to.node.name, reason: reasonOf(failure.error) };
      const outcome = failure.hasStarted
        ? "a copy between two nodes failed after it had started, perhaps not because of the connection"
        : "a direct copy between two nodes failed";
      log.info(`${outcome}: their data passes through the coordinator for now`, fields);
      if (failure.hasStarted) throw failure.error;
    }
    await relayThroughCoordinator(stream, from, to);
  };
}

/** `hasStarted` means that the connection was made, so the programs may have run. */
type Failure = { readonly error: unknown; readonly hasStarted: boolean };

async function pipeDirectly(
  stream: HostStream,
  from: SourceProgram,
  to: Program,
  key: SshKeyPair,
): Promise<Failure | undefined> {
  const { meshEndpoint, address, hostKey } = to.node;
  const peer = { host: meshEndpoint?.host ?? address.host, port: address.port, hostKey };
  const input = [Buffer.from(`${key.privateKey}\0`), from.stdinPrefix ?? new Uint8Array()];
  const abort = new AbortController();
  let hasStarted = false;
  const connect = async (): Promise<void> => {
    for await (const _ of stream(from.node, connectArgv(peer, from.argv), input, abort.signal)) hasStarted = true;
  };
  try {
    const receiver = stream(to.node, acceptArgv(key.publicKey, to.argv), [], abort.signal);
    // The receiver prints an empty line when it has authorized the key.
    await receiver.next();
    await Promise.all([connect(), discardOutput(receiver)]);
    return undefined;
  } catch (error) {
    return { error, hasStarted };
  } finally {
    abort.abort();
  }
}

async function relayThroughCoordinator(stream: HostStream, from: SourceProgram, to: Program): Promise<void> {
  const [forward, backward] = [new PassThrough(), new PassThrough()];
  const abort = new AbortController();
  const run = async ({ node, argv }: Program, input: PassThrough, output: PassThrough): Promise<void> => {
    try {
      for await (const bytes of stream(node, argv, input, abort.signal))
        // Drop the data if the receiving program has exited. That program's own stream throws the reason.
        if (!output.destroyed && !output.write(bytes)) await waitForDrain(output);
      output.end();
    } finally {
      input.destroy();
    }
  };
  if (from.stdinPrefix !== undefined) backward.write(from.stdinPrefix);
  try {
    await Promise.all([run(from, backward, forward), run(to, forward, backward)]);
  } finally {
    abort.abort();
  }
}

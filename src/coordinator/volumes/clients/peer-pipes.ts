// Connects volume operations on two nodes, such as `rsync` and its server. Data flows directly between the nodes over
// SSH. If that fails, the data is relayed through the coordinator, which can reach every node. Relaying needs about
// three times as much CPU time.

import { PassThrough } from "node:stream";
import { DavitError } from "#core/base/errors.ts";
import { siteOf } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import type { PeerListener, PeerRoute } from "#core/protocol/peer-route.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { SshKeyPair } from "#ssh/base/key-pair.ts";
import { waitForDrain } from "../../agent-client/host-stream.ts";
import { DirectConnectionError, runToCompletion, type OperationOptions } from "../../agent-client/volume-operations.ts";

/**
 * After the direct connection between two nodes has failed, their data is relayed through the coordinator for this
 * long. This lets a retry succeed even if the direct path connects but drops large packets.
 */
export const AVOID_DIRECT_MS = 15 * 60_000;
/** How long one side gets to report its own error after the other has failed. */
const ERROR_GRACE_MS = 2_000;

/**
 * One side of a pipe. `start` must start this side's operation by calling `VolumeOperations.stream` with the given
 * `peer` and `options`. `peer` tells the operation how to connect to the other side.
 */
type PipeEnd<Peer, Result> = {
  readonly node: Node;
  readonly start: (peer: Peer, options: OperationOptions) => AsyncGenerator<Uint8Array, Result>;
};
type Client<Result> = PipeEnd<PeerRoute, Result>;
type Server = PipeEnd<PeerListener, unknown>;

/**
 * Resolves with the client's result when both operations have succeeded. A failure of one ends the other. If the direct
 * connection cannot be opened, both operations are started again, and the coordinator relays their data.
 */
export type PeerPipe = <Result>(client: Client<Result>, server: Server, signal?: AbortSignal) => Promise<Result>;

export type PeerPipeInput = { readonly clock: Clock; readonly log: Log; readonly newKey: () => SshKeyPair };

export function createPeerPipe({ clock, log, newKey }: PeerPipeInput): PeerPipe {
  const relayUntilMsByPair = new Map<string, number>();
  return async (client, server, signal) => {
    const pair = `${client.node.id} ${server.node.id}`;
    // A node's address is valid only inside its site.
    const isSameSite = siteOf(client.node) === siteOf(server.node);
    if (isSameSite && clock.bootMs() >= (relayUntilMsByPair.get(pair) ?? 0)) {
      const progress = { hasConnected: false };
      try {
        return await runThenAbort(signal, (inner) => pipeDirectly(clock, client, server, newKey(), inner, progress));
      } catch (error) {
        if (!(error instanceof DirectConnectionError)) throw error;
        relayUntilMsByPair.set(pair, clock.bootMs() + AVOID_DIRECT_MS);
        const fields = { from: client.node.name, to: server.node.name, reason: error.message };
        log.info("a direct copy between two nodes failed: their data passes through the coordinator for now", fields);
        if (progress.hasConnected) throw error;
      }
    }
    return await runThenAbort(signal, (inner) => relay(clock, client, server, inner));
  };
}

/**
 * Calls `run` with an abort signal, and aborts that signal when `run` ends. This stops any operation that is still
 * running.
 */
async function runThenAbort<Result>(
  outer: AbortSignal | undefined,
  run: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const abort = new AbortController();
  try {
    return await run(outer === undefined ? abort.signal : AbortSignal.any([outer, abort.signal]));
  } finally {
    abort.abort();
  }
}

async function pipeDirectly<Result>(
  clock: Clock,
  client: Client<Result>,
  server: Server,
  { publicKey, privateKey }: SshKeyPair,
  signal: AbortSignal,
  progress: { hasConnected: boolean },
): Promise<Result> {
  const { meshEndpoint, address, hostKey } = server.node;
  const route = { host: meshEndpoint?.host ?? address.host, port: address.port, hostKey, privateKey };
  const serverOutput = server.start({ kind: "direct", publicKey }, { signal });
  // The server outputs one byte when the key is authorized, and another when the client has connected.
  await serverOutput.next();
  const serverResult = runToCompletion(serverOutput, () => void (progress.hasConnected = true));
  const result = runToCompletion(client.start({ kind: "direct", ...route }, { signal }));
  return await resultOfBoth(clock, result, serverResult);
}

async function relay<Result>(
  clock: Clock,
  client: Client<Result>,
  server: Server,
  signal: AbortSignal,
): Promise<Result> {
  const [toServer, toClient] = [new PassThrough(), new PassThrough()];
  const run = <Value>(
    end: PipeEnd<{ kind: "relay" }, Value>,
    input: PassThrough,
    output: PassThrough,
  ): Promise<Value> =>
    runToCompletion(end.start({ kind: "relay" }, { input, signal }), async (bytes) => {
      if (!output.destroyed && !output.write(bytes)) await waitForDrain(output);
    }).finally(() => {
      output.end();
      input.destroy();
    });
  return await resultOfBoth(clock, run(client, toClient, toServer), run(server, toServer, toClient));
}

/**
 * Waits for both sides. When one fails, so does the other. Prefers the client's error, which usually has more detail,
 * unless the server reports a `conflict` such as a full disk.
 */
async function resultOfBoth<Result>(clock: Clock, client: Promise<Result>, server: Promise<unknown>): Promise<Result> {
  const errors: { client?: unknown; server?: unknown } = {};
  const ended = Promise.all([
    client.catch((error: unknown) => void (errors.client = error)),
    server.catch((error: unknown) => void (errors.server = error)),
  ]);
  try {
    return (await Promise.all([client, server]))[0];
  } catch (error) {
    if (error instanceof DirectConnectionError) throw error;
    await new Promise<void>((resolve) => {
      const timer = clock.after(ERROR_GRACE_MS, resolve);
      void ended.then(() => timer.cancel()).then(resolve);
    });
    const isConflict = errors.server instanceof DavitError && errors.server.code === "conflict";
    throw isConflict ? errors.server : (errors.client ?? error);
  }
}

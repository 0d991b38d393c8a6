// Connects one coordinator of a primary/standby pair to the other and to the agents, over SSH with the cluster's key.
// It exists in both roles, so it owns the pool of connections with which the primary also manages the nodes.

import type { Duplex } from "node:stream";
import { reasonOf } from "#core/base/errors.ts";
import type { IssuerKey, Node } from "#core/model/records.ts";
import { blobsOf, type ImageBlob } from "#core/model/services/image.ts";
import type { State } from "#core/model/world.ts";
import type { BlobStore } from "#images/blob-store.ts";
import type { PairNetwork, PeerStream } from "#ports/pair.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { ConnectionPool } from "#ssh/links/connection-pool.ts";
import type { MemberStream, NodeLinks } from "#ssh/links/node-links.ts";
import { openSshConnections, type SharedSsh } from "../../agent-client/ssh-connections.ts";
import { signerFactory } from "../../keys/start-up.ts";
import { LayerSender } from "./layers.ts";
import { type MemberDialer, type MemberRequest, readJsonLine, writeJsonLine } from "./member-socket.ts";

export type SshPairNetwork = PairNetwork & {
  readonly sharedSsh: SharedSsh;
  /** Returns a dialer whose streams each have a connection of their own. */
  readonly dialerOf: (node: Node, state: State) => MemberDialer;
  readonly sendBlobs: (standby: Node, blobs: readonly ImageBlob[], state: State) => Promise<void>;
  readonly close: () => void;
};

/** `decrypt` is not called until the first use, because a new standby's state does not contain the cluster's key yet. */
export function createSshPairNetwork(blobs: BlobStore, decrypt: (encrypted: string) => string): SshPairNetwork {
  const layers = new LayerSender(blobs);
  const pool = new ConnectionPool();
  const sharedSsh = { dialPolicy: new DialPolicy(), pool };
  let links: NodeLinks | undefined;
  const linksOf = (state: State): NodeLinks =>
    (links ??= openSshConnections(state, decrypt, undefined, sharedSsh).links);
  const dialerOf: SshPairNetwork["dialerOf"] = (node, state) => async (request) =>
    sendRequestLine(await linksOf(state).openMemberStream(node), request);
  const bulkDialerOf: SshPairNetwork["dialerOf"] = (node, state) => async (request) =>
    sendRequestLine(await linksOf(state).openBulkMemberStream(node), request);
  return {
    sharedSsh,
    dialerOf,
    dialMember: async (node, state) => toPeerStream(await dialerOf(node, state)({ service: "pair" })),
    dialAgent: async (node, state) => await linksOf(state).openControlStream(node),
    signerOf: (keys: () => readonly IssuerKey[]) => signerFactory(decrypt)(keys),
    sendLayers: (standby, images, state, onProgress) =>
      layers.send(bulkDialerOf(standby, state), images.flatMap(blobsOf), onProgress),
    sendBlobs: (standby, wanted, state) => layers.send(bulkDialerOf(standby, state), wanted),
    close: () => {
      links?.close();
      for (const id of pool.nodeIds) pool.close(id);
    },
  };
}

function sendRequestLine(stream: MemberStream, request: MemberRequest): MemberStream {
  writeJsonLine(stream.duplex, request);
  return stream;
}

/** Carries the pair's messages as lines of JSON. Nothing is read until `onFrame` is called. */
export function toPeerStream<Out extends object, In extends object>({
  duplex,
  close: release,
}: MemberStream): PeerStream<Out, In> {
  let closeReason: string | undefined;
  let closeListener: ((reason: string) => void) | undefined;
  const close = (reason: string): void => {
    if (closeReason !== undefined) return;
    closeReason = reason;
    release();
    closeListener?.(reason);
  };
  return {
    close,
    send: (message) => (closeReason === undefined ? writeJsonLine(duplex, { message }) : undefined),
    onFrame: (listener) =>
      void readMessages(duplex, (message) => (closeReason === undefined ? listener(message as In) : undefined)).catch(
        (error: unknown) => close(reasonOf(error)),
      ),
    onClose: (listener) => {
      closeListener = listener;
      if (closeReason !== undefined) listener(closeReason);
    },
  };
}

async function readMessages(duplex: Duplex, listener: (message: unknown) => void): Promise<never> {
  for (;;) listener((await readJsonLine<{ readonly message: unknown }>(duplex)).message);
}

// Sends the rest of a blob to a node. An edge node gets it in pieces, one request after the other. SSH would otherwise
// queue megabytes for its slow link, and logs, exec and small blobs would wait behind them.

import { DavitError } from "#core/base/errors.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import type { ImageBlob } from "#core/model/services/image.ts";
import type { PutBlobQuery } from "#core/protocol/image-calls.ts";
import { type ByteStream, gzipped } from "#images/streams.ts";
import { PIECE_BYTES } from "#ssh/install/binary-pieces.ts";
import type { AgentClient } from "../agent-client/client.ts";

/** On a fast link, a high level would cost more time than it saves, because each node's copy is compressed anew. */
const GZIP_LEVEL = { main: 2, edge: 6 } as const;
/** Each blob costs round trips, so several are sent in parallel. */
const BLOBS_AT_ONCE = { main: 8, edge: 2 } as const;

export type BlobTransfer = {
  readonly blob: ImageBlob;
  /** The number of bytes that the node has. */
  readonly offset: number;
  readonly owner: Pick<PutBlobQuery, "folder" | "image">;
  readonly read: (start: number, end: number) => ByteStream;
  /** Asked between pieces, so that a slow link does not spend hours on a version that was given up. */
  readonly isNeeded: () => boolean;
};

export function blobsAtOnce(node: Node): number {
  return BLOBS_AT_ONCE[isEdgeNode(node) ? "edge" : "main"];
}

export async function sendBlob(
  agents: Pick<AgentClient, "requestJson">,
  node: Node,
  { blob: { digest, sizeBytes }, offset, owner, read, isNeeded }: BlobTransfer,
): Promise<void> {
  const [pieceBytes, level] = isEdgeNode(node) ? [PIECE_BYTES, GZIP_LEVEL.edge] : [Infinity, GZIP_LEVEL.main];
  let start = offset;
  do {
    if (start > offset && !isNeeded())
      throw new DavitError("conflict", `no task on ${node.name} waits for it any more`);
    const end = Math.min(sizeBytes, start + pieceBytes);
    const query = { digest, size: String(sizeBytes), offset: String(start), ...owner };
    await agents.requestJson(node, "putBlob", { query, bytes: gzipped(read(start, end), level) });
    start = end;
  } while (start < sizeBytes);
}

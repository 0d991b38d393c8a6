// Defines a test fixture: the API of a cluster whose stack shop has a volume on its only node, and a way to add nodes.

import { asId, type NodeId } from "#core/base/ids.ts";
import { recordTransferFailure } from "#core/commands/volumes/transfer-stages.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";

/** Adds a node whose agent is new enough to delete data. */
export function join({ model }: Serving["backend"], name: string): NodeId {
  const id = model.node(name);
  const status = model.state.nodeStatus.get(id);
  if (status !== undefined) model.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  return id;
}

export async function serveShop(): Promise<Serving> {
  const serving = await serve();
  join(serving.backend, "n1");
  await deploy(serving.client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  serving.backend.run(10_000);
  return serving;
}

/** Starts a move from n1 to n2 that makes no progress by itself. `failTry` records one failed try. */
export async function serveMove(): Promise<Serving & { readonly failTry: (reason: string) => Promise<unknown> }> {
  const serving = await serveShop();
  const { backend, client } = serving;
  join(backend, "n2");
  await client("POST /v1/volumes/{ref}/move", { ref: "shop_data", body: { node: "n2" } });
  const [id = ""] = backend.model.state.volumeTransfer.keys();
  return { ...serving, failTry: (reason) => backend.mutate(recordTransferFailure(asId(id), reason)) };
}

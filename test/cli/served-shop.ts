// Defines a test fixture: the API of a cluster whose stack shop has a volume with an old copy.

import { expect } from "vitest";
import { asId, type VolumeId } from "#core/base/ids.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";

export const [N1, N2] = [asId<"node">("n1"), asId<"node">("n2")];
export const SHOP = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);

/** The volume is in use on n1, and n2 has a copy of it. */
export async function serveShop(): Promise<Serving & { readonly id: VolumeId }> {
  const serving = await serve();
  const { model } = serving.backend;
  for (const name of ["n1", "n2"]) model.node(name);
  for (const [id, status] of model.state.nodeStatus)
    model.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  await deploy(serving.client, SHOP);
  serving.backend.run(10_000);
  const [{ id } = expect.fail("no volume")] = model.state.volume.values();
  const staleUsedAtMs = { n2: model.nowMs - 7_200_000 };
  model.state.volumePin.set(
    id,
    pinFrom({
      id,
      nodeIds: [N1],
      createdOnNodeIds: [N1],
      staleNodeIds: [N2],
      staleUsedAtMs,
    }),
  );
  return { ...serving, id };
}

export async function serveShopWithReplacedData(): Promise<Serving> {
  const serving = await serveShop();
  const { state } = serving.backend.model;
  const [volume, id] = [state.volume.get(serving.id) ?? expect.fail("no volume"), asId<"volume">("replaced")];
  state.volume.set(id, { ...volume, id, name: "shop_data.replaced-1", originalName: "shop_data" });
  state.volumePin.set(id, pinFrom({ id, nodeIds: [N2] }));
  return serving;
}

export async function mountLogsToo(client: Serving["client"]): Promise<void> {
  const store = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
  const { container } = store.template;
  const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "shop_logs", target: "/logs" }]);
  await deploy(
    client,
    stackOf("shop", [{ ...store, template: { ...store.template, container: { ...container, mounts } } }]),
  );
}

// Adds a stack to a served cluster that has all that an export reads: a kept file, a stored image and a volume.

import { gzipSync } from "node:zlib";
import { asId } from "#core/base/ids.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { configOf, digestOf } from "#test/images/archives.ts";
import { deploy, type Serving } from "./serving.ts";

const CONFIG = Buffer.from(configOf([]));
const FILE = { variables: [], conflictingVariables: [], configFiles: {}, labelFiles: {}, privateFiles: [] };

/** Returns the path of a request that succeeds, for the path of each endpoint of the export. The node n1 must exist. */
export async function addExportableStack({ client, backend }: Serving): Promise<Readonly<Record<string, string>>> {
  const { state } = backend.model;
  const nodeIds = [asId<"node">("n1")];
  for (const [id, status] of state.nodeStatus) state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  const blob = { digest: digestOf(CONFIG), sizeBytes: CONFIG.length, offset: 0 };
  await client.uploadBlob(blob, new Blob([gzipSync(CONFIG)]).stream());
  const { reference } = await client("POST /v1/images", { body: { name: "kept", config: blob.digest } });
  const services = [serviceOf("kept", "db", { image: "kept", replicas: 0, volume: "kept_data" })];
  await deploy(client, { ...stackOf("kept", services), composeFile: { ...FILE, text: "services: {}" } });
  const id = asId<"volume">((await client("GET /v1/volumes/{ref}", { ref: "kept_data" })).id);
  state.volumePin.set(id, pinFrom({ id, nodeIds, createdOnNodeIds: nodeIds }));
  return {
    "/v1/stacks/{name}/export": "/v1/stacks/kept/export",
    "/v1/stacks/{name}/export/image": `/v1/stacks/kept/export/image?reference=${reference}`,
    "/v1/stacks/{name}/export/data": "/v1/stacks/kept/export/data",
  };
}

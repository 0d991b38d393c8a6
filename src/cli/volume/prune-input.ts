// Reads what a command must know before it deletes old data of volumes. The nodes are asked for the sizes at that
// moment, which also shows whether they still have the current data.

import { listIfSupported } from "../../client/client.ts";
import type { CliContext } from "../context.ts";
import type { PruneInput } from "./prune-selection.ts";

export async function readPruneInput(context: CliContext): Promise<PruneInput> {
  const client = await context.client();
  const sizes = await listIfSupported(client("GET /v1/volume-sizes"));
  const [volumes, nodes] = [await client("GET /v1/volumes"), await client("GET /v1/nodes")];
  return { volumes, sizes, nodes, nowMs: context.nowMs() };
}

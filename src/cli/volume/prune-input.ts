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

/** Returns the names of these volumes and their replicas' volumes. A removed volume counts while its replaced data exists. */
export async function resolveNames(context: CliContext, refs: readonly string[]): Promise<readonly string[]> {
  if (refs.length === 0) return [];
  const client = await context.client();
  const volumes = await client("GET /v1/volumes");
  const namesOf = async (ref: string): Promise<readonly string[]> => {
    if (volumes.some(({ replaced }) => replaced?.volume === ref) && !volumes.some(({ name }) => name === ref))
      return [ref];
    const { name, replicas = [] } = await client("GET /v1/volumes/{ref}", { ref });
    return [name, ...replicas];
  };
  return (await Promise.all(refs.map(namesOf))).flat();
}

// Asks the coordinator what would be lost with each copy of the volumes' data. For a coordinator that cannot tell, it
// applies the same rules itself.

import { listIfSupported } from "#client/client.ts";
import type { DavitClient } from "#client/types.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { AcceptedRisk } from "#contract/volumes/volumes.ts";
import { supports } from "#core/model/features.ts";
import type { VolumeRisks } from "#core/volumes/check-deletion.ts";
import { copyRisks } from "#core/volumes/data-risk.ts";
import type { CliContext } from "../../base/context.ts";

async function hasDataGuards(client: DavitClient): Promise<boolean> {
  return supports(await client("GET /v1/version"), "dataGuards");
}

export type RiskReport = VolumeRisks & {
  readonly nodes: readonly NodeView[];
  /** Returns the query that accepts a risk. It is empty for an older coordinator, which would reject it. */
  readonly accepting: (risk: AcceptedRisk) => { readonly accept?: AcceptedRisk };
};

export async function readRisks(context: CliContext): Promise<RiskReport> {
  const client = await context.client();
  const readLists = async () => ({ volumes: await client("GET /v1/volumes"), nodes: await client("GET /v1/nodes") });
  if (await hasDataGuards(client)) {
    // The lists come first, so that each listed copy has its risk.
    const lists = await readLists();
    return { ...lists, risks: await client("GET /v1/volume-risks"), accepting: (accept) => ({ accept }) };
  }
  const sizes = await listIfSupported(client("GET /v1/volume-sizes"));
  const lists = await readLists();
  const ageMsOf = (time: string): number => context.nowMs() - Date.parse(time);
  return { ...lists, risks: copyRisks({ ...lists, sizes, ageMsOf }), accepting: () => ({}) };
}

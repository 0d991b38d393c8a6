// Asks the coordinator what would be lost with each copy of the volumes' data.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeRisks } from "#core/volumes/check-deletion.ts";
import type { CliContext } from "../../base/context.ts";

export type RiskReport = VolumeRisks & { readonly nodes: readonly NodeView[] };

export async function readRisks(context: CliContext): Promise<RiskReport> {
  const client = await context.client();
  // The lists come first, so that each listed copy has its risk.
  const lists = { volumes: await client("GET /v1/volumes"), nodes: await client("GET /v1/nodes") };
  return { ...lists, risks: await client("GET /v1/volume-risks") };
}

// Plans where the volumes of a node will go, so that a drain can show that before anything stops. The coordinator checks
// each move with a dry run.

import type { DavitClient } from "#client/types.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { supports } from "#core/model/features.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { findVolumesOnlyOnNode } from "./bound-volumes.ts";
import { groupVolumes, rankTargets } from "./move-targets.ts";

/** `obstacle` says why the volume cannot move. With neither field, an older coordinator chooses when the move starts. */
export type PlannedMove = { readonly volume: VolumeView; readonly to?: string; readonly obstacle?: string };

/** With `to`, no other node is considered. */
export async function planMoves(
  context: CliContext,
  node: NodeView,
  to: string | undefined,
): Promise<readonly PlannedMove[]> {
  const client = await context.client();
  const volumes = await findVolumesOnlyOnNode(context, node);
  if (!supports(await client("GET /v1/version"), "dangers"))
    return volumes.map((volume) => ({ volume, ...optionalField("to", to) }));
  if (to !== undefined) return await checkMoves(client, volumes, to);
  const [nodes, current] = await Promise.all([client("GET /v1/nodes"), client("GET /v1/volumes")]);
  const primary = (await client("GET /v1/standby")).hosts?.[0]?.node;
  const plan: PlannedMove[] = [];
  for (const all of groupVolumes(volumes)) {
    const alone = await checkMoves(client, all, undefined);
    const group = alone.flatMap(({ volume, obstacle }) => (obstacle === undefined ? volume : []));
    const suggested = alone.flatMap((move) => move.to ?? []);
    const planned = new Map(plan.flatMap((move) => (move.volume.services ?? []).map((name) => [name, move.to ?? ""])));
    const allVolumes = current.map((volume) => {
      const target = plan.find((move) => move.volume.id === volume.id)?.to;
      return target === undefined ? volume : { ...volume, nodes: [target] };
    });
    const targets = rankTargets({
      from: node.name,
      group,
      allVolumes,
      nodes,
      suggested,
      planned: [...planned.values()],
      primary,
    });
    const common = await findCommonTarget(client, alone, targets);
    if (common === undefined && new Set(suggested).size > 1)
      printInfo(context, `no single node can take ${group.map(({ name }) => name).join(" and ")}`);
    plan.push(...alone.map((move) => (common === undefined || move.to === undefined ? move : { ...move, to: common })));
  }
  return plan;
}

async function findCommonTarget(
  client: DavitClient,
  moves: readonly PlannedMove[],
  targets: readonly string[],
): Promise<string | undefined> {
  for (const target of targets) {
    const unchecked = moves.flatMap(({ volume, to = target }) => (to === target ? [] : volume));
    if ((await checkMoves(client, unchecked, target)).every(({ obstacle }) => obstacle === undefined)) return target;
  }
  return undefined;
}

/** Without `node`, the coordinator chooses one for each volume. */
export async function checkMoves(
  client: DavitClient,
  volumes: readonly VolumeView[],
  node: string | undefined,
): Promise<readonly PlannedMove[]> {
  const moves: PlannedMove[] = [];
  for (const volume of volumes) {
    try {
      const body = optionalField("node", node);
      const { transfer } = await client("POST /v1/volumes/{ref}/move", { ref: volume.id, dryRun: true, body });
      moves.push({ volume, ...optionalField("to", transfer?.to) });
    } catch (error) {
      if (!isMoveRefusal(error)) throw error;
      moves.push({ volume, obstacle: describeRefusal(error) });
    }
  }
  return moves;
}

export function printMovePlan(context: CliContext, from: string, plan: readonly PlannedMove[]): void {
  if (plan.length === 0) return;
  const rows = plan.map(({ volume: { name, services = [] }, to = "a node of the coordinator's choice", obstacle }) => [
    name,
    obstacle === undefined ? to : `(stays on ${from})`,
    services.join(", "),
  ]);
  printResult(context, renderTable(["VOLUME", "MOVES TO", "SERVICES"], rows, tableWidth(context)));
  for (const text of new Set(plan.flatMap(({ obstacle }) => obstacle ?? []))) printInfo(context, text);
}

export function isMoveRefusal(error: unknown): error is DavitError {
  return error instanceof DavitError && (error.code === "conflict" || error.code === "not_supported");
}

export function describeRefusal({ message, hint }: DavitError): string {
  return hint === undefined ? message : `${message}\n  ${hint}`;
}

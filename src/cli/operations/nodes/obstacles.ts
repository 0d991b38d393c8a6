// Finds what cannot leave a node, so that a drain or a removal can name it before anything stops.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError, ignoreNotFound } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { findMovingServices, findVolumesOnlyOnNode } from "./bound-volumes.ts";

/** Returns the text that says why a volume cannot move, by the volume's name. */
export async function findMoveObstacles(context: CliContext, node: NodeView): Promise<ReadonlyMap<string, string>> {
  const obstacles = new Map<string, string>();
  for (const volume of await findVolumesOnlyOnNode(context, node)) {
    const refusal = await findRefusal(context, volume);
    if (refusal !== undefined) obstacles.set(volume.name, describeRefusal(refusal));
  }
  return obstacles;
}

export function isMoveRefusal(error: unknown): error is DavitError {
  return error instanceof DavitError && (error.code === "conflict" || error.code === "not_supported");
}

export function describeRefusal({ message, hint }: DavitError): string {
  return hint === undefined ? message : `${message}\n  ${hint}`;
}

/** Other errors are left to the move itself. A coordinator before davit 0.6.0 answers each dry run with one. */
async function findRefusal(context: CliContext, { id }: VolumeView): Promise<DavitError | undefined> {
  const client = await context.client();
  return await client("POST /v1/volumes/{ref}/move", { ref: id, dryRun: true, body: {} }).then(
    () => undefined,
    (error: unknown) => (isMoveRefusal(error) ? error : undefined),
  );
}

/** Names the services that have no data on the node, but fit on no other one. Returns true if there are any. */
export async function printUnplaceableServices(context: CliContext, node: NodeView): Promise<boolean> {
  const client = await context.client();
  const volumes = (await client("GET /v1/volumes")).filter(({ nodes }) => nodes.includes(node.name));
  let hasAny = false;
  for (const { name, mode, folderNodes } of await findMovingServices(context, node)) {
    if (mode.kind !== "replicated" || folderNodes?.includes(node.name) === true) continue;
    const volume = volumes.find(({ services }) => services?.includes(name));
    const reason =
      volume === undefined
        ? await findPlacementReason(context, name, node).catch(ignoreNotFound)
        : await findConfigurationReason(context, volume);
    if (reason === undefined) continue;
    printInfo(context, `the tasks of ${name} on ${node.name} will stop without a replacement: ${reason}`);
    hasAny = true;
  }
  return hasAny;
}

async function findPlacementReason(context: CliContext, ref: string, { name }: NodeView): Promise<string | undefined> {
  const client = await context.client();
  const others = (await client("GET /v1/services/{ref}/explain", { ref })).nodes.filter(({ node }) => node !== name);
  if (others.some(({ takes }) => takes)) return undefined;
  const { spec, healthy } = await client("GET /v1/services/{ref}", { ref });
  // A task with a partner follows that one, and a service that has completed has nothing to stop.
  if (spec.template.placement.with !== undefined || healthy === 0) return undefined;
  return others.map(({ node, reason }) => `${node}: ${reason}`).join("; ") || "there is no other node";
}

async function findConfigurationReason(context: CliContext, volume: VolumeView): Promise<string | undefined> {
  const refusal = volume.isConfiguration === true ? await findRefusal(context, volume) : undefined;
  return refusal?.kind === "no_suitable_node" ? refusal.message : undefined;
}

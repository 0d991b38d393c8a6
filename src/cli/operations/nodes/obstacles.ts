// Finds the volumes that cannot leave a node, so that a drain can name them before anything stops.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../../base/context.ts";
import { findVolumesOnlyOnNode } from "./bound-volumes.ts";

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

/** Other errors are left to the move itself. */
async function findRefusal(context: CliContext, { id }: VolumeView): Promise<DavitError | undefined> {
  const client = await context.client();
  return await client("POST /v1/volumes/{ref}/move", { ref: id, dryRun: true, body: {} }).then(
    () => undefined,
    (error: unknown) => (isMoveRefusal(error) ? error : undefined),
  );
}

// Names the command that adds a host again which was removed, or which a restored coordinator does not know. Pure.

import { quoteWord } from "../../base/shell-word.ts";
import type { State } from "../../model/world.ts";
import { nodesWith } from "./copies.ts";

export const ADD_AGAIN_WARNING =
  "That replaces its containers and keeps its volumes, so first deploy the stacks that have changed since the backup";

/** `site` is set for an edge node. */
export function addAgainCommand(node: {
  readonly name: string;
  readonly host: string;
  readonly port?: number;
  readonly site?: string | undefined;
}): string {
  const { name, host, port = 22, site } = node;
  if (site !== undefined) return `\`davit node invite ${name} --site ${site}\``;
  const address = port === 22 ? host : `${host.includes(":") ? `[${host}]` : host}:${port}`;
  return `\`davit node add ${quoteWord(`root@${address}`)} --name ${name}\``;
}

/** Returns the command that brings back a volume's data on a removed node, unless its host is known to have lost it. */
export function addDataHostCommand(state: State, volumeId: string): string | undefined {
  const removed = nodesWith(state.volumePin.get(volumeId), "current")
    .flatMap((id) => state.removedNode.get(id) ?? [])
    .find(({ hasRejoinedWithoutData }) => hasRejoinedWithoutData !== true);
  if (removed === undefined) return undefined;
  const isNameTaken = state.node.values().some(({ name }) => name === removed.name);
  return addAgainCommand({ ...removed, ...removed.address, name: isNameTaken ? `${removed.name}-old` : removed.name });
}

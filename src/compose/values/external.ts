// Reads the name of a network, volume or secret, and whether it is external (created outside the stack). Pure.

import { get, type MapNode } from "../tree/node.ts";
import type { ComposeReader } from "./reader.ts";

/** Accepts `external: true` with a sibling `name:`, and the older form `external: {name: …}`. */
export function readExternal(
  reader: ComposeReader,
  map: MapNode | undefined,
  path: string,
): { readonly external: boolean; readonly name: string | undefined } {
  const node = get(map, "external");
  const declaredName = reader.text(get(map, "name"), `${path}.name`);
  if (node?.kind !== "map") return { external: reader.bool(node, `${path}.external`) ?? false, name: declaredName };
  for (const [key, { keyAt }] of node.entries)
    if (key !== "name") reader.reportUnknownKey(keyAt, `${path}.external.${key}`, key, ["name"]);
  return { external: true, name: reader.text(get(node, "name"), `${path}.external.name`) ?? declaredName };
}

// Removes stack fields that an older coordinator does not support. A coordinator rejects unknown fields, so a newer CLI
// could otherwise not deploy a Compose file that worked before.

import type { DavitClient } from "../../client/types.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";

/** The first protocol version in which tasks wait for the ports listed in `expose`. */
const EXPOSED_PORTS_PROTOCOL = 4;

export async function withoutUnsupportedFields(client: DavitClient, stack: StackSpec): Promise<StackSpec> {
  if (stack.services.every(({ exposed }) => exposed === undefined)) return stack;
  const { protocol } = await client("GET /v1/version");
  if (protocol >= EXPOSED_PORTS_PROTOCOL) return stack;
  return { ...stack, services: stack.services.map(({ exposed: _exposed, ...service }) => service) };
}

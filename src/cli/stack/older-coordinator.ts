// A coordinator refuses fields that it does not know. So a Compose file that it has always accepted is sent to it as it always was.

import type { DavitClient } from "../../client/types.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";

/** The first protocol version whose tasks wait for the ports of `expose`. */
const EXPOSED = 4;

export async function asCoordinatorKnows(client: DavitClient, stack: StackSpec): Promise<StackSpec> {
  if (stack.services.every(({ exposed }) => exposed === undefined)) return stack;
  const { protocol } = await client("GET /v1/version");
  if (protocol >= EXPOSED) return stack;
  return { ...stack, services: stack.services.map(({ exposed: _exposed, ...service }) => service) };
}

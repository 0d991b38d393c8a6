// Removes stack fields that an older coordinator does not support. A coordinator rejects unknown fields. Without this
// step, a newer CLI could not deploy a Compose file that worked before.

import type { DavitClient } from "../../client/types.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";
import { DavitError } from "../../core/model/errors.ts";
import { isProgram } from "../../core/model/program.ts";
import { FIRST_PROTOCOL_WITH_PROGRAMS } from "../../core/protocol/agent-features.ts";

/** The first protocol version in which tasks wait for the ports listed in `expose`. */
const FIRST_PROTOCOL_WITH_EXPOSED_PORTS = 4;

/**
 * The first protocol version that supports previews (stacks that expire) and records the Git commit of each service
 * version.
 */
export const FIRST_PROTOCOL_WITH_PREVIEWS = 5;

/** The first protocol version that records the project of a stack. */
const FIRST_PROTOCOL_WITH_PROJECTS = 9;

export async function withoutUnsupportedFields(client: DavitClient, spec: StackSpec): Promise<StackSpec> {
  await requireProgramSupport(client, spec);
  const { protocol } = await client("GET /v1/version");
  if (protocol >= FIRST_PROTOCOL_WITH_PROJECTS) return spec;
  const { project: _project, ...stack } = spec;
  if (protocol >= FIRST_PROTOCOL_WITH_PREVIEWS) return stack;
  const { source: _source, ...withoutSource } = stack;
  if (protocol >= FIRST_PROTOCOL_WITH_EXPOSED_PORTS) return withoutSource;
  return { ...withoutSource, services: stack.services.map(({ exposed: _exposed, ...service }) => service) };
}

/** An older coordinator would look for the reserved image of programs in a registry. */
async function requireProgramSupport(client: DavitClient, { services }: StackSpec): Promise<void> {
  const program = services.find(({ template }) => isProgram(template.container));
  if (program === undefined || (await client("GET /v1/version")).protocol >= FIRST_PROTOCOL_WITH_PROGRAMS) return;
  throw new DavitError("not_supported", `cannot deploy ${program.name}: the coordinator does not know programs`, {
    hint: "run davit upgrade",
  });
}

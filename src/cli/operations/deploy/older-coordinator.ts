// Removes stack fields that an older coordinator does not support. A coordinator rejects unknown fields. Without this
// step, a newer CLI could not deploy a Compose file that worked before.

import type { DavitClient } from "#client/types.ts";
import { DavitError } from "#core/base/errors.ts";
import { supports } from "#core/model/features.ts";
import { isProgram } from "#core/model/services/program.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { withoutBranch } from "../load/git-source.ts";

export async function withoutUnsupportedFields(client: DavitClient, spec: StackSpec): Promise<StackSpec> {
  await requireProgramSupport(client, spec);
  const coordinator = await client("GET /v1/version");
  if (supports(coordinator, "dangers")) return spec;
  const { composeFiles: _files, isNameGiven: _isGiven, ...inputs } = spec.inputs ?? {};
  const known = {
    ...withoutDefaultRestart(spec),
    ...(spec.inputs && { inputs }),
    ...(spec.source && { source: withoutBranch(spec.source) }),
  };
  if (supports(coordinator, "stackInputs") && supports(coordinator, "automaticUpdates")) return known;
  const { inputs: _inputs, ...withoutInputs } = withoutAutomatic(known);
  if (supports(coordinator, "projects")) return withoutInputs;
  const { project: _project, ...stack } = withoutInputs;
  if (supports(coordinator, "previews")) return stack;
  const { source: _source, ...withoutSource } = stack;
  if (supports(coordinator, "exposedPorts")) return withoutSource;
  return { ...withoutSource, services: stack.services.map(({ exposed: _exposed, ...service }) => service) };
}

/** An older coordinator would look for the reserved image of programs in a registry. */
async function requireProgramSupport(client: DavitClient, { services }: StackSpec): Promise<void> {
  const program = services.find(({ template }) => isProgram(template.container));
  if (program === undefined || supports(await client("GET /v1/version"), "programs")) return;
  throw new DavitError("not_supported", `cannot deploy ${program.name}: the coordinator does not know programs`, {
    hint: "run davit upgrade",
  });
}

/** An older coordinator uses Swarm's defaults for updates. */
export function withoutAutomatic(spec: StackSpec): StackSpec {
  const { services } = withoutDefaultRestart(spec);
  return { ...spec, services: services.map(({ automatic: _automatic, ...service }) => service) };
}

/** A coordinator before 0.7.0 restarts every service without a restart policy. */
function withoutDefaultRestart(spec: StackSpec): StackSpec {
  return { ...spec, services: spec.services.map(({ hasDefaultRestart: _hasDefault, ...service }) => service) };
}

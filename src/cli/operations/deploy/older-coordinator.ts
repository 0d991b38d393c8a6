// Removes stack fields that a coordinator of the previous release does not support. A coordinator rejects unknown
// fields. Without this step, a newer CLI could not deploy a Compose file that worked before.

import type { DavitClient } from "#client/types.ts";
import { supports } from "#core/model/features.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { throwIfOutdated } from "../../connection/outdated-coordinator.ts";
import { withoutBranch } from "../load/git-source.ts";

export async function withoutUnsupportedFields(client: DavitClient, spec: StackSpec): Promise<StackSpec> {
  const coordinator = await client("GET /v1/version");
  if (supports(coordinator, "dangers")) return spec;
  throwIfOutdated(coordinator);
  const { composeFiles: _files, isNameGiven: _isGiven, ...inputs } = spec.inputs ?? {};
  const { composeFile: _file, ...known } = spec;
  return {
    ...withoutDefaultRestart(known),
    ...(spec.inputs && { inputs }),
    ...(spec.source && { source: withoutBranch(spec.source) }),
  };
}

/** The previous release restarts every service without a restart policy. */
export function withoutDefaultRestart(spec: StackSpec): StackSpec {
  return { ...spec, services: spec.services.map(({ hasDefaultRestart: _hasDefault, ...service }) => service) };
}

// Reads the values for --keep-env from the cluster. Earlier versions count too, so that the flag also brings back a
// variable that an update has dropped.

import { DavitError } from "../../core/model/errors.ts";
import type { CliContext } from "../context.ts";
import type { FunctionFlags } from "./flags.ts";
import type { DeployedFunction } from "./settings.ts";

/** Adds the kept variables to `env`. Throws `not_found` if no stored version has one of them. */
export async function withKeptVariables(
  context: CliContext,
  flags: FunctionFlags,
  deployed: DeployedFunction | undefined,
): Promise<FunctionFlags> {
  if (flags.keepEnv === undefined) return flags;
  const client = await context.client();
  const view = deployed && (await client("GET /v1/services/{ref}", { ref: deployed.service.name }));
  const versions = (view?.versions ?? []).toSorted((a, b) => b.version - a.version);
  const previous = versions.find(({ version }) => version === view?.previousVersion);
  const environments = [view, previous, ...versions].map((each) => each?.spec.template.container.env ?? {});
  const kept = flags.keepEnv.map((name) => {
    const value = environments.find((env) => Object.hasOwn(env, name))?.[name];
    if (value !== undefined) return `${name}=${value}`;
    throw new DavitError("not_found", `cannot keep the variable ${name}: no stored version of the function has it`, {
      hint: `set it with --env ${name}=VALUE instead`,
    });
  });
  return { ...flags, env: [...kept, ...(flags.env ?? [])] };
}

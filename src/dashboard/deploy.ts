// Plans and deploys a Compose file uploaded in the dashboard.

import { renderWarnings } from "#compose/diagnostics.ts";
import { withSourceLocations } from "#compose/error-locations.ts";
import { inactiveServiceNames } from "#compose/profiles.ts";
import { type SecretSource, toStackSecret } from "#compose/resources/secrets.ts";
import type { Problem } from "#compose/tree/node.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { DavitError } from "#core/base/errors.ts";
import { secretValueProblem } from "#core/model/access/secret.ts";
import { invalidUploadError, NEEDS_PROGRAM_MESSAGE } from "./load-upload.ts";
import type { ComposeUpload } from "./protocol.ts";
import type { Upstream } from "./upstream.ts";

/**
 * Returns the deploy plan. If the user has confirmed the plan, applies the plan. Throws if the stack has changed since
 * the confirmed plan was made.
 */
export async function deployUpload(
  upstream: Upstream,
  upload: ComposeUpload,
  consent: readonly string[] = [],
): Promise<DeployView> {
  const { client } = upstream;
  // The API also rejects viewers. Check early, so that the coordinator wastes no time loading a viewer's file.
  const { caller } = await client("GET /v1/version");
  if (caller?.role === "viewer") throw new DavitError("forbidden", "permission denied: a viewer cannot deploy");
  const {
    stack,
    merged,
    builds = [],
    secrets = [],
    problems,
    warnings,
    contextName,
  } = await upstream.loadUpload(upload, caller?.stack ?? caller?.name ?? "");
  if (stack === undefined || merged === undefined) throw invalidUploadError(problems);
  const secretProblems = secrets.flatMap(findSecretProblems);
  if (secretProblems.length > 0) throw invalidUploadError(secretProblems);
  if (stack.services.length === 0)
    throw new DavitError("invalid_input", "no service is active: each has a profile", {
      hint: "set COMPOSE_PROFILES under 'Variables'",
    });
  const secretsWithValues = secrets.flatMap((source) =>
    source.origin.kind === "value" ? [toStackSecret(source, source.origin.bytes)] : [],
  );
  const body = secretsWithValues.length === 0 ? stack : { ...stack, secrets: secretsWithValues };
  const kept = inactiveServiceNames(merged, stack);
  const request = { name: stack.name, body, ...(kept.length > 0 && { keepServices: kept.join(",") }) };
  const putStack = (dryRun: boolean, ifMatch?: number): Promise<DeployView> =>
    client(
      "PUT /v1/stacks/{name}",
      { ...request, dryRun },
      { consent, ...(ifMatch !== undefined && { ifMatch }) },
    ).catch((error: unknown) => Promise.reject(withSourceLocations(error, stack.name, merged)));
  const plan = await putStack(true);
  const buildWarnings = builds.map(
    ({ service }) =>
      `${service}: the dashboard builds nothing, and uses the image of the last \`davit deploy --build\``,
  );
  if (upload.confirmed === undefined)
    return {
      ...plan,
      warnings: [...contextWarnings(contextName), ...renderWarnings(warnings), ...buildWarnings, ...plan.warnings],
    };
  if (upload.confirmed.index !== plan.index)
    throw new DavitError("out_of_sequence", `cannot deploy ${stack.name}: it has changed since the plan was made`, {
      hint: "show the plan again",
    });
  return await putStack(false, plan.index);
}

/** Contexts are names on the user's machine, so the dashboard cannot tell which cluster one means. */
function contextWarnings(contextName: string | undefined): readonly string[] {
  if (contextName === undefined) return [];
  return [
    `x-davit.context: this file is only for the cluster '${contextName}'. The dashboard cannot check that, so make sure that this is the one`,
  ];
}

function findSecretProblems({ at, path, origin }: SecretSource): readonly Problem[] {
  if (origin.kind !== "value") return [{ at, path, message: NEEDS_PROGRAM_MESSAGE }];
  const problem = secretValueProblem(origin.bytes);
  return problem === undefined ? [] : [{ at, path, message: `its value ${problem}` }];
}

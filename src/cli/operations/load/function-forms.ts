// Chooses the form of the functions of a Compose file that have no `start`. As with `davit function deploy`, a project
// is sent as it is, unless it is deployed as a bundle: an unchanged file must replace no task.

import type { DavitClient } from "#client/types.ts";
import type { LoadResult } from "#compose/load.ts";
import { FUNCTION_MEMORY_BYTES } from "#compose/x-davit/function-defaults.ts";
import { FILE_VARIABLES, functionHas } from "#core/model/functions/function-files.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import type { ContainerSpec, Labels } from "#core/model/services/service-spec.ts";

/** The forms of a stack's deployed functions, by their keys in the Compose file. */
export type DeployedForms = ReadonlyMap<
  string,
  {
    readonly isBundle: boolean;
    readonly omissionMark: Labels | undefined;
    /** Whether it has the usual default limit. It keeps that, although its framework has a higher default today. */
    readonly keepsMemory: boolean;
  }
>;

/** `container` is that of the deployed function, if there is one. */
export function omissionMarkOf(container: ContainerSpec | undefined): Labels | undefined {
  if (container === undefined || !functionHas(container, "files")) return undefined;
  return Object.fromEntries(Object.entries(container.env).filter(([name]) => name === FILE_VARIABLES.omitsIgnored));
}

export async function findDeployedForms(client: DavitClient, stack: string): Promise<DeployedForms> {
  const functions = (await client("GET /v1/services", { stack })).filter(isServerlessFunction);
  const forms = functions.map(async ({ id, name }) => {
    const { container, resources } = (await client("GET /v1/services/{ref}", { ref: id })).spec.template;
    return [
      name.slice(stack.length + 1),
      {
        isBundle: !(FILE_VARIABLES.start in container.env),
        omissionMark: omissionMarkOf(container),
        keepsMemory: resources.limits.memoryBytes === FUNCTION_MEMORY_BYTES,
      },
    ] as const;
  });
  return new Map(await Promise.all(forms));
}

/** `load` gets those of `keys` whose folders are sent as they are. `forms` is undefined without a coordinator. */
export async function loadInDeployedForms(
  keys: readonly string[],
  forms: DeployedForms | undefined,
  load: (wholeKeys: readonly string[]) => Promise<LoadResult>,
): Promise<LoadResult> {
  const wholeKeys = keys.filter((key) => forms?.get(key)?.isBundle !== true);
  const first = await load(wholeKeys);
  // A new folder that cannot be sent whole may still fit into a bundle. Without a coordinator, any may be a bundle.
  const needsBundle = (key: string): boolean =>
    first.problems.some(
      ({ path, kind }) =>
        path === `services.${key}.x-davit.function` &&
        (forms === undefined || (!forms.has(key) && kind === "files_not_sent")),
    );
  return wholeKeys.some(needsBundle) ? await load(wholeKeys.filter((key) => !needsBundle(key))) : first;
}

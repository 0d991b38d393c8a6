// Chooses the form of the functions of a Compose file that have no `start`. As with `davit function deploy`, a project
// is sent as it is, unless it is deployed as a bundle: that has other files and another working directory.

import type { DavitClient } from "#client/types.ts";
import type { LoadResult } from "#compose/load.ts";
import { FILE_VARIABLES } from "#core/model/functions/function-files.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";

/** The forms of a stack's deployed functions, by their keys in the Compose file. */
export type DeployedForms = ReadonlyMap<string, "bundle" | "project">;

export async function findDeployedForms(client: DavitClient, stack: string): Promise<DeployedForms> {
  const functions = (await client("GET /v1/services", { stack })).filter(isServerlessFunction);
  const forms = functions.map(async ({ id, name }) => {
    const { container } = (await client("GET /v1/services/{ref}", { ref: id })).spec.template;
    return [name.slice(stack.length + 1), FILE_VARIABLES.start in container.env ? "project" : "bundle"] as const;
  });
  return new Map(await Promise.all(forms));
}

/** `load` gets those of `keys` whose folders are sent as they are. `forms` is undefined without a coordinator. */
export async function loadInDeployedForms(
  keys: readonly string[],
  forms: DeployedForms | undefined,
  load: (wholeKeys: readonly string[]) => Promise<LoadResult>,
): Promise<LoadResult> {
  const wholeKeys = keys.filter((key) => forms?.get(key) !== "bundle");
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

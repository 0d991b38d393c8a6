// Opens a function's assets, for the runtime's server and for the program.

import { join } from "node:path";
import { FILE_VARIABLES } from "#core/model/functions/function-files.ts";
import { listFiles, StaticFiles } from "./static-files.ts";

export type Variables = Readonly<Record<string, string | undefined>>;

/** Returns undefined if the function has no assets. */
export function openAssets(env: Variables): StaticFiles | undefined {
  const [files, assets] = [env[FILE_VARIABLES.files], env[FILE_VARIABLES.assets]];
  if (files === undefined || assets === undefined) return undefined;
  return new StaticFiles(listFiles(join(files, assets)), env[FILE_VARIABLES.fallback]);
}

/** Returns Cloudflare's binding `ASSETS` for the second argument of handlers, or nothing if there are no assets. */
export function assetsBinding(env: Variables): object {
  if (env[FILE_VARIABLES.assets] === undefined) return {};
  let assets: StaticFiles | undefined;
  const fetch = async (input: Request | URL | string, init?: RequestInit): Promise<Response | undefined> => {
    assets ??= openAssets(env);
    return await assets?.fetch(input instanceof Request ? new Request(input, init) : new Request(String(input), init));
  };
  return { ASSETS: { fetch } };
}

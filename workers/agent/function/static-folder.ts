// Makes a function's files and data appear in its working directory, and opens its assets. The directory itself stays
// writable and in memory, so it gets a link for each entry.

import { existsSync, readdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { DATA_LINK, FILE_VARIABLES } from "../../../src/core/model/function-files.ts";
import { openData } from "./data.ts";
import { StaticFiles } from "./static-files.ts";

type Variables = Readonly<Record<string, string | undefined>>;

/** Call it before the function's code is loaded. */
export function linkFilesAndData(workingDirectory: string, env: Variables): void {
  const [files, data] = [env[FILE_VARIABLES.files], env[FILE_VARIABLES.data]];
  if (data !== undefined) {
    openData(data);
    symlinkSync(data, join(workingDirectory, DATA_LINK));
  }
  if (files === undefined) return;
  for (const name of readdirSync(files))
    if (!existsSync(join(workingDirectory, name))) symlinkSync(join(files, name), join(workingDirectory, name));
}

/** Returns undefined if the function has no assets. */
export function openAssets(env: Variables): StaticFiles | undefined {
  const [files, assets] = [env[FILE_VARIABLES.files], env[FILE_VARIABLES.assets]];
  if (files === undefined || assets === undefined) return undefined;
  return new StaticFiles(join(files, assets), env[FILE_VARIABLES.fallback]);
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

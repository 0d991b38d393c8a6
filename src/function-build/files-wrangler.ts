// Reads the `assets` key (static files) of a Wrangler file, which configures a Cloudflare Worker. A setting is refused
// if it changes the responses at Cloudflare but would have no effect in davit.

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import type { AssetDefaults } from "#compose/x-davit/function-files.ts";

const SUPPORTED_VALUES: Readonly<Record<string, readonly unknown[]>> = {
  binding: ["ASSETS"],
  not_found_handling: ["single-page-application", "404-page", "none"],
  html_handling: ["auto-trailing-slash"],
  run_worker_first: [false],
};
/** Cloudflare reads these files of the folder, and does not serve them. */
const RULE_FILES = [".assetsignore"];

/** `project` is the folder of the Wrangler file. Each problem is the rest of a message that starts with `'assets'`. */
export function readWranglerAssets(
  project: string,
  value: unknown,
): { readonly assets?: AssetDefaults; readonly problems: readonly string[] } {
  if (value === undefined) return { problems: [] };
  const { directory, ...settings } = { ...(value as Readonly<Record<string, unknown>>) };
  if (typeof directory !== "string") return { problems: ["needs 'directory', the folder of the files"] };
  const folder = resolve(project, directory);
  const problems = [
    ...Object.entries(settings)
      .filter(([key, setting]) => SUPPORTED_VALUES[key]?.includes(setting) !== true)
      .map(
        ([key, setting]) =>
          `has ${key} = ${JSON.stringify(setting)}, which is not supported. ${key in SUPPORTED_VALUES ? `Write ${JSON.stringify(SUPPORTED_VALUES[key]?.[0])}` : "Remove it"}`,
      ),
    ...RULE_FILES.filter((name) => existsSync(join(folder, name))).map(
      (name) => `has the file ${name}, whose rules davit does not apply. Remove it`,
    ),
  ];
  const isApplication = settings["not_found_handling"] === "single-page-application";
  return { assets: { folder, ...(isApplication && { fallback: "index.html" }) }, problems };
}

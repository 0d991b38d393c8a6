// Names the settings of a web project that have no effect in davit: lines of _redirects and _headers that it cannot
// apply, and the configuration files of other hosts. Pure except for reading files.

import { posix } from "node:path";
import { parseHeaders, parseRedirects } from "#core/model/functions/site-rules.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";
import type { ReadFile } from "../tree/disk.ts";

const PARSERS = { _redirects: parseRedirects, _headers: parseHeaders };
const FILES_OF_OTHER_HOSTS = ["vercel.json", "netlify.toml", "firebase.json", "staticwebapp.config.json", ".htaccess"];

/** `root` is the project's folder on this machine. `assets` is the served folder among `entries`. */
export function siteWarnings(
  readFile: ReadFile,
  root: string,
  assets: string | undefined,
  entries: readonly LocalEntry[],
): readonly string[] {
  const exists = (path: string): boolean => readFile(posix.join(root, path)).kind === "file";
  // The project of a folder such as dist is one level up.
  const folders = assets === "." && !exists("package.json") && exists("../package.json") ? ["", "../"] : [""];
  const find = (name: string): readonly string[] => folders.map((folder) => `${folder}${name}`).filter(exists);
  const remedy = assets === undefined ? "let the program handle them" : "write them in _redirects and _headers";
  return [
    ...FILES_OF_OTHER_HOSTS.flatMap(find).map(
      (path) => `${path} is not read. If it has redirects or headers, ${remedy}`,
    ),
    ...Object.entries(PARSERS).flatMap(([name, parse]) => {
      const entry = assets === undefined ? undefined : entries.find(({ path }) => path === posix.join(assets, name));
      if (entry?.kind !== "file")
        return [name, `public/${name}`, `static/${name}`]
          .flatMap(find)
          .map((path) =>
            /^\.\.\/(public|static)\//.test(path)
              ? `${path.slice("../".length)} is not in the build, so it has no effect: build the project again`
              : `${path} is not read: it works only in the folder of a static site or of --assets`,
          );
      const { skipped } = parse(new TextDecoder().decode(entry.read()));
      return skipped.map(({ line, reason }) => `line ${line} of ${name} has no effect: ${reason}`);
    }),
  ];
}

// Collects the licenses of the software bundled in the binary. They must be included when the binary is redistributed.

import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";

const BUN = `davit is under the Apache License 2.0. Its binary contains Bun, which is MIT-licensed, and with it JavaScriptCore (LGPL-2) and other
libraries: https://bun.com/docs/project/license names them and says where their sources are. It also contains these packages.
`;

/** Renders the licenses of the packages that contain `files`. The paths are relative to `root`. */
export async function renderLicenses(root: string, files: readonly string[]): Promise<string> {
  const folders = files.map((file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+(?=\/)/.exec(file)?.[0] ?? "");
  const parts = [...new Set(folders)].filter((folder) => folder !== "").sort();
  return [BUN, ...(await Promise.all(parts.map((folder) => licenseOf(join(root, folder)))))].join(
    `\n${"-".repeat(80)}\n\n`,
  );
}

async function licenseOf(folder: string): Promise<string> {
  const {
    name,
    version,
    license = "see below",
  } = JSON.parse(await readFile(join(folder, "package.json"), "utf8")) as {
    readonly name: string;
    readonly version: string;
    readonly license?: string;
  };
  const file = (await readdir(folder)).find((entry) => /^licen[cs]e/i.test(entry));
  const text = file === undefined ? "" : `\n${(await readFile(join(folder, file), "utf8")).trim()}\n`;
  return `${name} ${version}: ${license}\n${text}`;
}

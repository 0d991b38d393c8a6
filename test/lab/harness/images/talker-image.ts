// Builds the image of test/lab/harness/images/talker.ts: the server compiled into one executable, plus the shared libraries that
// it needs.

import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { dirname, join, basename } from "node:path";
import type { Lab } from "../lab.ts";
import { runOrThrow } from "../run-command.ts";

const SOURCE = join(import.meta.dirname, "talker.ts");

/** Pushes one talker image per version to the lab's registry. Returns the image name without a tag. */
export function pushTalker(lab: Lab, versions: readonly string[]): Promise<string> {
  return pushProgram(lab, SOURCE, "TALKER_VERSION", versions);
}

/** The image has the name of the source file, and its tag in `variable`. */
export async function pushProgram(
  lab: Lab,
  source: string,
  variable: string,
  versions: readonly string[],
): Promise<string> {
  const name = basename(source, ".ts");
  const folder = mkdtempSync(join(lab.directory, `${name}-`));
  try {
    const program = join(folder, "bin", name);
    mkdirSync(dirname(program), { recursive: true });
    await runOrThrow([process.execPath, "build", "--compile", source, "--outfile", program]);
    const { stdout } = { stdout: await runOrThrow(["ldd", program]) };
    const libraries = [...stdout.matchAll(/(\/\S+\.so\S*)/g)].map(([, path = ""]) => path);
    for (const path of libraries.filter((each) => existsSync(each)))
      cpSync(path, join(folder, path), { dereference: true, recursive: true });
    mkdirSync(join(folder, "tmp"));
    for (const version of versions)
      await lab.pushImage(`${name}:${version}`, folder, [`/bin/${name}`], [`${variable}=${version}`]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  return `${lab.registry}/${name}`;
}

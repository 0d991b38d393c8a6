// Warns about a service that mounts its build context over the code of its image, as files for development do. The
// folder becomes a volume, which does not get what the build has made.

import { posix } from "node:path";
import type { BuildSpec } from "#compose/spec/build.ts";
import { type ComposeNode, get, mapAt, type Problem, renderProblem } from "#compose/tree/node.ts";
import { absolutePath } from "#compose/tree/paths.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { parseCopies, readDockerfile } from "../images/dockerfile.ts";
import type { ComposeResult } from "../load/compose-files.ts";

export function warnOfSourceMounts(context: CliContext, compose: ComposeResult): void {
  for (const build of compose.builds)
    for (const problem of findSourceMounts(compose, build, context.env["HOME"]))
      printInfo(context, `warning: ${renderProblem(problem)}`);
}

function findSourceMounts(
  { stack, merged, directory }: ComposeResult,
  build: BuildSpec,
  home: string | undefined,
): readonly Problem[] {
  const { mounts = [] } =
    stack.services.find(({ name }) => name === `${stack.name}_${build.service}`)?.template.container ?? {};
  const lines = get(mapAt(mapAt(merged, "services"), build.service), "volumes");
  if (lines?.kind !== "list") return [];
  return lines.items.flatMap((line, index) => {
    const mount = mounts.find(({ target }) => posix.resolve("/", target) === targetOf(line));
    if (mount?.kind !== "volume") return [];
    const folder = stack.volumes.find(({ name }) => name === mount.volume)?.folder?.path;
    const source = folder && posix.join(absolutePath(folder, directory, home), mount.subpath ?? "");
    if (source !== build.context || !copiesInto(build, targetOf(line))) return [];
    const message = `this mount of the build context hides the image's code in ${mount.target}, so a new image may run old code. Remove this line, and let the Dockerfile copy all code. Data in that folder needs its own mount`;
    return { at: line.at, path: `services.${build.service}.volumes[${index}]`, message };
  });
}

function targetOf(line: ComposeNode): string {
  const node = line.kind === "map" ? get(line, "target") : line;
  const text = node?.kind === "scalar" ? node.text : "";
  return posix.resolve("/", text.split(":")[1] ?? text);
}

/** An image without code in that folder needs the mount. */
function copiesInto(build: BuildSpec, folder: string): boolean {
  return parseCopies(readDockerfile(build)).some(
    ({ target }) => target === undefined || `${target}/`.startsWith(`${folder}/`),
  );
}

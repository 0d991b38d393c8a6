// Names the env files and the files of secrets that a build copies along with their folder, as `COPY . .` does. davit
// does not leave them out itself, because some builds read them.

import { lstatSync, readdirSync } from "node:fs";
import { join, relative } from "node:path";
import type { BuildSpec } from "#compose/spec/build.ts";
import { secretFilesOf } from "#compose/x-davit/function-files.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { tryRead } from "#disk/read-file.ts";
import type { CliContext } from "../../base/context.ts";
import type { ComposeResult } from "../load/compose-files.ts";
import { ask, type Conflict, warn } from "../project/conflict.ts";
import { registryNames } from "./build.ts";
import { ignoreFileOf, isExcluded, readIgnoreRules } from "./docker-ignore.ts";
import { parseCopies, readDockerfile } from "./dockerfile.ts";

const ENV_FILE = /^\.env(\.|$)|\.env$/;
const TEMPLATE = /\b(example|sample|template|dist|defaults?)\b/;

/** A push to a registry cannot be taken back, so a terminal asks before the build. Returns false if the user declines. */
export async function confirmPushedEnvFiles(context: CliContext, compose: ComposeResult): Promise<boolean> {
  if (!context.canPrompt) return true;
  const builds = compose.builds.filter((spec) => registryNames(spec).length > 0);
  for (const conflict of findConflicts(context, { ...compose, builds }))
    if (!(await ask(context, conflict, "Push the image to its registry anyway?"))) return false;
  return true;
}

/** Call it after the build, whose output would push the warning off the screen. */
export function warnOfCopiedEnvFiles(context: CliContext, compose: ComposeResult): void {
  for (const conflict of findConflicts(context, compose)) warn(context, conflict);
}

function findConflicts(
  { cwd }: CliContext,
  { stack, builds, merged, directory, env }: ComposeResult,
): readonly Conflict[] {
  const files = [...env.files, ...secretFilesOf({ directory, environment: env.variables.values }, merged)];
  const copying = builds
    .map((spec) => ({ spec, paths: findCopied(spec, files) }))
    .filter(({ paths }) => paths.length > 0);
  return [...Map.groupBy(copying, ({ spec }) => ignoreFileOf(spec))].map(([ignoreFile, group]) => {
    const names = [...new Set(group.flatMap(({ paths }) => paths))];
    const services = group.map(({ spec }) => spec.service).join(", ");
    const command = `printf '\\n%s\\n' ${names.map(quoteWord).join(" ")} >> ${quoteWord(relative(cwd, ignoreFile))}`;
    return {
      stack: stack.name,
      verb: "build",
      reason: `copies ${names.join(", ")} into the build of ${services}, so whoever gets the image may read these values`,
      hint: `if the build needs such a file, name it in a COPY line. Otherwise leave it out:\n${command}`,
    };
  });
}

/** Returns paths in the build context. A file that a COPY line or an exception names is copied on purpose. */
function findCopied(spec: BuildSpec, files: readonly string[]): readonly string[] {
  const sources = parseCopies(readDockerfile(spec)).flatMap((copy) => (copy.isMount ? [] : copy.sources));
  const rules = readIgnoreRules(spec);
  const named = [...sources, ...rules.map(({ pattern }) => pattern)];
  // The files of other environments often lie beside the one that this deployment reads.
  const usual = (tryRead(() => readdirSync(spec.context)) ?? []).filter(
    (name) => ENV_FILE.test(name) && !TEMPLATE.test(name),
  );
  return [...usual.sort().map((name) => join(spec.context, name)), ...files]
    .filter(hasContent)
    .map((file) => relative(spec.context, file))
    .filter((path) => !path.startsWith("../") && !named.includes(path) && !isExcluded(rules, path, false))
    .filter((path) => sources.some((source) => new Bun.Glob(join(source, "**")).match(`${path}/`)));
}

/** Of a symbolic link in a folder, Docker copies only the link. */
function hasContent(file: string): boolean {
  const stat = tryRead(() => lstatSync(file));
  return stat?.isFile() === true && stat.size > 0;
}

// Names the env files and the files of secrets that a build copies along with their folder, as `COPY . .` does. davit
// does not leave them out itself, because some builds read them.

import { lstatSync, readdirSync } from "node:fs";
import { join, relative } from "node:path";
import type { BuildSpec } from "#compose/spec/build.ts";
import { secretFilesOf } from "#compose/x-davit/function-files.ts";
import type { Danger } from "#core/base/errors.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { tryRead } from "#disk/read-file.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import type { ComposeResult } from "../load/compose-files.ts";
import { registryNames } from "./build.ts";
import { ignoreFileOf, isExcluded, readIgnoreRules } from "./docker-ignore.ts";
import { parseCopies, readDockerfile } from "./dockerfile.ts";
import { prepareComparison } from "./stale-images.ts";

const ENV_FILE = /^\.env(\.|$)|\.env$/;
const TEMPLATE = /\b(example|sample|template|dist|defaults?)\b/;

/** A push to a registry cannot be taken back. It is no change if the running image came from the same sources. */
export async function findPushDangers(context: CliContext, compose: ComposeResult): Promise<readonly Danger[]> {
  const pushed = compose.builds.filter((spec) => registryNames(spec).length > 0);
  if (findCopiedFiles(context, compose, pushed).length === 0) return [];
  const { name } = compose.stack;
  const services = await (await context.client())("GET /v1/services", { stack: name });
  const compare = await prepareComparison(context, name);
  const changed = pushed.filter((spec) => compare(spec, services) !== "same");
  return findCopiedFiles(context, compose, changed).map(({ message, hint }) => ({
    kind: "secret_in_image",
    subject: name,
    message: `${message}, which goes to a registry. Whoever gets the image may read these values`,
    hint,
  }));
}

/** Such an image stays in the cluster. Call it after the build, whose output would push the warning off the screen. */
export function warnOfCopiedEnvFiles(context: CliContext, compose: ComposeResult): void {
  const stored = compose.builds.filter((spec) => registryNames(spec).length === 0);
  for (const { message, hint } of findCopiedFiles(context, compose, stored))
    printInfo(context, `warning: ${message}, so whoever gets the image may read these values\nhint: ${hint}`);
}

function findCopiedFiles(
  { cwd }: CliContext,
  { stack, merged, directory, env }: ComposeResult,
  builds: readonly BuildSpec[],
): readonly Pick<Danger, "message" | "hint">[] {
  const files = [...env.files, ...secretFilesOf({ directory, environment: env.variables.values }, merged)];
  const copying = builds
    .map((spec) => ({ spec, paths: findCopied(spec, files) }))
    .filter(({ paths }) => paths.length > 0);
  return [...Map.groupBy(copying, ({ spec }) => ignoreFileOf(spec))].map(([ignoreFile, group]) => {
    const names = [...new Set(group.flatMap(({ paths }) => paths))];
    const services = group.map(({ spec }) => spec.service).join(", ");
    const command = `printf '\\n%s\\n' ${names.map(quoteWord).join(" ")} >> ${quoteWord(relative(cwd, ignoreFile))}`;
    return {
      message: `stack ${stack.name} copies ${names.join(", ")} into the build of ${services}`,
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

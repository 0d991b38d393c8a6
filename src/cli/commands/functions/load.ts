// Builds the stack of one function (a TypeScript file that runs as a service) from its source file and flags, or throws
// one error that lists all problems.

import { existsSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { hashBytes, readDiskFile } from "#compose-disk/read-file.ts";
import { locationKey } from "#compose/tree/node.ts";
import { DavitError } from "#core/base/errors.ts";
import { functionStackName } from "#core/model/functions/function.ts";
import type { BundleResult } from "#function-build/bundle.ts";
import { isFolder, projectFolderOf, SOURCE_FILE_PATTERN } from "#function-build/project.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import {
  type ComposeResult,
  formatProblemCount,
  loadWithBundles,
  readShellVariables,
} from "../../operations/load/compose-files.ts";
import { generateComposeFile, toErrorDetail, FLAGS_FILE, type FunctionFlags } from "./flags.ts";

export type FunctionSource = {
  readonly name: string;
  readonly path: string;
  readonly flags: FunctionFlags;
  /** The absolute paths of the files from which earlier deployments took variables. */
  readonly secretFiles?: readonly string[];
};

/**
 * Throws `invalid_input`, and prints warnings to standard error. The bundle is added to `bundles` even if it has
 * problems.
 */
export async function loadFunction(
  context: CliContext,
  { name, path, flags, secretFiles = [] }: FunctionSource,
  bundles = new Map<string, BundleResult>(),
): Promise<Pick<ComposeResult, "stack" | "merged" | "folders">> {
  const input = {
    files: [{ name: FLAGS_FILE, text: generateComposeFile(name, path, flags) }],
    name: functionStackName(name),
    directory: context.cwd,
    variables: readShellVariables(context),
    profiles: [],
    secretFiles,
    read: readDiskFile,
    hash: hashBytes,
    nextRunTime: await context.loadNextRunTime(),
  };
  const { stack, merged, folders = [], problems, warnings } = await loadWithBundles(context, input, bundles);
  for (const { at, where = name, message } of warnings.map(toErrorDetail))
    printInfo(context, `warning: ${at === undefined ? where : locationKey(at)}: ${message}`);
  const [bundle] = bundles.values();
  if (stack !== undefined && bundle !== undefined) describeProject(context, { name, path, flags }, bundle);
  // Empty the parsed Compose tree, so that the coordinator's errors do not point to lines of the generated
  // Compose file, which the user has never seen.
  if (stack !== undefined && merged !== undefined) return { stack, folders, merged: { ...merged, entries: new Map() } };
  throw new DavitError(
    "invalid_input",
    `cannot use ${relative(context.cwd, path) || "."}: ${formatProblemCount(problems)}`,
    {
      kind: problems.find(({ kind }) => kind !== undefined)?.kind,
      details: problems.map(toErrorDetail),
    },
  );
}

/** Says which file of a folder runs, and names a file of variables that the user may expect to be read. */
function describeProject(
  context: CliContext,
  { path, flags }: FunctionSource,
  { summary, sources: [entry = ""] }: BundleResult,
): void {
  if (summary !== undefined) printInfo(context, summary);
  else if (isFolder(path) && SOURCE_FILE_PATTERN.test(entry))
    printInfo(context, `the function's entry is ${relative(context.cwd, entry)}`);
  if (flags.envFile !== undefined) return;
  const file = [projectFolderOf(path), isFolder(path) ? path : dirname(path)]
    .flatMap((folder) => [".env", ".dev.vars"].map((name) => join(folder, name)))
    .find((candidate) => existsSync(candidate));
  if (file === undefined) return;
  const name = relative(context.cwd, file);
  printInfo(context, `${name} is not read. To give the function its variables, add --env-file ${name}`);
}

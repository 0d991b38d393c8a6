// Builds the stack of one function from its source file and flags, or throws one error that lists all problems.

import { relative } from "node:path";
import type { Loaded } from "../../compose/load.ts";
import { placeKey } from "../../compose/tree/node.ts";
import { DavitError } from "../../core/model/errors.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";
import { hashBytes, readDiskFile } from "../compose-disk.ts";
import { countOf, loadWithBundles, shellOf } from "../compose-files.ts";
import { type CliContext, note } from "../context.ts";
import type { Bundled } from "./bundle.ts";
import { composeOf, detailOf, FLAGS_FILE, type FunctionFlags, stackOf } from "./flags.ts";

export type FunctionSource = { readonly name: string; readonly path: string; readonly flags: FunctionFlags };

/**
 * Throws `invalid_input`, and prints warnings to standard error. The bundle is added to `bundles` even if it has
 * problems.
 */
export async function loadFunction(
  context: CliContext,
  { name, path, flags }: FunctionSource,
  bundles = new Map<string, Bundled>(),
): Promise<{ readonly stack: StackSpec; readonly merged: NonNullable<Loaded["merged"]> }> {
  const input = {
    files: [{ name: FLAGS_FILE, text: composeOf(name, path, flags) }],
    name: stackOf(name),
    directory: context.cwd,
    variables: shellOf(context),
    profiles: [],
    read: readDiskFile,
    hash: hashBytes,
    nextTick: await context.calendar(),
  };
  const { stack, merged, problems, warnings } = await loadWithBundles(context, input, bundles);
  for (const { at, where = name, message } of warnings.map(detailOf))
    note(context, `warning: ${at === undefined ? where : placeKey(at)}: ${message}`);
  // Drop the entries, so that the coordinator's errors do not point to lines of the generated Compose file, which the
  // user has never seen.
  if (stack !== undefined && merged !== undefined) return { stack, merged: { ...merged, entries: new Map() } };
  throw new DavitError("invalid_input", `cannot use ${relative(context.cwd, path) || "."}: ${countOf(problems)}`, {
    details: problems.map(detailOf),
  });
}

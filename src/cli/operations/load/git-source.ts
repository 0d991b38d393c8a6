// Asks Git which commit a project's folder has checked out, so that a deployment can record where it came from.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { VersionSource } from "#contract/services/service-spec.ts";
import type { CliContext } from "../../base/context.ts";

const TIMEOUT_MS = 5_000;
/** Enough for the names of all files of a large repository. */
const MAX_OUTPUT_BYTES = 64 * 1_048_576;
const MAX_AUTHOR_CHARS = 200;
const MAX_BRANCH_CHARS = 255;

/** Rejects if Git ends with another exit code than 0. */
export async function runGit({ env }: CliContext, folder: string, ...args: readonly string[]): Promise<string> {
  const options = { cwd: folder, env, timeout: TIMEOUT_MS, maxBuffer: MAX_OUTPUT_BYTES };
  return (await promisify(execFile)("git", ["--no-optional-locks", ...args], options)).stdout;
}

/** Returns undefined if the folder is not in a Git checkout with a commit, or if Git is not installed. */
export async function readGitSource(context: CliContext, folder: string): Promise<VersionSource | undefined> {
  const linesOf = async (...args: readonly string[]): Promise<readonly string[]> =>
    (await runGit(context, folder, ...args)).split("\n");
  try {
    const [commit = "", author = "", seconds] = await linesOf(
      "log",
      "-1",
      "--no-show-signature",
      "--format=%H%n%an%n%ct",
    );
    const [[diffSummary], [isShallow, name = "HEAD"]] = await Promise.all([
      linesOf("diff", "--shortstat", "--no-ext-diff", "HEAD", "--", "."),
      linesOf("rev-parse", "--is-shallow-repository", "--abbrev-ref", "HEAD"),
    ]);
    const branch = { name: name.slice(0, MAX_BRANCH_CHARS), committedAtMs: Number(seconds) * 1_000 };
    return {
      commit,
      author: author.slice(0, MAX_AUTHOR_CHARS),
      hasLocalChanges: diffSummary !== "",
      ...(isShallow === "false" && name !== "HEAD" && { branch }),
    };
  } catch {
    return undefined;
  }
}

export function withoutBranch({ branch: _branch, ...source }: VersionSource): VersionSource {
  return source;
}

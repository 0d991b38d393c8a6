// Asks Git which commit a project's folder has checked out, so that a deployment can record where it came from.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { VersionSource } from "#contract/services/service-spec.ts";
import type { CliContext } from "../../base/context.ts";

const TIMEOUT_MS = 5_000;
const MAX_AUTHOR_CHARS = 200;

/** Returns undefined if the folder is not in a Git checkout with a commit, or if Git is not installed. */
export async function readGitSource({ env }: CliContext, folder: string): Promise<VersionSource | undefined> {
  const git = async (...args: readonly string[]): Promise<string> => {
    const options = { cwd: folder, env, timeout: TIMEOUT_MS };
    return (await promisify(execFile)("git", ["--no-optional-locks", ...args], options)).stdout;
  };
  try {
    const [commit = "", author = ""] = (await git("log", "-1", "--no-show-signature", "--format=%H%n%an")).split("\n");
    const diffSummary = await git("diff", "--shortstat", "--no-ext-diff", "HEAD", "--", ".");
    return { commit, author: author.slice(0, MAX_AUTHOR_CHARS), hasLocalChanges: diffSummary !== "" };
  } catch {
    return undefined;
  }
}

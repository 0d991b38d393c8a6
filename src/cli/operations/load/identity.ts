// Finds out which project a folder is: its Git repository, and its place on this machine. It reads Git's files itself,
// because the container of a pipeline often has no Git, or a Git that refuses a checkout of another user.

import { existsSync, realpathSync } from "node:fs";
import { hostname } from "node:os";
import { basename, dirname, join, relative, resolve } from "node:path";
import { MAX_PROJECT_REMOTES } from "#contract/base/constants.ts";
import type { StackProject } from "#contract/services/service-spec.ts";
import { readTextOrEmpty } from "#disk/read-file.ts";

/** `root` is the main checkout, if this one is a worktree or a local clone. */
type Repository = { readonly root: string; readonly remotes: readonly string[] };

/** Two local checkouts may be each other's origin. */
const MAX_CLONE_DEPTH = 3;

/** `directory` is absolute and exists. */
export function identifyProject(directory: string): StackProject {
  const folder = realpathSync(directory);
  const place = { machine: hostname(), folder };
  for (let root = folder; root !== dirname(root); root = dirname(root)) {
    if (!existsSync(join(root, ".git"))) continue;
    const [repository, path] = [readRepository(root), relative(root, folder)];
    return { ...place, folder: join(repository.root, path), git: { remotes: repository.remotes, path } };
  }
  return place;
}

function readRepository(checkout: string, depth = 0): Repository {
  // In a worktree or a submodule, .git is a file that names the folder.
  const ownFolder = resolve(checkout, /^gitdir: (.+)/.exec(readTextOrEmpty(join(checkout, ".git")))?.[1] ?? ".git");
  const gitFolder = resolve(ownFolder, readTextOrEmpty(join(ownFolder, "commondir")).trim());
  const root = basename(gitFolder) === ".git" ? dirname(gitFolder) : checkout;
  const urls = remoteUrlsOf(readTextOrEmpty(join(gitFolder, "config")));
  const origin = urls[0] && resolve(root, urls[0].replace(/^file:\/\//, "").replace(/\/\.git\/?$/, ""));
  if (origin && depth < MAX_CLONE_DEPTH && existsSync(join(origin, ".git")))
    return readRepository(realpathSync(origin), depth + 1);
  return { root, remotes: urls.flatMap((url) => repositoryPathOf(url) ?? []).slice(0, MAX_PROJECT_REMOTES) };
}

/** Returns the addresses in a Git configuration, with that of `origin` first. */
function remoteUrlsOf(config: string): readonly string[] {
  const sections = config.split(/^\s*\[/m).filter((section) => section.startsWith('remote "'));
  const origins = sections.filter((section) => section.startsWith('remote "origin"'));
  return [...new Set([...origins, ...sections])].flatMap(
    (section) => /^\s*url\s*=\s*"?([^"\r\n]+)/m.exec(section)?.[1]?.trim() ?? [],
  );
}

/**
 * Returns `acme/shop` for each form of that repository's address. The user, password and query are left out, because
 * they may be credentials. So is the host, which differs for SSH aliases and mirrors.
 */
function repositoryPathOf(url: string): string | undefined {
  // The address for a remote helper can be any command.
  if (/^[\w-]+::/.test(url)) return undefined;
  const path = url
    .replace(/^(\w[\w+]*:\/\/)?.*@/, "$1")
    .replace(/^\w[\w+]*:\/\/[^/]*|^[^/]*:/, "")
    .replace(/[?#].*/, "")
    .replaceAll(/^[/~]+|(?:\.git)?\/*$/g, "")
    // Bitbucket and Azure add these parts for only one of SSH and HTTPS.
    .replaceAll(/^(?:scm|v3)\/|\b_git\//g, "");
  return path.toLowerCase() || undefined;
}

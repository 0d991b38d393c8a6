// Tells which paths Git ignores. It reads the rules itself, because the container of a pipeline often has no Git, and a
// copy of a project may have no repository. A user's global rules do not count: they differ between machines.

import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { readTextOrEmpty } from "#disk/read-file.ts";

type Rule = {
  readonly folder: string;
  readonly glob: Bun.Glob;
  readonly isNegated: boolean;
  readonly isForFolders: boolean;
};

const GIT_TIMEOUT_MS = 10_000;

export class GitIgnore {
  readonly #top: string;
  readonly #rulesByFolder = new Map<string, readonly Rule[]>();

  constructor(root: string) {
    this.#top = findUpwards(root, ".git") ?? findUpwards(root, ".gitignore") ?? root;
  }

  /** Returns the outermost ignored folder around a file, or else the file if it is ignored. Paths are absolute. */
  ignoredPartOf(file: string): string | undefined {
    let path = this.#top;
    for (const name of relative(this.#top, file).split("/")) {
      if (name === "..") return undefined;
      const parent = path;
      path = join(parent, name);
      // A rule such as `dist/*` means the folder.
      if (this.#matches(path, path !== file)) return this.#matches(join(parent, "any name"), false) ? parent : path;
    }
    return undefined;
  }

  /** Returns the files that were committed in spite of the rules. Without Git, there are none. */
  listTracked(): ReadonlySet<string> {
    try {
      const options = { cwd: this.#top, encoding: "utf8", stdio: "pipe", timeout: GIT_TIMEOUT_MS } as const;
      const names = execFileSync("git", ["ls-files", "-z", "--cached", "--ignored", "--exclude-standard"], options);
      return new Set(names.split("\0").map((name) => join(this.#top, name)));
    } catch {
      return new Set();
    }
  }

  #matches(path: string, isFolder: boolean): boolean {
    const fits = ({ folder, glob, isForFolders }: Rule): boolean =>
      (isFolder || !isForFolders) && glob.match(path.slice(folder.length));
    return this.#rulesIn(dirname(path)).findLast(fits)?.isNegated === false;
  }

  #rulesIn(folder: string): readonly Rule[] {
    const rules = this.#rulesByFolder.get(folder) ?? [
      ...(folder === this.#top ? readRules(folder, ".git/info/exclude") : this.#rulesIn(dirname(folder))),
      ...readRules(folder, ".gitignore"),
    ];
    this.#rulesByFolder.set(folder, rules);
    return rules;
  }
}

function findUpwards(folder: string, name: string): string | undefined {
  if (folder === dirname(folder)) return undefined;
  return existsSync(join(folder, name)) ? folder : findUpwards(dirname(folder), name);
}

function readRules(folder: string, file: string): readonly Rule[] {
  const lines = readTextOrEmpty(join(folder, file))
    .replace(/^\uFEFF/, "")
    .split("\n");
  return lines
    .map((line) => line.replace(/(?<!\\)\s+$/, ""))
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => {
      const pattern = line.replaceAll(/^!|\/$/g, "").replaceAll(/[{}]/g, "\\$&");
      const glob = new Bun.Glob(pattern.includes("/") ? pattern.replace(/^\/?/, "/") : `/**/${pattern}`);
      return { folder, glob, isNegated: line.startsWith("!"), isForFolders: line.endsWith("/") };
    });
}

// Hashes the sources of an image, so that a deployment can tell without Docker that the image is out of date. Two
// checkouts of one commit get the same hash: times and modes do not count, nor do the files that Git ignores.

import { createHash } from "node:crypto";
import { existsSync, lstatSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import type { BuildSpec } from "../../compose/spec/build.ts";
import { readTextOrEmpty, tryRead } from "../../disk/read-file.ts";
import { GitIgnore } from "../function/git-ignore.ts";
import { parseCopies, readDockerfile } from "./dockerfile.ts";

/** With more files, the check would delay each deployment by seconds. */
const MAX_FILES = 30_000;
/** A larger file is no source code, and counts only with its size. */
const MAX_READ_BYTES = 4 * 1024 * 1024;
/** `COPY . .` copies these too, but a change of them needs no new image. */
const NO_SOURCE = /^(\.git|node_modules|\.env(\..*)?|.*\.env|(docker-)?compose([.-].*)?\.ya?ml)$/;

type IgnoreRule = { readonly pattern: string; readonly glob: Bun.Glob; readonly isException: boolean };

/** Returns undefined if the sources cannot be read, or are too many. Build arguments do not count: they may be secret. */
export function hashSources(spec: BuildSpec): string | undefined {
  const dockerfile = readDockerfile(spec);
  if (dockerfile === "") return undefined;
  return tryRead(() => {
    const paths = new Set<string>();
    for (const path of listSources(spec, dockerfile)) if (paths.add(path).size > MAX_FILES) return undefined;
    const hash = createHash("sha256").update(JSON.stringify([dockerfile, spec.target]));
    for (const path of [...paths].sort()) hash.update(JSON.stringify([path, describeFile(join(spec.context, path))]));
    return hash.digest("hex");
  });
}

/** Returns a function like `hashSources`, which reads the sources that several services share only once. */
export function createSourcesHasher(): typeof hashSources {
  const hashes = new Map<string, string | undefined>();
  return (spec) => {
    const key = JSON.stringify([spec.context, spec.dockerfile, spec.dockerfileInline, spec.target]);
    if (!hashes.has(key)) hashes.set(key, hashSources(spec));
    return hashes.get(key);
  };
}

function* listSources(spec: BuildSpec, dockerfile: string): Generator<string> {
  const { context } = spec;
  const [rules, gitIgnore] = [readIgnoreRules(spec), new GitIgnore(context)];
  const isIgnoredByGit = (path: string, isFolder: boolean): boolean =>
    gitIgnore.ignoredPartOf(join(context, path, isFolder ? "any name" : "")) !== undefined;
  function* walk(path: string, followsGit: boolean): Generator<string> {
    const isFolder = path === "" || lstatSync(join(context, path)).isDirectory();
    if (isExcluded(rules, path, isFolder) || (followsGit && isIgnoredByGit(path, isFolder))) return;
    if (!isFolder) return yield path;
    for (const name of readdirSync(join(context, path)))
      if (!NO_SOURCE.test(name)) yield* walk(join(path, name), followsGit);
  }
  for (const source of new Set(parseCopies(dockerfile).flatMap(({ sources }) => sources))) {
    const paths = existsSync(join(context, source))
      ? [source]
      : new Bun.Glob(source).scanSync({ cwd: context, dot: true, onlyFiles: false });
    // A path that the Dockerfile names, such as dist, counts even if Git ignores it.
    for (const path of paths) yield* walk(path, !isIgnoredByGit(path, true));
  }
}

function readIgnoreRules({ context, dockerfile = "Dockerfile" }: BuildSpec): readonly IgnoreRule[] {
  const text =
    readTextOrEmpty(resolve(context, `${dockerfile}.dockerignore`)) || readTextOrEmpty(join(context, ".dockerignore"));
  return text
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => {
      const pattern = resolve("/", line.replace(/^!\s*/, "")).slice(1);
      return { pattern, glob: new Bun.Glob(`${pattern}/**`), isException: line.startsWith("!") };
    });
}

/** A rule covers all that is below its path. A folder is searched if an exception may apply within it. */
function isExcluded(rules: readonly IgnoreRule[], path: string, isFolder: boolean): boolean {
  const applies = ({ pattern, glob, isException }: IgnoreRule): boolean =>
    glob.match(`${path}/`) || (isFolder && isException && (pattern.startsWith(`${path}/`) || /\*.*\//.test(pattern)));
  return path !== "" && rules.findLast(applies)?.isException === false;
}

function describeFile(path: string): string | number {
  const stat = lstatSync(path);
  if (stat.isSymbolicLink()) return readlinkSync(path);
  // The hash only has to notice edits, and SHA-256 is many times slower.
  return stat.isFile() && stat.size <= MAX_READ_BYTES ? String(Bun.hash.xxHash3(readFileSync(path))) : stat.size;
}

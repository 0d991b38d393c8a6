// Hashes the sources of an image, so that a deployment can tell without Docker that the image is out of date. Two
// checkouts of one commit get the same hash: times and modes do not count, nor do the files that Git ignores.

import { createHash } from "node:crypto";
import { existsSync, lstatSync, readdirSync, readFileSync, readlinkSync, type Stats } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import type { BuildSpec } from "#compose/spec/build.ts";
import { tryRead } from "#disk/read-file.ts";
import { GitIgnore } from "#function-build/git-ignore.ts";
import { isExcluded, readIgnoreRules } from "./docker-ignore.ts";
import { parseCopies, readDockerfile } from "./dockerfile.ts";

/** With more files, the check would delay each deployment by seconds. */
const MAX_FILES = 30_000;
/** A larger file is no source code, and counts only with its size. */
const MAX_READ_BYTES = 4 * 1024 * 1024;
/** `COPY . .` copies these too, but a change of them needs no new image. */
const NO_SOURCE = /^(\.git|node_modules|\.env(\..*)?|.*\.env|(docker-)?compose([.-].*)?\.ya?ml)$/;

type SourceFile = readonly [path: string, stat: Stats];
type Sources = { readonly dockerfile: string; readonly files: readonly SourceFile[] };

/** Returns undefined if the sources cannot be read, or are too many. Build arguments do not count: they may be secret. */
export function hashSources(spec: BuildSpec): string | undefined {
  const sources = findSources(spec);
  return (
    sources &&
    hashOf(
      spec,
      sources,
      sources.files.map((file) => describeFile(spec, file)),
    )
  );
}

/**
 * Lists the sources now, and returns a function that hashes them beside other work. If the user edits a file between
 * the two, the result differs from that of every later `hashSources`.
 */
export function prepareSourcesHash(spec: BuildSpec): () => Promise<string | undefined> {
  const sources = findSources(spec);
  return async () => {
    const descriptions: (string | undefined)[] = [];
    for (const file of sources?.files ?? []) {
      const description = describeFile(spec, file);
      descriptions.push(isUnchanged(spec, file) ? description : "edited");
      await setImmediate();
    }
    return sources && hashOf(spec, sources, descriptions);
  };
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

function findSources(spec: BuildSpec): Sources | undefined {
  const dockerfile = readDockerfile(spec);
  if (dockerfile === "") return undefined;
  return tryRead(() => {
    const stats = new Map<string, Stats>();
    for (const file of listSources(spec, dockerfile)) if (stats.set(...file).size > MAX_FILES) return undefined;
    return { dockerfile, files: [...stats].sort(([a], [b]) => (a < b ? -1 : 1)) };
  });
}

function hashOf(
  { target }: BuildSpec,
  { dockerfile }: Sources,
  descriptions: readonly (string | undefined)[],
): string | undefined {
  if (descriptions.includes(undefined)) return undefined;
  return createHash("sha256")
    .update(JSON.stringify([dockerfile, target]))
    .update(descriptions.join(""))
    .digest("hex");
}

function* listSources(spec: BuildSpec, dockerfile: string): Generator<SourceFile> {
  const { context } = spec;
  const [rules, gitIgnore] = [readIgnoreRules(spec), new GitIgnore(context)];
  const isIgnoredByGit = (path: string, isFolder: boolean): boolean =>
    gitIgnore.ignoredPartOf(join(context, path, isFolder ? "any name" : "")) !== undefined;
  function* walk(path: string, followsGit: boolean): Generator<SourceFile> {
    const stat = lstatSync(join(context, path));
    const isFolder = path === "" || stat.isDirectory();
    if (isExcluded(rules, path, isFolder) || (followsGit && isIgnoredByGit(path, isFolder))) return;
    if (!isFolder) return yield [path, stat];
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

function isUnchanged({ context }: BuildSpec, [path, before]: SourceFile): boolean {
  const now = tryRead(() => lstatSync(join(context, path)));
  return now?.mtimeMs === before.mtimeMs && now.size === before.size;
}

/** Returns undefined if the file cannot be read. */
function describeFile({ context }: BuildSpec, [path, stat]: SourceFile): string | undefined {
  return tryRead(() => JSON.stringify([path, describeContent(join(context, path), stat)]));
}

function describeContent(path: string, stat: Stats): string | number {
  if (stat.isSymbolicLink()) return readlinkSync(path);
  // The hash only has to notice edits, and SHA-256 is many times slower.
  return stat.isFile() && stat.size <= MAX_READ_BYTES ? String(Bun.hash.xxHash3(readFileSync(path))) : stat.size;
}

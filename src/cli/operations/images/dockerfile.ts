// Reads which local files a Dockerfile copies, and where to. Docker does the real parsing. Where this file cannot tell,
// as with variables, it assumes that all files are copied.

import { posix } from "node:path";
import type { BuildSpec } from "#compose/spec/build.ts";
import { readTextOrEmpty } from "#disk/read-file.ts";

/** `sources` are paths or patterns in the build context, and "" is all of it. `target` is undefined if it is unknown. */
export type Copy = {
  readonly sources: readonly string[];
  readonly target: string | undefined;
  /** Set if the files are only mounted for one command. */
  readonly isMount?: true;
};

/**
 * Returns the Dockerfile's path for `docker build`. In Compose, the path is relative to the build context. For
 * `docker build`, it is relative to the current directory.
 */
export function dockerfilePath(buildContext: string, dockerfile: string | undefined): string | undefined {
  if (dockerfile === undefined || dockerfile.startsWith("/") || !buildContext.startsWith("/")) return dockerfile;
  return `${buildContext}/${dockerfile}`;
}

/** Returns "" if the build context is not on this machine, or if the file cannot be read. */
export function readDockerfile({ context, dockerfile = "Dockerfile", dockerfileInline }: BuildSpec): string {
  if (!context.startsWith("/")) return "";
  return dockerfileInline ?? readTextOrEmpty(posix.resolve(context, dockerfile));
}

/** A copy from another stage or image has no sources. Pure. */
export function parseCopies(dockerfile: string): readonly Copy[] {
  const lines = dockerfile
    .replaceAll(/^[ \t]*(#.*)?\r?\n/gm, "")
    .replaceAll(/\\[ \t]*\r?\n/g, "")
    .split("\n");
  const copies: Copy[] = [];
  let workdir: string | undefined;
  for (const line of lines) {
    const [instruction = "", ...words] =
      line
        .replace(/\[\s*(".*")\s*\]/, "$1")
        .replaceAll(/"\s*,\s*"/g, '" "')
        .match(/"[^"]*"|\S+/g) ?? [];
    const paths = words.filter((word) => !word.startsWith("--")).map((word) => word.replaceAll('"', ""));
    const target = resolveInImage(workdir, paths.at(-1) ?? "");
    if (/^FROM$/i.test(instruction)) workdir = undefined;
    else if (/^WORKDIR$/i.test(instruction)) workdir = target;
    else if (/^RUN$/i.test(instruction)) copies.push(...words.flatMap(parseBindMount));
    else if (/^(COPY|ADD)$/i.test(instruction))
      copies.push({ sources: line.includes("--from=") ? [] : paths.slice(0, -1).map(normalizeSource), target });
  }
  return copies;
}

function parseBindMount(word: string): readonly Copy[] {
  if (!word.startsWith("--mount=") || /type=(?!bind)|from=/.test(word)) return [];
  return [
    { sources: [normalizeSource(/(?:source|src)=([^,]*)/.exec(word)?.[1] ?? "")], target: undefined, isMount: true },
  ];
}

function resolveInImage(workdir: string | undefined, path: string): string | undefined {
  const base = path.startsWith("/") ? "/" : workdir;
  return base === undefined || path.includes("$") ? undefined : posix.resolve(base, path);
}

function normalizeSource(path: string): string {
  return path.includes("$") ? "" : posix.resolve("/", path).slice(1);
}

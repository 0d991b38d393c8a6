// Loads Compose texts from an in-memory project directory. Used by all Compose tests.

import { createHash } from "node:crypto";
import { posix } from "node:path";
import { type LoadResult, loadStack } from "#compose/load.ts";
import type { FileContent, FolderContents } from "#compose/tree/disk.ts";
import { renderProblem } from "#compose/tree/node.ts";
import { MAX_FILE_BYTES } from "#compose/tree/parse.ts";
import type { FunctionProject } from "#compose/x-davit/function-files.ts";
import type { LocalPathsView } from "#contract/volumes/volumes.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { createNextRunCalculator } from "#system/calendar.ts";

export type Options = {
  readonly environment?: Record<string, string>;
  readonly name?: string;
  /** Default: SHA-256. */
  readonly hash?: (bytes: Uint8Array) => string;
  readonly profiles?: readonly string[];
  /** Folders for which the stack already has a volume. If absent, the files are loaded without a cluster. */
  readonly known?: readonly string[];
  readonly paths?: Partial<LocalPathsView>;
  /**
   * Other files, by path relative to the project directory. "data/" is an empty folder. The prefix "executable:" in a
   * text marks the file as executable.
   */
  readonly files?: Record<string, string | Uint8Array>;
};

const nextRunTime = createNextRunCalculator();
const DIRECTORY = "/projects/Shop";

/** Loads one text, or several as if each were passed with -f. */
export function load(texts: string | readonly string[], options: Options = {}): LoadResult {
  const list = typeof texts === "string" ? [texts] : texts;
  const environment = options.environment ?? {};
  return loadStack({
    files: list.map((text, at) => {
      const name = at === 0 ? "compose.yaml" : `more-${at}.yaml`;
      return { name, path: posix.join(DIRECTORY, name), text };
    }),
    directory: DIRECTORY,
    variables: {
      values: environment,
      origins: Object.fromEntries(Object.keys(environment).map((name) => [name, "the shell"])),
    },
    profiles: options.profiles ?? [],
    read: diskOf(options.files ?? {}),
    hash: options.hash ?? sha256,
    nextRunTime,
    findBundle: (path) => ({
      files: new Map([["source", Buffer.from(path)]]),
      problems: [],
      warnings: [],
      ...(path.endsWith("/site") && { project: SITE }),
    }),
    ...(options.name === undefined ? {} : { name: options.name }),
    ...(options.known && {
      deployed: {
        hasVolume: (folder) => options.known?.includes(folder) === true,
        paths: { copies: [], files: [], supportsSubpaths: true, ...options.paths },
      },
    }),
  });
}

/** The project of a function in a folder named `site`. Its only file lists what the loader has asked for. */
const SITE: FunctionProject = {
  root: "/site",
  collectedCode: () => new Map(),
  writes: { places: [], areOutsideData: false },
  assets: undefined,
  isEarlierForm: false,
  collectedEntries: () => [],
  collect: (request) => {
    const read = (): Uint8Array => Buffer.from(JSON.stringify(request));
    const page = { kind: "file", path: "index.html", mode: 0o444, sizeBytes: read().length, read } as const;
    return { entries: [page], names: [page.path], assets: ".", problems: [], warnings: [] };
  },
};

function diskOf(files: Readonly<Record<string, string | Uint8Array>>): (path: string) => FileContent {
  const byPath = new Map(
    Object.entries(files).map(([name, content]) => [
      `${posix.resolve(DIRECTORY, name)}${name.endsWith("/") ? "/" : ""}`,
      content,
    ]),
  );
  return (path) => {
    const content = byPath.get(path);
    if (content === undefined)
      return [...byPath.keys()].some((file) => file.startsWith(`${path}/`))
        ? { kind: "directory", readContents: () => folderIn(byPath, path) }
        : { kind: "missing" };
    const isExecutable = typeof content === "string" && content.startsWith("executable:");
    const bytes = typeof content === "string" ? new TextEncoder().encode(content.replace(/^executable:/, "")) : content;
    return bytes.length > MAX_FILE_BYTES
      ? { kind: "tooLarge", size: bytes.length }
      : { kind: "file", bytes, isExecutable };
  };
}

/**
 * Reads a fake folder. More than two files count as too large, and a file named "unreadable" causes a permission error.
 */
function folderIn(byPath: ReadonlyMap<string, string | Uint8Array>, folder: string): FolderContents {
  const inside = [...byPath].filter(([path]) => path.startsWith(`${folder}/`) && !path.endsWith("/"));
  if (inside.some(([path]) => path.endsWith("/unreadable")))
    return { kind: "failed", path: "unreadable", reason: "permission denied" };
  if (inside.length > 2) return { kind: "tooLarge", reason: "more than 2 files" };
  const entries = inside.map(([path, content]) => ({
    kind: "file" as const,
    path: posix.relative(folder, path),
    mode: 0o640,
    uid: 1_000,
    data: Buffer.from(content).toString("base64"),
  }));
  return { kind: "ok", entries, skippedPaths: [] };
}

export function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

/** Returns the errors as they are shown to the user. */
export function problems(loaded: LoadResult): string[] {
  return loaded.problems.map(renderProblem);
}

export function warnings(loaded: LoadResult): string[] {
  return loaded.warnings.map(renderProblem);
}

/** Returns the services by short name. Throws if the files have errors. */
export function services(loaded: LoadResult): Record<string, ServiceSpec> {
  const { stack } = loaded;
  if (stack === undefined) throw new Error(problems(loaded).join("\n"));
  return Object.fromEntries(stack.services.map((service) => [service.name.slice(stack.name.length + 1), service]));
}

/** Loads a file whose only service has `image: nginx` and these keys, and returns that service. */
export function web(keys: string, options: Options = {}): ServiceSpec {
  const service = services(load(`services:\n  web:\n    image: nginx\n${keys.replace(/^/gm, "    ")}`, options))["web"];
  if (service === undefined) throw new Error("no service web");
  return service;
}

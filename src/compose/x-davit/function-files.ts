// Reads `files` and `assets` of `x-davit.function`, and adds the mount and the variables for them. The loader's caller
// reads the disk, so it decides which project files are uploaded with the function (`FunctionProject.collect`). Assets
// are static files that are served without calling the function. Pure except for reading files.

import { posix } from "node:path";
import { FILE_VARIABLES, FILES_FOLDER, PACKAGES_FOLDER, WHOLE_FOLDER } from "#core/model/functions/function-files.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";
import { formatPathList } from "../resources/local-mounts.ts";
import type { ServiceContext } from "../resources/service-context.ts";
import { type ComposeNode, get, type MapNode, nonNull, type SourceLocation } from "../tree/node.ts";
import { absolutePath } from "../tree/paths.ts";
import { type KeyTable, keyRow } from "../values/key-row.ts";
import { nodeAt } from "./function-defaults.ts";
import { siteWarnings } from "./function-site.ts";

const KEY_PATH = "services.*.x-davit.function";
/** A cache is in memory, and counts towards the task's limit. */
const CACHE_BYTES = 32 * 1024 * 1024;
const CACHES_FOLDER = "/function-caches";

export const FUNCTION_FILE_KEYS: KeyTable = {
  [`${KEY_PATH}.start`]: keyRow(
    "davit",
    "`auto` or a command: the built folder is sent as it is; `bundle`: it is bundled",
  ),
  [`${KEY_PATH}.files`]: keyRow(
    "davit",
    "true (default): `public/` and the files that the code names come along; a list adds paths",
  ),
  [`${KEY_PATH}.assets`]: keyRow("davit", "a folder whose files are served before the function is called"),
  [`${KEY_PATH}.assets.folder`]: keyRow("davit"),
  [`${KEY_PATH}.assets.fallback`]: keyRow("davit", "the page for paths without a file, such as index.html"),
};

/** All paths are absolute. */
export type FileRequest = {
  /** Whether `public/` and the files that the sources name are uploaded. */
  readonly findsFiles: boolean;
  readonly paths: readonly string[];
  readonly assets?: string | undefined;
  /** The function has a data folder, so the project's own `data` is left out. */
  readonly hasData: boolean;
  /** The stack's Compose files, and those from which it takes variables and secrets. */
  readonly secretFiles?: readonly string[];
};

export type CollectedFiles = {
  readonly entries: readonly LocalEntry[];
  /** The outermost paths that are uploaded, for messages. */
  readonly names: readonly string[];
  /** The absolute paths that the function is known to use. */
  readonly needed?: readonly string[];
  /** The absolute folders that the function's own code may serve to visitors. */
  readonly served?: readonly string[];
  /** The path of the assets among the entries. */
  readonly assets?: string;
  /**
   * Set if packages are uploaded as files instead of being bundled. `architectures` is undefined unless native addons
   * limit them.
   */
  readonly packages?: { readonly architectures: readonly string[] | undefined };
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
};

/** `folder` is absolute. */
export type AssetDefaults = { readonly folder: string; readonly fallback?: string };

export type FunctionProject = {
  readonly root: string;
  readonly collect: (request: FileRequest) => CollectedFiles;
  /** Returns the entries of the last call of `collect`. */
  readonly collectedEntries: () => readonly LocalEntry[];
  /** Returns the bundled code for the last call of `collect`. The code can depend on which files are uploaded. */
  readonly collectedCode: () => ReadonlyMap<string, Uint8Array>;
  /** The places where the sources write to the project's folder, and whether they may write outside its `data`. */
  readonly writes: { readonly places: readonly BundleMessage[]; readonly areOutsideData: boolean };
  /** The assets of a static site or of a Wrangler file. */
  readonly assets: AssetDefaults | undefined;
  /** True for a single file with a default export that fits into its bundle. It gets files only on request. */
  readonly isEarlierForm: boolean;
  /** Returns the warnings about settings with which the project's packages do not work. */
  readonly warningsFor?: (spec: ServiceSpec) => readonly string[];
  /** The default memory limit, if the project's framework needs more than the usual one. */
  readonly memoryBytes?: number | undefined;
  /** Set if the folder is sent as it is. `caches` are the folders among its files that each task can write. */
  readonly asIs?: { readonly variables: Readonly<Record<string, string>>; readonly caches: readonly string[] };
};

/**
 * Adds the mount and the variables for the function's files. Returns undefined if no file is uploaded. `node` is the
 * value of `x-davit.function`.
 */
export function withFiles(
  context: ServiceContext & { readonly merged: MapNode; readonly secretFiles: readonly string[] },
  spec: ServiceSpec,
  { node, path }: { readonly node: ComposeNode; readonly path: string },
  project: FunctionProject,
): ServiceSpec | undefined {
  const { reader } = context;
  const map = node.kind === "map" ? node : undefined;
  const { fallback, ...request } = readRequest(context, map, path, project.assets);
  const secretFiles = [...context.secretFiles, ...secretFilesOf(context, context.merged)];
  const collected = project.collect({ ...request, secretFiles });
  const { entries, names, assets, packages, problems, warnings } = collected;
  // Without these keys, an old release may have deployed the function. Uploading files would replace its tasks.
  if (project.isEarlierForm && !["files", "assets", "data"].some((key) => nonNull(get(map, key)) !== undefined)) {
    if (names.length > 0 || problems.length > 0)
      reader.reportWarning(
        node.at,
        path,
        `its files are not sent${names.length > 0 ? ` (${formatPathList(names)})` : ""}: add --files auto, or in a Compose file files: true. --files none or files: false ends this warning`,
      );
    return undefined;
  }
  for (const text of [...warnings, ...routeWarnings(spec, assets, entries)]) reader.reportWarning(node.at, path, text);
  for (const text of siteWarnings(context.readFile, project.root, assets, entries))
    reader.reportWarning(node.at, path, text);
  for (const problem of problems)
    reader.problems.push({ at: node.at, path, kind: "files_not_sent", message: `cannot send its files: ${problem}` });
  if (fallback !== undefined && problems.length === 0 && !isAsset(collected, fallback))
    reader.reportProblem(node.at, `${path}.assets.fallback`, `'${fallback}' is not a file in the folder of assets`);
  if (entries.length === 0) return undefined;
  const label = spec.name.slice(context.stack.length + 1);
  const mounts = mountsOf(context, { node, path, label }, { entries, names }, project);
  const { container } = spec.template;
  const env = {
    // The bundler sets NODE_ENV only in bundled code, so packages that are uploaded as files need the variable.
    ...(packages === undefined ? {} : { NODE_ENV: "production" }),
    ...project.asIs?.variables,
    ...container.env,
    [FILE_VARIABLES.files]: FILES_FOLDER,
    [FILE_VARIABLES.omitsIgnored]: "public",
    ...(assets === undefined ? {} : { [FILE_VARIABLES.assets]: assets }),
    ...(fallback === undefined ? {} : { [FILE_VARIABLES.fallback]: fallback }),
  };
  const { placement } = spec.template;
  const platforms = packages?.architectures?.map((architecture) => `linux/${architecture}`) ?? [];
  return {
    ...spec,
    template: {
      ...spec.template,
      placement: placement.platforms.length > 0 ? placement : { ...placement, platforms },
      container: { ...container, env, mounts: [...container.mounts, ...mounts] },
    },
  };
}

function isAsset({ assets, entries }: CollectedFiles, name: string): boolean {
  if (assets === undefined || name.startsWith("..")) return false;
  return entries.some(({ kind, path }) => kind === "file" && path === posix.join(assets, name));
}

/** A project's packages are a folder of their own, so that an update of its code neither sends nor unpacks them. */
function mountsOf(
  { configs }: ServiceContext,
  { node, path, label }: { readonly node: ComposeNode; readonly path: string; readonly label: string },
  { entries, names }: Pick<CollectedFiles, "entries" | "names">,
  { asIs }: FunctionProject,
): readonly Mount[] {
  const prefix = `${PACKAGES_FOLDER}/`;
  const { own = [], packages = [] } = Object.groupBy(entries, (entry) =>
    asIs !== undefined && entry.path.startsWith(prefix) ? "packages" : "own",
  );
  const mounts: Mount[] = [];
  const caches = new Map(asIs?.caches.map((cache) => [cache, posix.join(CACHES_FOLDER, cache)]));
  // Caches are links, because some versions of runc give a tmpfs the permissions of an existing mount point.
  const linked = own.map((entry): LocalEntry => {
    const to = caches.get(entry.path);
    return to === undefined ? entry : { kind: "link", path: entry.path, to };
  });
  const files = configs.storeLocalFolder(node.at, path, label, linked, asIs !== undefined);
  if (files !== undefined)
    mounts.push({
      kind: "folder",
      name: formatPathList(names).replace(/^\.$/, WHOLE_FOLDER),
      target: FILES_FOLDER,
      ...files,
    });
  const packageFiles =
    packages.length === 0
      ? undefined
      : configs.storeLocalFolder(node.at, path, `${label}/${PACKAGES_FOLDER}`, [
          { kind: "directory", path: ".", mode: 0o555 },
          ...packages.map((entry) => ({ ...entry, path: entry.path.slice(prefix.length) })),
        ]);
  if (packageFiles !== undefined)
    mounts.push({
      kind: "folder",
      name: PACKAGES_FOLDER,
      target: `${FILES_FOLDER}/${PACKAGES_FOLDER}`,
      ...packageFiles,
    });
  for (const target of caches.values()) mounts.push({ kind: "tmpfs", target, sizeBytes: CACHE_BYTES, mode: 0o1777 });
  return mounts;
}

/** Returns the absolute paths of the services' env files, and of the files of secrets. */
export function secretFilesOf(
  { directory, environment }: Pick<ServiceContext, "directory" | "environment">,
  merged: MapNode,
): readonly string[] {
  const valuesOf = (section: string, key: string): readonly (ComposeNode | undefined)[] => {
    const map = get(merged, section);
    return map?.kind === "map" ? [...map.entries.keys()].map((name) => nodeAt(get(map, name), key)) : [];
  };
  return [...valuesOf("services", "env_file"), ...valuesOf("secrets", "file")]
    .flatMap((node) => (node?.kind === "list" ? node.items.map((item) => nodeAt(item, "path") ?? item) : [node]))
    .flatMap((node) => (node?.kind === "scalar" ? absolutePath(node.text, directory, environment["HOME"]) : []));
}

function readRequest(
  { reader, directory, environment }: ServiceContext,
  map: MapNode | undefined,
  path: string,
  defaults: AssetDefaults | undefined,
): FileRequest & { readonly fallback: string | undefined } {
  const absolute = (text: string): string => absolutePath(text, directory, environment["HOME"]);
  const files = nonNull(get(map, "files"));
  const assets = nonNull(get(map, "assets"));
  const section = assets?.kind === "map" ? reader.section(assets, `${path}.assets`, `${KEY_PATH}.assets`) : undefined;
  const folder = reader.text(section === undefined ? assets : get(section, "folder"), `${path}.assets`);
  const fallback = reader.text(get(section, "fallback"), `${path}.assets.fallback`);
  return {
    findsFiles: files?.kind === "list" || reader.bool(files, `${path}.files`) !== false,
    paths: files?.kind === "list" ? reader.textList(files, `${path}.files`).map(absolute) : [],
    assets: folder === undefined ? defaults?.folder : absolute(folder),
    hasData: nonNull(get(map, "data")) !== undefined,
    fallback: fallback === undefined ? defaults?.fallback : posix.join(".", fallback),
  };
}

/** Assets are looked up by the request's whole path, so a route with a path reaches only the folder of that name. */
function routeWarnings(
  { ingress = [] }: ServiceSpec,
  assets: string | undefined,
  entries: readonly { readonly path: string }[],
): readonly string[] {
  if (assets === undefined) return [];
  return ingress
    .filter(({ path, stripPath }) => path !== "/" && stripPath !== true)
    .filter(({ path }) => !entries.some((entry) => `${entry.path}/`.startsWith(posix.join(assets, path, "/"))))
    .map(
      ({ host, path }) =>
        `${host}${path} serves none of its assets, because they have no folder ${path}: move them into one, or set strip_path for the route in a Compose file`,
    );
}

/** An error or warning from the bundler. `at` is its location in a source file. */
export type BundleMessage = { readonly at?: SourceLocation; readonly message: string };

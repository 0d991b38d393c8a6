// Bundles the source file of a davit function (a TypeScript file that runs as a service) and all its imports, using the
// bundler built into the davit binary. Bundling never runs the function's code on this machine.

import { readFileSync, realpathSync } from "node:fs";
import { basename, dirname, relative, resolve } from "node:path";
import { readDiskFile } from "#compose-disk/read-file.ts";
import { textOfFile } from "#compose/tree/disk.ts";
import type { BundleMessage } from "#compose/x-davit/function-files.ts";
import type { Bundle } from "#compose/x-davit/function.ts";
import { describeSize } from "#core/base/sizes.ts";
import {
  BUNDLE_FOLDER,
  BUNDLE_MAIN,
  COMPRESSED_SUFFIX,
  DENO_MEMBERS,
  MAX_BUNDLE_BYTES,
  RUNTIME_GLOBAL,
} from "#core/model/functions/function.ts";
import { buildWithImports, type ImportOptions, VIRTUAL_NAMESPACE } from "./imports.ts";
import { isInPackage, withLenientImports } from "./packages-rules.ts";
import { makePortable, type SourceMap } from "./portable.ts";
import { isFolder, readProject, SOURCE_FILE_PATTERN } from "./project.ts";
import { findUnsupported, mayServe, messageAt, type SourceText } from "./unsupported.ts";

/** `sources` lists the absolute paths of the files that were read. It may be incomplete. */
export type BundleResult = Bundle & {
  readonly sources: readonly string[];
  /**
   * True for a single file with a default export that fits into one bundle.
   */
  readonly isEarlierForm?: boolean;
  /** Says what runs, for a project that is sent as it is. */
  readonly summary?: string;
  /** Absent if there are problems. */
  readonly analysis?: BundleAnalysis;
};

/** What the bundler has learned about the program. All paths are absolute. */
export type BundleAnalysis = {
  /** The files that the server code imports. The browser scripts of imported HTML pages are left out. */
  readonly inputs: readonly string[];
  /** The `inputs` that have code in the bundle. */
  readonly usedInputs: readonly string[];
  readonly usesPathAliases: boolean;
  /** Whether `import.meta.main` is true for the entry. */
  readonly isMain: boolean;
  /**
   * Why this bundle cannot be deployed: it is too large, or needs a native addon. A second bundle that leaves out the
   * packages may still be deployable.
   */
  readonly obstacle: string | undefined;
};

export type BundleOptions = Pick<ImportOptions, "importersOfFiles"> & { readonly paths?: ModulePaths | undefined };

/** Makes `__dirname` and `import.meta` name each module's own folder (files-bundle.ts). */
export type ModulePaths = {
  readonly define: Readonly<Record<string, string>>;
  readonly rewrite: (code: string, inputs: readonly string[]) => string;
};

/**
 * Build option that disables macros, which would run with the user's permissions. Bun's type definitions lack this
 * option.
 */
const WITHOUT_MACROS = { macros: false } as const;

const NO_ENTRY =
  "has no entry file, such as index.ts or server.js: name the file, also for one in api/, or set main in package.json or in the Wrangler file. For a built project, name its server with --start FILE, or deploy the folder of its static pages";
const NO_HANDLER =
  'has no default export and starts no HTTP server: write export default { fetch: (request) => new Response("hello") }';

/**
 * `path` is an absolute path of a file or of a project's folder. Messages name files relative to `cwd`. Errors in the
 * source files are returned as problems, never thrown.
 */
export async function bundleFunction(path: string, cwd: string, options: BundleOptions = {}): Promise<BundleResult> {
  const { entry, wrangler, problems, warnings, sources } = readProject(path, cwd);
  const bundle =
    entry === undefined
      ? failure(path, cwd, NO_ENTRY)
      : await bundleEntry(entry, cwd, { ...options, isWorker: wrangler !== undefined, isFolder: isFolder(path) });
  const allProblems = entry === undefined && problems.length > 0 ? problems : [...problems, ...bundle.problems];
  return {
    ...bundle,
    files: allProblems.length === 0 ? bundle.files : new Map(),
    problems: allProblems,
    warnings: [...warnings, ...bundle.warnings],
    sources: [...bundle.sources, ...sources],
    ...(wrangler === undefined ? {} : { worker: wrangler.defaults }),
  };
}

function failure(path: string, cwd: string, problem: string, sources = [path]): BundleResult {
  const message = `${relative(cwd, path) || "."} ${problem}`;
  return { files: new Map(), problems: [{ message }], warnings: [], sources };
}

type EntryOptions = BundleOptions & ImportOptions & { readonly isFolder: boolean };

async function bundleEntry(path: string, cwd: string, options: EntryOptions): Promise<BundleResult> {
  const problem = validateSourceFile(path);
  if (problem !== undefined) return failure(path, cwd, problem);
  const entry = realpathSync(path);
  const { output, importProblems } = await buildWithImports(options, (plugin) => build(entry, plugin, options.paths));
  const { success, logs, metafile } = output;
  const messagesOfLevel = (level: string): readonly BundleMessage[] =>
    logs.filter((log) => log.level === level).map((log) => toBundleMessage(log, cwd));
  const inputs = Object.keys(metafile?.inputs ?? {}).filter((name) => !name.startsWith(`${VIRTUAL_NAMESPACE}:`));
  const sources = [
    entry,
    ...[...inputs, ...logs.flatMap(({ position }) => position?.file ?? [])].map((name) => resolve(name)),
  ];
  const refused = (problems: readonly BundleMessage[]): BundleResult => {
    return { files: new Map(), problems, warnings: [], sources };
  };
  if (!success || importProblems.length > 0)
    return refused([
      ...messagesOfLevel("error"),
      ...importProblems.map(({ file, text, message }) => messageAt(readSource(file, cwd), text, message)),
    ]);
  const exportNames = Object.values(metafile?.outputs ?? {})[0]?.exports ?? [];
  // In a program that exports its handler, `import.meta.main` guards code for the command line.
  const isMain = !exportNames.includes("default");
  const { code, files, sourceMapJson } = await collectOutputFiles(output, entry, isMain, options);
  const ownSources = [...new Set(sources)]
    .filter((file) => SOURCE_FILE_PATTERN.test(file) && !file.includes("/node_modules/"))
    .map((file) => readSource(file, cwd));
  const unsupported = findUnsupported(ownSources, code);
  // Any single file with a default export can be deployed, so for such a file these are only warnings.
  const onlyWarns = !options.isFolder && exportNames.includes("default");
  if (!onlyWarns && unsupported.problems.length > 0) return refused(unsupported.problems);
  // The call that starts the server may be in a package that is left out.
  if (options.importersOfFiles === undefined && !mayServe(exportNames, code))
    return failure(path, cwd, NO_HANDLER, sources);
  const obstacle = findObstacle(relative(cwd, path), inputs, files);
  const compressedFiles = [...files, [`${BUNDLE_MAIN}.map`, sourceMapJson] as const].map(
    ([name, content]) => [`${name}${COMPRESSED_SUFFIX}`, Bun.zstdCompressSync(content)] as const,
  );
  const warnings = [...messagesOfLevel("warning"), ...unsupported.problems, ...unsupported.warnings];
  const analysis = { ...analyzeImports(entry, metafile), isMain, obstacle };
  const isEarlierForm = onlyWarns && obstacle === undefined;
  return { files: new Map(compressedFiles), problems: [], warnings, sources, isEarlierForm, analysis };
}

function findObstacle(
  name: string,
  inputs: readonly string[],
  files: ReadonlyMap<string, Uint8Array>,
): string | undefined {
  const nativeAddon = inputs.find((input) => input.endsWith(".node"));
  if (nativeAddon !== undefined)
    return `${name} needs the native addon ${basename(nativeAddon)}, which works only in a package that comes along as files`;
  const bytes = [...files.values()].reduce((sum, { length }) => sum + length, 0);
  if (bytes <= MAX_BUNDLE_BYTES) return undefined;
  const sizes = `has ${describeSize(bytes)} including its imports, and the maximum is ${describeSize(MAX_BUNDLE_BYTES)}`;
  return `${name} ${sizes}: import less, or deploy a container image instead`;
}

function analyzeImports(
  entry: string,
  metafile: Bun.BuildOutput["metafile"],
): Pick<BundleAnalysis, "inputs" | "usedInputs" | "usesPathAliases"> {
  const importsOf = new Map(
    Object.entries(metafile?.inputs ?? {}).map(([name, { imports }]) => [resolve(name), imports]),
  );
  const inputs = new Set([entry]);
  let usesPathAliases = false;
  for (const input of inputs)
    for (const { path, original = "." } of input.endsWith(".html") ? [] : (importsOf.get(input) ?? [])) {
      const imported = resolve(path);
      if (!importsOf.has(imported) || path.startsWith(`${VIRTUAL_NAMESPACE}:`)) continue;
      inputs.add(imported);
      usesPathAliases ||= !isInPackage(imported) && !/^[.#]/.test(original);
    }
  const bundled = Object.entries(Object.values(metafile?.outputs ?? {})[0]?.inputs ?? {});
  const usedInputs = bundled.filter(([, { bytesInOutput }]) => bytesInOutput > 0).map(([name]) => resolve(name));
  return { inputs: [...inputs], usedInputs: usedInputs.filter((path) => inputs.has(path)), usesPathAliases };
}

export function readSource(path: string, cwd: string): SourceText {
  return { file: relative(cwd, path), text: readFileSync(path, "utf8") };
}

function validateSourceFile(path: string): string | undefined {
  const content = readDiskFile(path);
  const result = textOfFile(content);
  if ("error" in result && content.kind !== "tooLarge") return result.error;
  return SOURCE_FILE_PATTERN.test(path) ? undefined : "is not a TypeScript or JavaScript file";
}

/**
 * Runs the bundler. The output is not minified, because programs and stack traces use the names of classes and
 * functions.
 */
function build(entry: string, plugin: Bun.BunPlugin, paths: ModulePaths | undefined): Promise<Bun.BuildOutput> {
  return Bun.build({
    ...WITHOUT_MACROS,
    entrypoints: [entry],
    target: "bun",
    format: "esm",
    sourcemap: "external",
    plugins: [plugin],
    // Imported HTML pages are entry points too. Their names must be unique, because a bundle has no folders.
    naming: { entry: "[name]-[hash].[ext]" },
    // Without these definitions, the bundler would inline this machine's values.
    define: {
      "process.env.NODE_ENV": '"production"',
      __dirname: `"${BUNDLE_FOLDER}"`,
      __filename: `"${BUNDLE_FOLDER}/${BUNDLE_MAIN}"`,
      ...Object.fromEntries(DENO_MEMBERS.map((name) => [`Deno.${name}`, `${RUNTIME_GLOBAL}.Deno.${name}`])),
      ...paths?.define,
    },
    jsx: { development: false },
    metafile: true,
    throw: false,
  });
}

async function collectOutputFiles(
  { outputs, metafile }: Bun.BuildOutput,
  entry: string,
  isMain: boolean,
  { paths, importersOfFiles }: BundleOptions,
): Promise<{ readonly code: string; readonly files: ReadonlyMap<string, Uint8Array>; readonly sourceMapJson: string }> {
  const main = outputs.find(({ kind }) => kind === "entry-point");
  const sourceMap = (await outputs.find(({ path }) => path === `${main?.path}.map`)?.json()) as SourceMap;
  const built = (await main?.text()) ?? "";
  const bundled = importersOfFiles === undefined ? built : withLenientImports(built);
  const text = paths?.rewrite(bundled, Object.keys(metafile?.inputs ?? {})) ?? bundled;
  const { code, map: sourceMapJson } = await makePortable(
    // The bundler has replaced `import.meta.main` in all files but the entry. The padding keeps the source map valid.
    isMain ? text.replaceAll("import.meta.main", (name) => "true".padEnd(name.length)) : text,
    sourceMap,
    Object.keys(metafile?.inputs ?? {}),
    dirname(entry),
  );
  const files = new Map<string, Uint8Array>([[BUNDLE_MAIN, Buffer.from(code)]]);
  const others = outputs.filter((output) => output !== main && output.kind !== "sourcemap");
  const names = new Set(others.map(({ path }) => basename(path)));
  for (const output of others) {
    const isPageOrScript = output.kind !== "asset" && /\.(?:html|js)$/.test(output.path);
    const bytes = isPageOrScript
      ? Buffer.from(withRootUrls(await output.text(), names))
      : new Uint8Array(await output.arrayBuffer());
    files.set(basename(output.path), bytes);
  }
  return { code, files, sourceMapJson };
}

/**
 * Makes a page's relative URLs absolute. Bun serves the page's scripts, styles and pictures at the root, but the page
 * itself may be at any route, such as `/shop/*`.
 */
function withRootUrls(text: string, names: ReadonlySet<string>): string {
  return text.replaceAll(/"(?:\.\.?\/)+([^"/]+)"/g, (url, name: string) => (names.has(name) ? `"/${name}"` : url));
}

function toBundleMessage({ message: text, position }: BuildMessage | ResolveMessage, cwd: string): BundleMessage {
  const message = text
    .replace(/^No matching export in ".*cloudflare:workers" for import "(.*)"$/, (_, name: string) => {
      return `${name} does not exist. Of cloudflare:workers there are only env, waitUntil and WorkerEntrypoint`;
    })
    .replace(/^Could not resolve: "(cloudflare:\w+)".*/, "$1 does not exist: use the modules of Node.js or Bun")
    .replace('Maybe you need to "bun install"?', "Install the package first, for example with `npm install`")
    .replace(
      /^Macros are disabled$/,
      "davit does not run macros, because they would run on this machine: use an ordinary import, or bundle the function with `bun build --target bun` and deploy the result",
    );
  if (position === null) return { message };
  return { at: { file: relative(cwd, resolve(position.file)), line: position.line, column: position.column }, message };
}

// Bundles the source file of a davit function (a TypeScript file that runs as a service) and all its imports, using the
// bundler built into the davit binary. Bundling never runs the function's code on this machine.

import { realpathSync } from "node:fs";
import { basename, dirname, relative, resolve } from "node:path";
import { textOfFile } from "../../compose/tree/disk.ts";
import type { Bundle, BundleMessage } from "../../compose/x-davit/function.ts";
import { BUNDLE_FOLDER, BUNDLE_MAIN, MAX_BUNDLE_BYTES, COMPRESSED_SUFFIX } from "../../core/model/function.ts";
import { readDiskFile } from "../compose-disk.ts";
import { makePortable, type SourceMap } from "./portable.ts";

/** `sources` lists the absolute paths of the files that were read. It may be incomplete. */
export type BundleResult = Bundle & { readonly sources: readonly string[] };

/**
 * Build option that disables macros, which would run with the user's permissions. Bun's type definitions lack this
 * option.
 */
const WITHOUT_MACROS = { macros: false } as const;

/**
 * `path` is absolute. Messages name files relative to `cwd`. Errors in the source files are returned as problems, never
 * thrown.
 */
export async function bundleFunction(path: string, cwd: string): Promise<BundleResult> {
  const failure = (problem: string, sources = [path]): BundleResult => {
    return {
      files: new Map(),
      problems: [{ message: `${relative(cwd, path) || "."} ${problem}` }],
      warnings: [],
      sources,
    };
  };
  const problem = validateSourceFile(path);
  if (problem !== undefined) return failure(problem);
  const entry = realpathSync(path);
  const output = await build(entry);
  const { success, logs, metafile } = output;
  const messagesOfLevel = (level: string): readonly BundleMessage[] =>
    logs.filter((log) => log.level === level).map((log) => toBundleMessage(log, cwd));
  const inputs = Object.keys(metafile?.inputs ?? {});
  const sources = [
    entry,
    ...[...inputs, ...logs.flatMap(({ position }) => position?.file ?? [])].map((name) => resolve(name)),
  ];
  if (!success) return { files: new Map(), problems: messagesOfLevel("error"), warnings: [], sources };
  if (!Object.values(metafile?.outputs ?? {}).some(({ exports }) => exports.includes("default")))
    return failure(
      'has no default export: write export default { fetch: (request) => new Response("hello") }',
      sources,
    );
  const nativeAddon = inputs.find((name) => name.endsWith(".node"));
  if (nativeAddon !== undefined)
    return failure(
      `needs the native addon ${basename(nativeAddon)}: use a package without one, or deploy a container image instead`,
      sources,
    );
  const { files, sourceMapJson } = await collectOutputFiles(output, dirname(entry));
  const bytes = [...files.values()].reduce((sum, { length }) => sum + length, 0);
  if (bytes > MAX_BUNDLE_BYTES)
    return failure(
      `has ${formatMib(bytes)} including its imports, and the maximum is ${formatMib(MAX_BUNDLE_BYTES)}: import less, or deploy a container image instead`,
      sources,
    );
  const compressedFiles = [...files, [`${BUNDLE_MAIN}.map`, sourceMapJson] as const].map(
    ([name, content]) => [`${name}${COMPRESSED_SUFFIX}`, Bun.zstdCompressSync(content)] as const,
  );
  return { files: new Map(compressedFiles), problems: [], warnings: messagesOfLevel("warning"), sources };
}

function validateSourceFile(path: string): string | undefined {
  const content = readDiskFile(path);
  const result = textOfFile(content);
  if ("error" in result && content.kind !== "tooLarge") return result.error;
  return /\.([cm]?[jt]s|[jt]sx)$/.test(path) ? undefined : "is not a TypeScript or JavaScript file";
}

/**
 * Runs the bundler. The output is not minified, because programs and stack traces use the names of classes and
 * functions.
 */
function build(entry: string): Promise<Bun.BuildOutput> {
  return Bun.build({
    ...WITHOUT_MACROS,
    entrypoints: [entry],
    target: "bun",
    format: "esm",
    sourcemap: "external",
    // Without these definitions, the bundler would inline this machine's values.
    define: {
      "process.env.NODE_ENV": '"production"',
      __dirname: `"${BUNDLE_FOLDER}"`,
      __filename: `"${BUNDLE_FOLDER}/${BUNDLE_MAIN}"`,
    },
    jsx: { development: false },
    metafile: true,
    throw: false,
  });
}

async function collectOutputFiles(
  { outputs, metafile }: Bun.BuildOutput,
  folder: string,
): Promise<{ readonly files: ReadonlyMap<string, Uint8Array>; readonly sourceMapJson: string }> {
  const main = outputs.find(({ kind }) => kind === "entry-point");
  const sourceMap = (await outputs.find(({ kind }) => kind === "sourcemap")?.json()) as SourceMap;
  const { code, map: sourceMapJson } = await makePortable(
    (await main?.text()) ?? "",
    sourceMap,
    Object.keys(metafile?.inputs ?? {}),
    folder,
  );
  const files = new Map<string, Uint8Array>([[BUNDLE_MAIN, Buffer.from(code)]]);
  for (const output of outputs)
    if (output !== main && output.kind !== "sourcemap")
      files.set(basename(output.path), new Uint8Array(await output.arrayBuffer()));
  return { files, sourceMapJson };
}

function toBundleMessage({ message: text, position }: BuildMessage | ResolveMessage, cwd: string): BundleMessage {
  const message = text
    .replace('Maybe you need to "bun install"?', "Install the package first, for example with npm install")
    .replace(
      /^Macros are disabled$/,
      "davit does not run macros, because they would run on this machine: use an ordinary import, or bundle the function with bun build --target bun and deploy the result",
    );
  if (position === null) return { message };
  return { at: { file: relative(cwd, resolve(position.file)), line: position.line, column: position.column }, message };
}

function formatMib(bytes: number): string {
  return `${Math.ceil((bytes / 1_048_576) * 10) / 10} MiB`;
}

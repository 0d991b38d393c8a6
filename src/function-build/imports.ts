// Defines a bundler plugin for the import forms of other runtimes: Deno's `npm:` and `jsr:`, `cloudflare:workers`, and
// the forms in which Cloudflare imports HTML, WebAssembly and binary files. It also bundles Express's view engine.
// Packages come only from node_modules: nothing is downloaded.

import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { RUNTIME_GLOBAL } from "#core/model/functions/function.ts";
import { EXPRESS_VIEW_FILE, isInPackage, packageNameOf } from "./packages-rules.ts";
import { findPackage, readManifest } from "./packages.ts";

/** An import that cannot work. `text` is searched in the file to find the line for the message. */
type ImportProblem = { readonly file: string; readonly text: string; readonly message: string };

export const VIRTUAL_NAMESPACE = "davit";
const VIRTUAL_MODULES: Readonly<Record<string, string>> = {
  "cloudflare:workers": `export const { env, waitUntil } = ${RUNTIME_GLOBAL};
    export class WorkerEntrypoint { constructor(ctx, env) { this.ctx = ctx; this.env = env; } }`,
  types: "",
};
/** Matches `npm:NAME@RANGE/PATH`. The range and the path are optional. */
const PACKAGE_SPECIFIER = /^(npm|jsr):\/?((?:@[^/@]+\/)?[^/@]+)(?:@([^/]+))?(\/.*)?$/;

type Findings = {
  readonly problems: ImportProblem[];
  /** The specifiers of HTML files that are served as one of Bun's `routes`. */
  readonly pages: Set<string>;
  /** The names of the installed view engines that the program sets in Express. */
  readonly viewEngines: Set<string>;
  /** The specifiers of optional packages that another package tries to load, but that are not installed. */
  readonly missingOptionals: Set<string>;
  /** The types that are imported as if they were values, each with the file that declares it. */
  readonly types: { readonly file: string; readonly name: string }[];
};

/**
 * `isWorker` is true for a Cloudflare Worker. `importersOfFiles` lists the source files whose imported packages are
 * left out of the bundle, because those packages are uploaded as files.
 */
export type ImportOptions = { readonly isWorker: boolean; readonly importersOfFiles?: ReadonlySet<string> | undefined };

/** Runs `build` with the plugin for these imports. */
export async function buildWithImports(
  options: ImportOptions,
  build: (plugin: Bun.BunPlugin) => Promise<Bun.BuildOutput>,
): Promise<{ readonly output: Bun.BuildOutput; readonly importProblems: readonly ImportProblem[] }> {
  const findings: Findings = {
    problems: [],
    pages: new Set(),
    viewEngines: new Set(),
    missingOptionals: new Set(),
    types: [],
  };
  const countFindings = (): number =>
    findings.pages.size + findings.viewEngines.size + findings.missingOptionals.size + findings.types.length;
  // Build again until a build finds nothing new. Bun bundles an HTML page only if no plugin handles its import, so the
  // next build's plugin must skip the pages that were found. The other findings also take effect only in the next
  // build.
  for (;;) {
    const countBefore = countFindings();
    const output = await build(createPlugin(options, findings));
    findViewEngines(Object.keys(output.metafile?.inputs ?? {}), findings);
    for (const log of output.logs.filter(isMissingOptional)) findings.missingOptionals.add(log.specifier);
    findImportedTypes(output.logs, findings);
    if (findings.problems.length > 0 || countFindings() === countBefore)
      return { output, importProblems: findings.problems };
  }
}

/** Whether a package calls `require` or `import()` for another one that it does not depend on. The call may never run. */
function isMissingOptional(log: BuildMessage | ResolveMessage): log is ResolveMessage {
  const importer = resolve(log.position?.file ?? "");
  if (log.name !== "ResolveMessage" || !isInPackage(importer) || !/^(?:require|dynamic)/.test(log.importKind))
    return false;
  const folder = findPackage(packageNameOf(importer), dirname(importer))?.folder;
  const { dependencies = {} } = folder === undefined ? {} : readManifest(folder);
  return /^[@\w]/.test(log.specifier) && !(packageNameOf(`/node_modules/${log.specifier}`) in dependencies);
}

/**
 * Finds types that the build has reported as missing exports. With `emitDecoratorMetadata`, as in NestJS, the type of a
 * decorated parameter is used as a value, but an interface has no value. The next build exports `undefined` under that
 * name. The bundled code then uses `Object`, as TypeScript's output would.
 */
function findImportedTypes(logs: Bun.BuildOutput["logs"], { types }: Findings): void {
  for (const { message } of logs) {
    const [, path, name = ""] = /^No matching export in "(.*\.ts)" for import "(\w+)"$/.exec(message) ?? [];
    const file = resolve(path ?? "");
    if (path === undefined || types.some((each) => each.file === file && each.name === name)) continue;
    if (new RegExp(`^export (?:interface|type) ${name}\\b`, "m").test(readFileSync(file, "utf8")))
      types.push({ file, name });
  }
}

function defineImportedTypes(builder: Bun.PluginBuilder, { types }: Findings): void {
  for (const [path, typesOfFile] of Map.groupBy(types, ({ file }) => file))
    builder.onLoad({ filter: new RegExp(`^${RegExp.escape(path)}$`) }, () => ({
      contents: [
        readFileSync(path, "utf8"),
        ...typesOfFile.map(({ name }) => `export const ${name} = undefined;`),
      ].join("\n"),
      loader: "ts",
    }));
}

/**
 * Marks imports of packages as external, so that they are resolved at run time. Packages of the same npm workspace stay
 * in the bundle, because they are the user's own source code.
 */
function markExternalImports(
  builder: Bun.PluginBuilder,
  { importersOfFiles }: ImportOptions,
  { missingOptionals }: Findings,
): void {
  if (importersOfFiles === undefined && missingOptionals.size === 0) return;
  builder.onResolve({ filter: /^[@\w]/ }, ({ path, importer }) => {
    if (missingOptionals.has(path) && isInPackage(importer)) return { path, external: true };
    if (importersOfFiles?.has(importer) !== true || /\.(?:wasm|html|css)(?:\?|$)/.test(path)) return undefined;
    const specifier = path.startsWith("npm:") ? path.replace(PACKAGE_SPECIFIER, "$2$4") : path;
    const found = findPackage(packageNameOf(`/node_modules/${specifier}`), dirname(importer));
    return found !== undefined && isInPackage(found.folder) ? { path: specifier, external: true } : undefined;
  });
}

/** Express requires a view engine by its name at run time, where the bundler cannot follow. */
function findViewEngines(inputs: readonly string[], { viewEngines }: Findings): void {
  if (!inputs.some((name) => EXPRESS_VIEW_FILE.test(name))) return;
  const ownSources = inputs.filter((name) => /\.[cm]?[jt]sx?$/.test(name) && !name.includes("node_modules/"));
  for (const file of ownSources.map((name) => resolve(name))) {
    const name = /["']view engine["']\s*,\s*["']([\w-]+)["']/.exec(readFileSync(file, "utf8"))?.[1];
    // Any other name is only a file extension, for which the program registers an engine itself.
    if (name !== undefined && installedVersion(name, dirname(file)) !== undefined) viewEngines.add(name);
  }
}

function createPlugin(options: ImportOptions, findings: Findings): Bun.BunPlugin {
  const [{ isWorker }, { problems, pages, viewEngines }] = [options, findings];
  const exceptPages = [...pages].map((page) => `(?!${RegExp.escape(page)}$)`).join("");
  return {
    name: "imports of other runtimes",
    setup(builder) {
      markExternalImports(builder, options, findings);
      defineImportedTypes(builder, findings);
      const refuse = ({ path, importer }: Bun.OnResolveArgs, message: string): Bun.OnResolveResult => {
        problems.push({ file: importer, text: path, message });
        return { path, external: true };
      };
      builder.onResolve({ filter: /^(?:npm|jsr):/ }, (args) => {
        if (args.path.endsWith(".d.ts")) return { path: "types", namespace: VIRTUAL_NAMESPACE };
        const result = resolvePackage(args.path, dirname(args.importer));
        return "path" in result ? result : refuse(args, result.problem);
      });
      builder.onResolve({ filter: /^cloudflare:workers$/ }, ({ path }) => ({ path, namespace: VIRTUAL_NAMESPACE }));
      builder.onLoad({ filter: /./, namespace: VIRTUAL_NAMESPACE }, ({ path }) => ({
        contents: VIRTUAL_MODULES[path] ?? "",
        loader: "js",
      }));
      builder.onResolve({ filter: /\.wasm\?module$/ }, ({ path, importer }) => ({
        path: Bun.resolveSync(path.replace("?module", ""), dirname(importer)),
      }));
      const textFiles = new Set<string>();
      builder.onResolve({ filter: new RegExp(`^${exceptPages}\\..*\\.html$`) }, ({ path, importer }) => {
        if (!isWorker && isUsedAsPage(path, readFileSync(importer, "utf8"))) pages.add(path);
        textFiles.add(resolve(dirname(importer), path));
        return undefined;
      });
      builder.onLoad({ filter: /\.html$/ }, ({ path, loader }) =>
        loader === "html" && textFiles.has(path) ? { contents: readFileSync(path), loader: "text" } : undefined,
      );
      const staticRequires = [...viewEngines].map((name) => `mod === "${name}" ? require("${name}") : `).join("");
      if (viewEngines.size > 0)
        builder.onLoad({ filter: EXPRESS_VIEW_FILE }, ({ path }) => ({
          contents: readFileSync(path, "utf8").replace("require(mod)", `(${staticRequires}require(mod))`),
          loader: "js",
        }));
      if (!isWorker) return;
      builder.onLoad({ filter: /\.sql$/ }, ({ path }) => ({ contents: readFileSync(path), loader: "text" }));
      builder.onLoad({ filter: /\.bin$/ }, ({ path }) => ({
        contents: `export default Uint8Array.fromBase64("${readFileSync(path, "base64")}").buffer;`,
        loader: "js",
      }));
    },
  };
}

/**
 * Whether the importer serves an HTML file as one of Bun's `routes`. Bun then bundles the page's scripts and styles.
 * Such an import gives an object, which would become "[object Object]" in any other use. So in all other cases the file
 * is imported as text.
 */
function isUsedAsPage(specifier: string, source: string): boolean {
  const name = new RegExp(`import\\s+([\\w$]+)\\s+from\\s*["']${RegExp.escape(specifier)}["']`).exec(source)?.[1];
  if (name === undefined) return false;
  const identifier = RegExp.escape(name);
  const asRoute = new RegExp(`["'\`]/[^"'\`]*["'\`]\\s*[:,]\\s*${identifier}\\s*[,})\\n]`);
  return (
    (/\b(?:routes|static|Elysia)\b/.test(source) && asRoute.test(source)) ||
    new RegExp(`(?<![\\w$./])${identifier}\\.(?:index|files)\\b`).test(source)
  );
}

function resolvePackage(specifier: string, folder: string): { readonly path: string } | { readonly problem: string } {
  const [, registry, name = "", range, subpath = ""] = PACKAGE_SPECIFIER.exec(specifier) ?? [];
  if (registry === undefined) return { problem: `'${specifier}' does not name a package` };
  const command = `\`${registry === "npm" ? "npm install" : "npx jsr add"} ${name}${range === undefined ? "" : `@${range}`}\``;
  // JSR's packages are installed under their own name, or under the one that they have in its npm registry.
  const names = registry === "npm" ? [name] : [`@jsr/${name.slice(1).replace("/", "__")}`, name];
  for (const installedName of names) {
    const version = installedVersion(installedName, folder);
    if (version === undefined) continue;
    // a range that starts with a letter is a tag, such as `latest`
    if (range !== undefined && !/^[a-z]/i.test(range) && !Bun.semver.satisfies(version, range))
      return { problem: `'${specifier}' does not allow the installed version ${version}: run ${command}` };
    try {
      return { path: Bun.resolveSync(`${installedName}${subpath}`, folder) };
    } catch {
      return { problem: `${name} ${version} does not export '.${subpath}'` };
    }
  }
  return { problem: `'${specifier}' is not installed, and davit downloads no packages: run ${command}` };
}

function installedVersion(name: string, folder: string): string | undefined {
  const path = join(folder, "node_modules", name, "package.json");
  if (existsSync(path)) return (JSON.parse(readFileSync(path, "utf8")) as { readonly version?: string }).version ?? "";
  return folder === dirname(folder) ? undefined : installedVersion(name, dirname(folder));
}

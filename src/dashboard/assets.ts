// Bundles the dashboard's static files from page/. When davit runs from source, the files are bundled when the
// dashboard starts. For the binary, scripts/build.ts replaces this module with the bundled result.

import { basename, join } from "node:path";

/** The static files by URL path. `gzip` is the compressed content in base64. */
export type Assets = Readonly<Record<string, { readonly type: string; readonly gzip: string }>>;

const PAGE_DIR = join(import.meta.dirname, "page");
const BUNDLED_FILES = [
  "main.tsx",
  "terminal/terminal-frame.ts",
  "style.css",
  "components/graphs.css",
  "terminal/terminal.css",
];
const COPIED_FILES = ["index.html", "terminal/terminal.html", "icon.svg"];

export async function loadAssets(): Promise<Assets> {
  return (await bundlePage()).assets;
}

/** Bundles the page. `inputs` lists the bundled source files, for the list of licenses. */
export async function bundlePage(): Promise<{ readonly assets: Assets; readonly inputs: readonly string[] }> {
  const { outputs, metafile } = await Bun.build({
    entrypoints: BUNDLED_FILES.map((name) => join(PAGE_DIR, name)),
    // All files are served from one folder.
    naming: { entry: "[name].[ext]" },
    target: "browser",
    minify: true,
    splitting: true,
    metafile: true,
    jsx: { runtime: "automatic", importSource: "preact", development: false },
    define: { "process.env.NODE_ENV": '"production"' },
  });
  const entries = await Promise.all([
    ...outputs.map((output) => toAssetEntry(basename(output.path), output)),
    ...COPIED_FILES.map((name) => toAssetEntry(basename(name), Bun.file(join(PAGE_DIR, name)))),
  ]);
  return { assets: Object.fromEntries(entries), inputs: Object.keys(metafile?.inputs ?? {}) };
}

async function toAssetEntry(name: string, blob: Blob): Promise<readonly [string, Assets[string]]> {
  const gzip = Buffer.from(Bun.gzipSync(await blob.arrayBuffer(), { level: 9 })).toString("base64");
  return [`/${name}`, { type: blob.type, gzip }];
}

// Builds dist/: davit for Linux on x64 (no AVX2 needed) and arm64, the CLI for macOS, SHA256SUMS and the licenses. The
// build is reproducible and skips targets whose inputs have not changed. Bun downloads the runtimes of other platforms
// from the npm registry, outside the lockfile, so bun-runtimes.json pins their hashes. Usage: bun scripts/build.ts
// [--target linux-x64]… [--out DIR]

import { createHash, getCiphers } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { chmod, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { isBuiltin } from "node:module";
import { homedir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type Assets, bundlePage } from "#dashboard/assets.ts";
import pinned from "./bun-runtimes.json" with { type: "json" };
import { renderLicenses } from "./licenses.ts";

const ROOT = join(import.meta.dirname, "..");
/** Workers are separate entry points, because they are started by these paths inside the binary. */
const ENTRIES = ["src/main.ts", "workers/store/main.ts", "workers/compose/main.ts", "workers/function/watchdog.ts"];
const INPUT_FOLDERS = ["src", "workers", "migrations", "docs"];
const INPUT_FILES = [
  "package.json",
  "package-lock.json",
  "tsconfig.json",
  "scripts/build.ts",
  "scripts/bun-runtimes.json",
  "scripts/licenses.ts",
];

/** A Bun executable loads these files of the current folder by default. They belong to the user's project, not to davit. */
const AUTOLOAD = {
  autoloadDotenv: false,
  autoloadBunfig: false,
  autoloadTsconfig: false,
  // Without this, a function could not import the packages that come along as files.
  autoloadPackageJson: true,
};

/** Leaves out the native modules of ssh2, which are not built. ssh2 catches the import error and works without them. */
const withoutNativeParts: Bun.BunPlugin = {
  name: "without native parts",
  setup(builder) {
    const filter = /^cpu-features$|\/sshcrypto\.node$/;
    builder.onResolve({ filter }, ({ path }) => ({ path, namespace: "left-out" }));
    builder.onLoad({ filter: /./, namespace: "left-out" }, ({ path }) => ({
      contents: `throw new Error("${path} is not part of davit")`,
      loader: "js",
    }));
  },
};

/**
 * Leaves out ssh2's WebAssembly for the cipher chacha20-poly1305, as long as Bun lacks ChaCha20. ssh2 then never offers
 * that cipher, but would still compile the module on import, which costs each process several MiB.
 */
const withoutUnusableCipher: Bun.BunPlugin = {
  name: "without the unusable cipher",
  setup(builder) {
    if (getCiphers().includes("chacha20")) return;
    builder.onLoad({ filter: /\/ssh2\/lib\/protocol\/crypto\/poly1305\.js$/ }, () => ({
      contents: `const refuse = () => { throw new Error("Poly1305 is not part of davit") };
module.exports = async () => ({ _malloc: () => 0, cwrap: () => refuse });`,
      loader: "js",
    }));
  },
};

/** Embeds the bundled dashboard page, because the binary has no sources to bundle it from. */
function withPage(assets: Assets): Bun.BunPlugin {
  const contents = `export const loadAssets = async () => (${JSON.stringify(assets)});`;
  return {
    name: "with the page of the dashboard",
    setup: (builder) =>
      void builder.onLoad({ filter: /\/src\/dashboard\/assets\.ts$/ }, () => ({ contents, loader: "js" })),
  };
}

type Target = {
  readonly name: string;
  readonly bunTarget: Bun.Build.CompileTarget;
  readonly runtime: string;
  /** A command that signs the binary, whose path is added to it. */
  readonly signer?: readonly string[] | undefined;
};

/**
 * For Intel Macs, Bun leaves the signature of its runtime in the binary, where it is no longer valid. Either program
 * replaces it with an ad-hoc signature. A build works without them, but scripts/package.ts refuses that binary.
 */
function findMacSigner(): readonly string[] | undefined {
  if (process.platform === "darwin") return ["codesign", "--force", "--sign", "-"];
  return Bun.which("llvm-objcopy") === null ? undefined : ["llvm-objcopy"];
}

const TARGETS: readonly Target[] = [
  { name: "linux-x64", bunTarget: "bun-linux-x64", runtime: "bun-linux-x64" },
  { name: "linux-arm64", bunTarget: "bun-linux-arm64", runtime: "bun-linux-aarch64" },
  { name: "darwin-arm64", bunTarget: "bun-darwin-arm64", runtime: "bun-darwin-aarch64" },
  { name: "darwin-x64", bunTarget: "bun-darwin-x64", runtime: "bun-darwin-x64", signer: findMacSigner() },
];

async function main(): Promise<number> {
  const { values } = parseArgs({ options: { target: { type: "string", multiple: true }, out: { type: "string" } } });
  const wanted = values.target ?? TARGETS.map(({ name }) => name);
  const unknown = wanted.filter((name) => !TARGETS.some((target) => target.name === name));
  if (unknown.length > 0) {
    console.error(`build: no target ${unknown.join(", ")}; there are ${TARGETS.map(({ name }) => name).join(", ")}`);
    return 2;
  }
  const out = values.out ?? join(ROOT, "dist");
  await mkdir(out, { recursive: true });
  const inputs = await inputsHash();
  const failed: string[] = [];
  for (const target of TARGETS.filter(({ name }) => wanted.includes(name))) {
    const problem = await build(target, out, [inputs, ...(target.signer ?? [])].join(" "));
    if (problem === undefined) continue;
    failed.push(target.name);
    console.error(`build: ${target.name}: ${problem}`);
  }
  await writeSums(out);
  if (failed.length > 0) console.error(`build: not built: ${failed.join(", ")}`);
  return failed.length === 0 ? 0 : 1;
}

/** Builds one target. Returns an error message on failure. */
async function build(target: Target, out: string, inputs: string): Promise<string | undefined> {
  const path = join(out, `davit-${target.name}`);
  const stamp = join(out, `.davit-${target.name}.inputs`);
  if (existsSync(path) && (await readTextOrEmpty(stamp)) === `${inputs} ${await hashOf(path)}`) {
    console.log(`build: ${target.name} is current`);
    return undefined;
  }
  const started = performance.now();
  // Use a scratch folder: Bun writes source maps next to the binary, although the binary already contains them.
  const scratch = await mkdtemp(join(out, ".build-"));
  try {
    const problem = await compile(target, join(scratch, "davit"), join(out, "LICENSES.txt"));
    if (problem !== undefined) return problem;
    await rename(join(scratch, "davit"), path);
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
  await writeFile(stamp, `${inputs} ${await hashOf(path)}`);
  console.log(`build: ${target.name} in ${((performance.now() - started) / 1000).toFixed(1)} s`);
  return undefined;
}

/** Compiles a target to a path. Returns an error message if that fails or if the result must not be used. */
async function compile(target: Target, unfinished: string, licenses: string): Promise<string | undefined> {
  const isOwnKind = target.name === `${process.platform}-${process.arch}`;
  // Leaves out Bun's own command line, a third of what each host is sent. All APIs stay, which functions rely on.
  const trim = target.name.startsWith("linux-");
  const page = await bundlePage();
  const built = await Bun.build({
    root: ROOT,
    entrypoints: ENTRIES.map((entry) => join(ROOT, entry)),
    target: "bun",
    format: "esm",
    minify: true,
    sourcemap: "inline",
    // With splitting, each role loads only its own chunks. Bytecode is generated only for this machine's platform.
    splitting: true,
    bytecode: isOwnKind,
    compile: { target: target.bunTarget, outfile: unfinished, trim, ...AUTOLOAD },
    // Otherwise packages that use these variables would embed the build path, and the build would not be reproducible.
    define: { __dirname: '"/davit"', __filename: '"/davit/davit.js"' },
    plugins: [withoutNativeParts, withoutUnusableCipher, withPage(page.assets)],
    metafile: true,
    throw: false,
  });
  if (!built.success || !existsSync(unfinished)) {
    const said = built.logs.map(String).join("\n");
    return existsSync(runtimePath(target))
      ? said
      : `its runtime (${runtimeName(target)}) could not be fetched from the npm registry: ${said}`;
  }
  const outside = externalImports(built.metafile);
  if (outside.length > 0) return `these imports would be looked up in the user's folder: ${outside.join(", ")}`;
  const signed = target.signer && Bun.spawnSync([...target.signer, unfinished]);
  if (signed?.success === false) return `${target.signer?.[0]} could not sign it: ${signed.stderr.toString()}`;
  await chmod(unfinished, 0o755);
  await writeFile(licenses, await renderLicenses(ROOT, [...Object.keys(built.metafile?.inputs ?? {}), ...page.inputs]));
  return await checkRuntime(target);
}

/**
 * Returns the modules that the binary would import at run time. Bun would look them up in node_modules of the current
 * folder and its parents, and run whatever it finds there.
 */
function externalImports(metafile: Bun.BuildMetafile | undefined): readonly string[] {
  if (metafile === undefined) return ["unknown: Bun wrote no list of imports"];
  const imports = Object.values(metafile.inputs).flatMap((input) => input.imports);
  // Relative imports are bundled, or were dropped as unused.
  const outside = imports.filter(
    ({ path, external }) => external === true && !/^\.|^bun:/.test(path) && !isBuiltin(path),
  );
  return [...new Set(outside.map(({ path }) => path))];
}

function runtimeName(target: Target): string {
  return `${target.runtime}-v${pinned.version}`;
}

function runtimePath(target: Target): string {
  const cache =
    process.env["BUN_INSTALL_CACHE_DIR"] ??
    join(process.env["BUN_INSTALL"] ?? join(homedir(), ".bun"), "install", "cache");
  return join(cache, runtimeName(target));
}

/**
 * Checks the Bun version and the hash of the runtime in Bun's cache, and returns an error message on a mismatch. There
 * is no cached runtime if Bun compiled with its own executable.
 */
async function checkRuntime(target: Target): Promise<string | undefined> {
  if (Bun.version !== pinned.version)
    return `Bun ${Bun.version} runs, hashes are pinned for ${pinned.version}: run npm ci, or pin anew`;
  const path = runtimePath(target);
  if (!existsSync(path)) return undefined;
  const runtimes: Readonly<Record<string, string>> = pinned.sha256;
  const expected = runtimes[target.runtime];
  const actual = await hashOf(path);
  if (actual === expected) return undefined;
  return `${path} has the hash ${actual}, expected ${expected ?? "none: it is not pinned"}; delete it and build again`;
}

async function inputsHash(): Promise<string> {
  const hash = createHash("sha256");
  // an npm package has no lockfile
  const files = INPUT_FILES.filter((file) => existsSync(join(ROOT, file)));
  for (const folder of INPUT_FOLDERS) {
    const entries = await readdir(join(ROOT, folder), { recursive: true, withFileTypes: true });
    for (const entry of entries)
      if (entry.isFile()) files.push(join(entry.parentPath, entry.name).slice(ROOT.length + 1));
  }
  for (const file of files.sort())
    hash
      .update(`${file}\0`)
      .update(await readFile(join(ROOT, file)))
      .update("\0");
  return hash.digest("hex");
}

async function hashOf(path: string): Promise<string> {
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path)) hash.update(chunk);
  return hash.digest("hex");
}

async function readTextOrEmpty(path: string): Promise<string> {
  return existsSync(path) ? await readFile(path, "utf8") : "";
}

/** Writes SHA256SUMS for all binaries in the folder. install.sh verifies it. */
async function writeSums(out: string): Promise<void> {
  const names = (await readdir(out)).filter((name) => TARGETS.some((target) => name === `davit-${target.name}`)).sort();
  const lines = await Promise.all(names.map(async (name) => `${await hashOf(join(out, name))}  ${name}\n`));
  await writeFile(join(out, "SHA256SUMS"), lines.join(""));
}

process.exitCode = await main();

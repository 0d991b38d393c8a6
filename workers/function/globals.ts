// Adapts global objects before a serverless function loads, so that code for other runtimes works as it does there.

import { readdirSync, readFileSync } from "node:fs";
import { RUNTIME_GLOBAL, type WorkerSettings } from "#core/model/functions/function.ts";
import type { CallContext } from "./bundle.ts";
import { DENO } from "./deno.ts";
import { overrideProperties } from "./own-servers.ts";
import { assetsBinding } from "./static-folder.ts";

/** The encodings that Bun's `fetch` decodes. */
const DECODED_ENCODINGS = /^(?:gzip|deflate|br|zstd)$/i;
/** A cache may drop an entry at any time, so one that keeps nothing is correct. */
const EMPTY_CACHE = { match: async () => undefined, put: async () => undefined, delete: async () => false };

/** Returns the variables for the `env` argument of handlers. */
export function readVariables(worker: WorkerSettings | undefined): object {
  const parsed = (worker?.jsonVariables ?? []).map((name) => [name, JSON.parse(process.env[name] ?? "null")]);
  return { ...process.env, ...assetsBinding(process.env), ...Object.fromEntries(parsed) };
}

export function installGlobals(folder: string, worker: WorkerSettings | undefined, { waitUntil }: CallContext): void {
  const wasmFiles = new Map(
    readdirSync(folder)
      .filter((name) => name.endsWith(".wasm"))
      .map((name): [unknown, string] => [`./${name}`, `${folder}/${name}`]),
  );
  adaptFetch(wasmFiles);
  if (wasmFiles.size > 0) adaptWebAssembly(wasmFiles);
  overrideProperties(globalThis, { [RUNTIME_GLOBAL]: { Deno: DENO, env: readVariables(worker), waitUntil } });
  // `waitUntil` of @vercel/functions and `after` of Next.js look here, and drop the work if they find nothing.
  Reflect.set(globalThis, Symbol.for("@vercel/request-context"), { get: () => ({ waitUntil }) });
  if (worker !== undefined)
    overrideProperties(globalThis, { caches: { default: EMPTY_CACHE, open: async () => EMPTY_CACHE } });
}

/**
 * `fetch` decodes a compressed body but keeps the headers that describe it. A client could not read such a response if
 * the function passed it on, so these headers are removed.
 */
function adaptFetch(wasmFiles: ReadonlyMap<unknown, string>): void {
  globalThis.fetch = new Proxy(fetch, {
    apply: async (original, _, args: Parameters<typeof fetch>) => {
      const wasmFile = wasmFiles.get(args[0]);
      if (wasmFile !== undefined)
        return new Response(Bun.file(wasmFile), { headers: { "content-type": "application/wasm" } });
      const response = await original(...args);
      const { headers } = response;
      const method = args[1]?.method ?? (args[0] instanceof Request ? args[0].method : "GET");
      const isDecoded = Reflect.get(args[1] ?? {}, "decompress") !== false && method.toUpperCase() !== "HEAD";
      if (isDecoded && DECODED_ENCODINGS.test(headers.get("content-encoding") ?? ""))
        for (const name of ["content-encoding", "content-length"]) headers.delete(name);
      return response;
    },
  });
}

/**
 * The import of a .wasm file is its path in Bun, and a compiled module in Cloudflare Workers. To support both, the
 * import stays a path, and the WebAssembly functions that expect a module are changed to accept that path too.
 */
function adaptWebAssembly(wasmFiles: ReadonlyMap<unknown, string>): void {
  const { Module, Instance } = WebAssembly;
  const modules = new Map<string, WebAssembly.Module>();
  const compile = (value: unknown): unknown => {
    const path = wasmFiles.get(value);
    return path === undefined ? value : modules.getOrInsertComputed(path, () => new Module(readFileSync(path)));
  };
  const takingPaths = <Target extends object>(target: Target): Target =>
    new Proxy(target, {
      apply: (original, self, [first, ...rest]) => Reflect.apply(original as never, self, [compile(first), ...rest]),
      construct: (original, [first, ...rest]) =>
        original === Module && wasmFiles.has(first)
          ? (compile(first) as object)
          : Reflect.construct(original as never, [compile(first), ...rest]),
    });
  for (const name of ["imports", "exports"])
    overrideProperties(Module, { [name]: takingPaths(Reflect.get(Module, name) as object) });
  overrideProperties(WebAssembly, {
    instantiate: takingPaths(WebAssembly.instantiate),
    Instance: takingPaths(Instance),
    Module: takingPaths(Module),
  });
}

// Serves a function's assets: types, ETags, ranges, compression, and a fallback page for single-page applications. The
// files never change while the process runs. So they are listed once, and no request becomes a path on the disk.

import { readdirSync } from "node:fs";
import { join, relative } from "node:path";
import { promisify } from "node:util";
import { brotliCompress, constants, gzip } from "node:zlib";
import { isRead } from "./client-request.ts";

const COMPRESSIBLE_TYPE = /^text\/|json|javascript|xml|wasm|font\/[ot]tf/;
/** Smaller files gain nothing, and larger ones would need too much of the function's memory. */
const COMPRESSED_FILE_BYTES = { min: 512, max: 8 * 1024 * 1024 } as const;
const MAX_CACHED_BYTES = 16 * 1024 * 1024;
/** In the order of preference. Brotli's default quality would take seconds for a large script. */
const ENCODERS = {
  br: (bytes: Uint8Array) => promisify(brotliCompress)(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 5 } }),
  gzip: (bytes: Uint8Array) => promisify(gzip)(bytes),
} as const;
type Encoding = keyof typeof ENCODERS;

export class StaticFiles {
  readonly #folder: string;
  readonly #fallback: string | undefined;
  readonly #paths: ReadonlySet<string>;
  readonly #hashes = new Map<string, Promise<string>>();
  readonly #compressed = new Map<string, Promise<Uint8Array<ArrayBuffer>>>();
  #cachedBytes = 0;

  constructor(folder: string, fallback: string | undefined) {
    this.#folder = folder;
    this.#fallback = fallback;
    const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
    this.#paths = new Set(files.map(({ parentPath, name }) => `/${relative(folder, join(parentPath, name))}`));
  }

  /**
   * Answers a request before the function sees it, or returns undefined. As at Cloudflare, only a browser's navigation
   * gets the fallback page here, so that a page's own requests reach the function.
   */
  answer(request: Request): Promise<Response> | Response | undefined {
    return this.#answer(request, request.headers.get("sec-fetch-mode") === "navigate");
  }

  /** Answers every request. This is `env.ASSETS.fetch`. A missing script or picture is not replaced by the fallback. */
  async fetch(request: Request): Promise<Response> {
    if (!isRead(request)) return new Response("Method not allowed\n", { status: 405, headers: { allow: "GET, HEAD" } });
    const isPage =
      request.headers.get("accept")?.includes("text/html") === true || !/\.\w+$/.test(pathOf(request) ?? "");
    const response = await this.#answer(request, isPage);
    if (response !== undefined) return response;
    const page = this.#paths.has("/404.html") ? Bun.file(join(this.#folder, "404.html")) : "Not found\n";
    return new Response(page, { status: 404 });
  }

  #answer(request: Request, mayFallBack: boolean): Promise<Response> | Response | undefined {
    const path = isRead(request) ? pathOf(request) : undefined;
    if (path === undefined) return undefined;
    const candidates = path.endsWith("/") ? [`${path}index.html`] : [path, `${path}.html`];
    const file = candidates.find((candidate) => this.#paths.has(candidate));
    if (file !== undefined) return this.#send(request, file);
    // The page's relative links need the slash.
    if (this.#paths.has(`${path}/index.html`)) {
      const { pathname, search } = new URL(request.url);
      return new Response(null, { status: 307, headers: { location: `${pathname}/${search}` } });
    }
    return mayFallBack && this.#fallback !== undefined ? this.#send(request, `/${this.#fallback}`) : undefined;
  }

  async #send({ headers: requestHeaders }: Request, path: string): Promise<Response> {
    const file = Bun.file(join(this.#folder, path));
    const { size, type } = file;
    const isCompressible =
      COMPRESSIBLE_TYPE.test(type) && size >= COMPRESSED_FILE_BYTES.min && size <= COMPRESSED_FILE_BYTES.max;
    const encoding =
      isCompressible && !requestHeaders.has("range")
        ? chooseEncoding(requestHeaders.get("accept-encoding"))
        : undefined;
    const etag = `"${await this.#hashOf(path)}${encoding === undefined ? "" : `-${encoding}`}"`;
    const validators = {
      etag,
      "cache-control": "public, max-age=0, must-revalidate",
      ...(isCompressible ? { vary: "accept-encoding" } : {}),
    };
    const knownTags = requestHeaders.get("if-none-match")?.split(",") ?? [];
    if (knownTags.some((tag) => [etag, `W/${etag}`, "*"].includes(tag.trim())))
      return new Response(null, { status: 304, headers: validators });
    const headers = {
      ...validators,
      "content-type": type,
      "accept-ranges": "bytes",
      "x-content-type-options": "nosniff",
    };
    if (encoding !== undefined)
      return new Response(await this.#compress(path, encoding), {
        headers: { ...headers, "content-encoding": encoding },
      });
    if (!requestHeaders.has("range")) return new Response(file, { headers });
    const range =
      (requestHeaders.get("if-range") ?? etag) === etag
        ? parseRange(requestHeaders.get("range") ?? "", size)
        : undefined;
    // Bun would apply the range to a body that it recognises as a file.
    if (range === undefined) return new Response(file.stream().pipeThrough(new TransformStream()), { headers });
    if (range.start >= range.end)
      return new Response(null, { status: 416, headers: { "content-range": `bytes */${size}` } });
    return new Response(file.slice(range.start, range.end), {
      status: 206,
      headers: { ...headers, "content-range": `bytes ${range.start}-${range.end - 1}/${size}` },
    });
  }

  /** The ETag comes from the contents, because the file's times differ between nodes. */
  #hashOf(path: string): Promise<string> {
    return memoize(this.#hashes, path, async () => {
      const hasher = new Bun.CryptoHasher("sha256");
      for await (const chunk of Bun.file(join(this.#folder, path)).stream()) hasher.update(chunk);
      return hasher.digest("hex").slice(0, 32);
    });
  }

  #compress(path: string, encoding: Encoding): Promise<Uint8Array<ArrayBuffer>> {
    return memoize(this.#compressed, `${encoding}${path}`, async () => {
      const bytes = new Uint8Array(await ENCODERS[encoding](await Bun.file(join(this.#folder, path)).bytes()));
      this.#cachedBytes += bytes.length;
      if (this.#cachedBytes > MAX_CACHED_BYTES) {
        this.#compressed.clear();
        this.#cachedBytes = 0;
      }
      return bytes;
    });
  }
}

/** Callers at the same time share one computation. A failure is not remembered. */
function memoize<Value>(
  cache: Map<string, Promise<Value>>,
  key: string,
  compute: () => Promise<Value>,
): Promise<Value> {
  const value = cache.get(key) ?? compute();
  if (!cache.has(key)) value.catch(() => cache.delete(key));
  cache.set(key, value);
  return value;
}

function pathOf({ url }: Request): string | undefined {
  try {
    return decodeURIComponent(new URL(url).pathname);
  } catch {
    return undefined;
  }
}

function chooseEncoding(header: string | null): Encoding | undefined {
  const accepted = (header ?? "").split(",").filter((item) => !/;\s*q=0(\.0*)?\s*$/.test(item));
  const names = new Set(accepted.map((item) => item.split(";")[0]?.trim().toLowerCase()));
  return (["br", "gzip"] as const).find((name) => names.has(name));
}

/**
 * `end` is exclusive, and an empty range cannot be satisfied. Returns undefined for a header that is ignored: an invalid
 * one, or one with several ranges.
 */
function parseRange(header: string, size: number): { readonly start: number; readonly end: number } | undefined {
  const [, first = "", last = ""] = /^bytes=(\d*)-(\d*)$/.exec(header) ?? [];
  if (first === "") return last === "" ? undefined : { start: Math.max(0, size - Number(last)), end: size };
  if (last !== "" && Number(last) < Number(first)) return undefined;
  return { start: Number(first), end: last === "" ? size : Math.min(size, Number(last) + 1) };
}

// Serves a function's assets: types, ETags, ranges, compression, and a fallback page for single-page applications. The
// files never change while the process runs. So they are listed once, and no request becomes a path on the disk.

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { promisify } from "node:util";
import { brotliCompress, constants, gzip } from "node:zlib";
import {
  decodeOrUndefined,
  findHeaders,
  findRedirect,
  type HeaderRule,
  parseHeaders,
  parseRedirects,
  type Redirect,
  REDIRECT_STATUSES,
  type RedirectRule,
} from "#core/model/functions/site-rules.ts";
import { isRead } from "./client-request.ts";
import { findImmutable } from "./hashed-names.ts";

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

/** Returns the files of a folder by the paths of their URLs. */
export function listFiles(folder: string, urlPath = "/"): ReadonlyMap<string, string> {
  const entries = existsSync(folder) ? readdirSync(folder, { recursive: true, withFileTypes: true }) : [];
  const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
  return new Map(files.map((file) => [`${urlPath}${relative(folder, file)}`, file]));
}

export class StaticFiles {
  readonly #fallback: string | undefined;
  readonly #files: Map<string, string>;
  readonly #immutable: ReadonlySet<string>;
  readonly #redirects: readonly RedirectRule[];
  readonly #headers: readonly HeaderRule[];
  readonly #hashes = new Map<string, Promise<string>>();
  readonly #compressed = new Map<string, Promise<Uint8Array<ArrayBuffer>>>();
  #cachedBytes = 0;

  /** `files` is a result of `listFiles`. */
  constructor(
    files: ReadonlyMap<string, string>,
    fallback: string | undefined,
    immutable = findImmutable(files.keys()),
  ) {
    this.#fallback = fallback;
    this.#files = new Map(files);
    this.#immutable = immutable;
    const takeRules = (path: string): string =>
      this.#files.delete(path) ? readFileSync(files.get(path) ?? "", "utf8") : "";
    this.#redirects = parseRedirects(takeRules("/_redirects")).rules;
    this.#headers = parseHeaders(takeRules("/_headers")).rules;
  }

  /**
   * Answers a request before the function sees it, or returns undefined. As at Cloudflare, only a browser's navigation
   * gets the fallback page here, so that a page's own requests reach the function.
   */
  answer(request: Request): Promise<Response> | undefined {
    const mayFallBack = this.#fallback !== undefined && request.headers.get("sec-fetch-mode") === "navigate";
    const response = isRead(request) ? this.#answer(request, { mayFallBack, mayRewrite: mayFallBack }) : undefined;
    return response && this.#withHeaders(request, response);
  }

  /** Answers every request. This is `env.ASSETS.fetch`. A missing script or picture is not replaced by the fallback. */
  async fetch(request: Request): Promise<Response> {
    if (!isRead(request)) return new Response("Method not allowed\n", { status: 405, headers: { allow: "GET, HEAD" } });
    const mayFallBack =
      request.headers.get("accept")?.includes("text/html") === true || !/\.\w+$/.test(decodePath(request) ?? "");
    const response =
      this.#answer(request, { mayFallBack, mayRewrite: true }) ??
      new Response(this.#files.has("/404.html") ? this.#open("/404.html") : "Not found\n", { status: 404 });
    return await this.#withHeaders(request, response);
  }

  #answer(
    request: Request,
    { mayFallBack, mayRewrite }: { readonly mayFallBack: boolean; readonly mayRewrite: boolean },
  ): Promise<Response> | Response | undefined {
    const path = decodePath(request);
    if (path === undefined) return undefined;
    const { hostname: host, pathname, search } = new URL(request.url);
    const file = this.#find(path);
    const isFolder = this.#files.has(`${path}/index.html`);
    const rule = findRedirect(this.#redirects, { host, path }, file !== undefined || isFolder);
    if (rule !== undefined && REDIRECT_STATUSES.includes(rule.status)) {
      const location = rule.to.includes("?") ? rule.to : rule.to.replace(/(?=#)|$/, () => search);
      return new Response(null, { status: rule.status, headers: { location } });
    }
    if (rule !== undefined) return mayRewrite || rule.isForced ? this.#rewrite(request, rule, mayFallBack) : undefined;
    if (file !== undefined) return this.#send(request, file, this.#immutable.has(file));
    // The page's relative links need the slash.
    if (isFolder) return new Response(null, { status: 307, headers: { location: `${pathname}/${search}` } });
    return mayFallBack && this.#fallback !== undefined ? this.#send(request, `/${this.#fallback}`) : undefined;
  }

  #rewrite(
    request: Request,
    { to, status, isForced }: Redirect,
    isPage: boolean,
  ): Promise<Response> | Response | undefined {
    const path = decodeOrUndefined(to.replace(/[?#].*/, "")) ?? "";
    const file = this.#find(path) ?? this.#find(`${path}/`);
    if (file === undefined) return undefined;
    if (status !== 200) return new Response(this.#open(file), { status });
    const wantsPage = isPage || isForced || decodePath(request)?.endsWith(".html") === true;
    return wantsPage || !file.endsWith(".html") ? this.#send(request, file) : undefined;
  }

  #find(path: string): string | undefined {
    const candidates = path.endsWith("/") ? [`${path}index.html`] : [path, `${path}.html`];
    return candidates.find((candidate) => this.#files.has(candidate));
  }

  #open(path: string): Bun.BunFile {
    return Bun.file(this.#files.get(path) ?? "");
  }

  async #withHeaders(request: Request, answer: Promise<Response> | Response): Promise<Response> {
    const response = await answer;
    if (this.#headers.length === 0) return response;
    const address = { host: URL.parse(request.url)?.hostname ?? "", path: decodePath(request) ?? "" };
    for (const [name, value] of findHeaders(this.#headers, address))
      if (value === undefined) response.headers.delete(name);
      // A file that is missing now must not stay missing in a cache.
      else if (name !== "cache-control" || response.status < 400) response.headers.set(name, value);
    return response;
  }

  async #send({ headers: requestHeaders }: Request, path: string, isImmutable = false): Promise<Response> {
    const file = this.#open(path);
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
      "cache-control": isImmutable ? "public, max-age=31536000, immutable" : "public, max-age=0, must-revalidate",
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
      for await (const chunk of this.#open(path).stream()) hasher.update(chunk);
      return hasher.digest("hex").slice(0, 32);
    });
  }

  #compress(path: string, encoding: Encoding): Promise<Uint8Array<ArrayBuffer>> {
    return memoize(this.#compressed, `${encoding}${path}`, async () => {
      const bytes = new Uint8Array(await ENCODERS[encoding](await this.#open(path).bytes()));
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

export function decodePath({ url }: Request): string | undefined {
  const path = URL.parse(url)?.pathname;
  return path === undefined ? undefined : decodeOrUndefined(path);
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

// Gives an exported `(req, res)` function the helpers that Vercel adds to a request and a response of node:http, such
// as `req.query` and `res.json`. The helpers are on a prototype, so a framework that sets its own prototype replaces them.

import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { parse as parseQuery } from "node:querystring";

type ParseBody = (bytes: Buffer) => unknown;

const BODY_PARSERS: ReadonlyMap<string, ParseBody> = new Map<string, ParseBody>([
  ["application/json", (bytes) => (bytes.length === 0 ? {} : JSON.parse(bytes.toString()))],
  ["application/x-www-form-urlencoded", (bytes) => parseQuery(bytes.toString())],
  ["application/octet-stream", (bytes) => bytes],
  ["text/plain", (bytes) => bytes.toString()],
]);

/** The new listener returns a promise, which rejects if the program fails. */
export function withVercelHelpers(listener: RequestListener): (...args: Parameters<RequestListener>) => unknown {
  return async (request, response) => {
    const { url = "", headers } = request;
    const [type = ""] = (headers["content-type"] ?? "").toLowerCase().split(";");
    const parseBody = BODY_PARSERS.get(type.trim());
    const bytes = parseBody === undefined ? Buffer.alloc(0) : await copyBody(request);
    addLazyProperties(request, {
      query: () => parseQuery(/\?(.*)/s.exec(url)?.[1] ?? ""),
      cookies: () => Object.fromEntries(new Bun.CookieMap(headers.cookie ?? "")),
      body: () => (type === "" ? "" : parseBody?.(bytes)),
    });
    Object.setPrototypeOf(response, Object.setPrototypeOf(responseHelpers(response), Object.getPrototypeOf(response)));
    return listener(request, response);
  };
}

/** Waits for the whole body, and leaves it in the request's buffer, because a program may read the stream itself. */
function copyBody(request: IncomingMessage): Promise<Buffer> {
  const { promise, resolve } = Promise.withResolvers<Buffer>();
  const chunks: Buffer[] = [];
  request.on("readable", function collect() {
    // Reading the last bytes would end the stream, unless they are put back in the same turn of the event loop.
    while (request.readableLength > 0) chunks.push(request.read() as Buffer);
    if (!request.complete) return void request.read(0);
    request.off("readable", collect);
    const bytes = Buffer.concat(chunks);
    if (bytes.length > 0) request.unshift(bytes);
    resolve(bytes);
  });
  return promise;
}

/** Each value is computed at its first use, so invalid JSON fails only a program that reads `body`. */
function addLazyProperties(request: IncomingMessage, getters: Readonly<Record<string, () => unknown>>): void {
  const prototype = Object.create(Object.getPrototypeOf(request) as object) as object;
  for (const [name, compute] of Object.entries(getters)) {
    const set = (value: unknown): unknown => {
      Object.defineProperty(request, name, { value, writable: true, configurable: true, enumerable: true });
      return value;
    };
    Object.defineProperty(prototype, name, { get: () => set(compute()), set });
  }
  Object.setPrototypeOf(request, prototype);
}

function responseHelpers(response: ServerResponse): object {
  const endAs = (defaultType: string, body: string | Buffer | undefined): ServerResponse => {
    if (!response.hasHeader("content-type")) response.setHeader("content-type", defaultType);
    return response.end(body);
  };
  const json = (value: unknown): ServerResponse => endAs("application/json; charset=utf-8", JSON.stringify(value));
  return {
    json,
    status: (statusCode: number) => Object.assign(response, { statusCode }),
    send(body: unknown) {
      if (body === undefined || body === null) return response.end();
      if (typeof body === "string") return endAs("text/html; charset=utf-8", body);
      return Buffer.isBuffer(body) ? endAs("application/octet-stream", body) : json(body);
    },
    redirect: (first: string | number, location = String(first)) =>
      response.writeHead(typeof first === "number" ? first : 307, { location }).end(),
  };
}

// Gives a serverless function the client's original URL and address. The ingress terminates TLS and opens its own
// connection, so the function's server would otherwise see an http: URL and the address of a node.

import { isIP, isIPv4 } from "node:net";
import { contains, parseCidr, parseIpv4 } from "#core/base/ip-address.ts";

/** Maps each rebuilt request to the original one, because Bun's server methods accept only the original. */
const originalRequests = new WeakMap<Request, Request>();

/**
 * Returns the request with the URL that the client used, which links and redirects need. A new Request is built, so
 * that its clones have that URL too. `replacementBody` takes the place of the request's body.
 */
export function withClientUrl(request: Request, replacementBody?: ReadableStream): Request {
  const isHttps = request.headers.get("x-forwarded-proto") === "https";
  if (!isHttps && replacementBody === undefined) return request;
  const { url, method, headers } = request;
  const clientUrl = isHttps ? url.replace(/^http:/, "https:") : url;
  const body = isRead(request) ? null : (replacementBody ?? request.body);
  // A plain copy is much faster, but would keep a second copy of a body in memory.
  const clientRequest = new Request(
    clientUrl,
    request.body === null ? request : { method, headers, body, signal: request.signal },
  );
  // Bun adds these properties to the requests of `routes`.
  if ("params" in request)
    for (const name of ["params", "cookies"])
      Object.defineProperty(clientRequest, name, { configurable: true, get: () => Reflect.get(request, name) });
  originalRequests.set(clientRequest, request);
  return clientRequest;
}

export function isRead({ method }: Request): boolean {
  return method === "GET" || method === "HEAD";
}

export function originalRequestOf(request: Request): Request {
  return originalRequests.get(request) ?? request;
}

/**
 * Returns the client's address. `peer` is the other end of the connection. X-Forwarded-For is trusted only if the peer
 * is a node, because anyone else could forge it. The port is then 0, because the ingress does not forward it.
 */
export function clientAddressOf(
  forwardedFor: string | null | undefined,
  peer: Bun.SocketAddress | null,
  addressPool: string | undefined,
): Bun.SocketAddress | null {
  const address = forwardedFor ?? "";
  if (peer === null || isIP(address) === 0 || !isNodeAddress(peer.address, addressPool)) return peer;
  return { address, family: isIPv4(address) ? "IPv4" : "IPv6", port: 0 };
}

/** Node addresses are those in the pool's first /24, and the first address (.1) of every other /24. */
function isNodeAddress(address: string, addressPool: string | undefined): boolean {
  const pool = addressPool ? parseCidr(addressPool) : undefined;
  if (pool === undefined || !contains(pool, address)) return false;
  const offset = (parseIpv4(address) ?? 0) - pool.base;
  return offset < 256 || offset % 256 === 1;
}

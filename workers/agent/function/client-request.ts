// Shows a function each request as the client made it. The ingress terminates TLS and opens its own connection, so the
// server sees an http: URL and the address of a node.

import { isIP, isIPv4 } from "node:net";
import { parseCidr } from "../../../src/core/model/subnets.ts";

/** The server's own request for each request that was rebuilt. Bun's server methods accept only their own. */
const serverRequests = new WeakMap<Request, Request>();

/** Returns the request with the URL that the client used, which links and redirects need. Copies of it keep that URL. */
export function withClientUrl(request: Request): Request {
  const { url, method, headers, signal } = request;
  if (headers.get("x-forwarded-proto") !== "https") return request;
  const body = method === "GET" || method === "HEAD" ? null : request.body;
  const clientRequest = new Request(url.replace(/^http:/, "https:"), { method, headers, body, signal });
  serverRequests.set(clientRequest, request);
  return clientRequest;
}

export function serverRequestOf(request: Request): Request {
  return serverRequests.get(request) ?? request;
}

/**
 * Returns the client's address, given the other end of the connection. X-Forwarded-For counts only from a node, because
 * a client of a published port or another container could forge it. The ingress does not pass on the client's port.
 */
export function clientAddressOf(
  request: Request,
  peer: Bun.SocketAddress | null,
  addressPool: string | undefined,
): Bun.SocketAddress | null {
  const address = request.headers.get("x-forwarded-for") ?? "";
  if (peer === null || isIP(address) === 0 || !isNodeAddress(peer.address, addressPool)) return peer;
  return { address, family: isIPv4(address) ? "IPv4" : "IPv6", port: 0 };
}

/** A node has an address in the pool's first /24, and the first address of its own /24. */
function isNodeAddress(address: string, addressPool: string | undefined): boolean {
  if (!addressPool || !isIPv4(address)) return false;
  const pool = parseCidr(addressPool);
  const offset = address.split(".").reduce((sum, byte) => sum * 256 + Number(byte), 0) - pool.base;
  return offset >= 0 && offset < 2 ** (32 - pool.bits) && (offset < 256 || offset % 256 === 1);
}

// Parses the address at which other nodes reach a node for the mesh (the network between nodes), such as "203.0.113.7"
// or "n2.example.com:51821". Pure.

import { DavitError } from "../../base/errors.ts";
import { isIpv4, isIpv6, withBrackets, withoutBrackets } from "../../base/ip-address.ts";

export type MeshEndpoint = { readonly host: string; readonly port?: number };

const HOST_PATTERN = /^(?=.{1,253}$)[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?$/;

/** Parses HOST or HOST:PORT. An IPv6 address needs brackets before a port. Throws `invalid_input`. */
export function parseMeshEndpoint(text: string): MeshEndpoint {
  const match = /^([^:\s[]+|\[[^\]]*:[^\]]*\])(?::(\d{1,5}))?$/.exec(withBrackets(text));
  const [host, port] = [withoutBrackets(match?.[1] ?? ""), match?.[2]];
  const endpoint = { host, ...(port === undefined ? {} : { port: Number(port) }) };
  const problem = match === null ? `'${text}' is not an IP address or a name` : meshEndpointProblem(endpoint);
  if (problem === undefined) return endpoint;
  throw new DavitError("invalid_input", `invalid endpoint: ${problem}`, {
    hint: "write HOST or HOST:PORT, such as 203.0.113.7, n2.example.com:51821 or [2001:db8::7]:51821",
  });
}

export function formatMeshEndpoint({ host, port }: MeshEndpoint): string {
  return port === undefined ? host : `${withBrackets(host)}:${port}`;
}

/** Returns an error message if the endpoint is invalid, otherwise undefined. */
export function meshEndpointProblem({ host, port }: MeshEndpoint): string | undefined {
  if (!HOST_PATTERN.test(host) && !isIpv6(host)) return `'${host.slice(0, 80)}' is not an IP address or a name`;
  if (/^[\d.]+$/.test(host) && !isIpv4(host)) return `'${host}' is not an IPv4 address`;
  if (port !== undefined && !(Number.isSafeInteger(port) && port >= 1 && port <= 65_535))
    return `port ${port} is not from 1 to 65535`;
  return undefined;
}

/** Returns an error message if other nodes cannot use this host address. Only WireGuard runs over IPv6. */
export function unencryptedHostProblem(host: string): string | undefined {
  return isIpv6(host)
    ? `${host} is an IPv6 address, but nodes without encryption connect to each other with IPv4`
    : undefined;
}

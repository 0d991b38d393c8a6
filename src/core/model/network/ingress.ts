// Validates and inspects ingress routes, which map a host and path to a port of a service's containers. Routes are not
// part of the task template, so a changed route replaces no task. Absent options have their default value. Pure.

import type { IngressOptions, IngressSpec } from "#contract/services/ingress-spec.ts";
import { isAddressOrNetwork, overlaps } from "../../base/ip-address.ts";

export type { IngressOptions, IngressSpec, IngressTls } from "#contract/services/ingress-spec.ts";

/** The load balancers that may name their clients: with the PROXY protocol, or else in HTTP headers. */
export type TrustedProxies = {
  readonly addresses: readonly string[];
  readonly proxyProtocol: boolean;
  /** Only in the routes: the nodes within the trusted networks. Containers connect from these addresses. */
  readonly except?: readonly string[];
};

export const DEFAULT_RESPONSE_TIMEOUT_MS = 60_000;
export const DEFAULT_TUNNEL_TIMEOUT_MS = 3_600_000;
/** Statuses that the proxy generates itself. Each can have a custom error page. */
export const ERROR_PAGE_STATUSES: readonly string[] = ["400", "403", "408", "413", "429", "500", "502", "503", "504"];
/**
 * The maximum size of an error or maintenance page. Pages are embedded in the proxy's configuration, so larger content
 * such as a logo must be served elsewhere.
 */
const MAX_PAGE_CHARS = 8_192;
/** The proxy refuses a page that does not fit into its buffer of 16 KiB, together with the headers. */
const MAX_PAGE_BYTES = 15_000;
export const MAX_ROUTES_PER_SERVICE = 100;

const MAX_HOST_LENGTH = 253;
const HOST_LABEL_PATTERN = /^(?!-)[a-z0-9-]{1,63}(?<!-)$/;
/**
 * Matches a literal request path without a query. Percent escapes are not allowed, because they could be decoded twice.
 * `DOT_SEGMENT` finds the segments `.` and `..`.
 */
const PATH_PATTERN = /^(\/[A-Za-z0-9._~!$&()+,;=:@-]+)+$|^\/$/;
const DOT_SEGMENT = /(^|\/)\.{1,2}(\/|$)/;
/** Names for which no public CA may issue a certificate (RFC 2606, 6761, 6762, 8375, and the reserved `internal`). */
const PRIVATE_DOMAIN = /(^|\.)(localhost|local|internal|intranet|lan|home\.arpa|test|example|invalid|onion)$/;

/** Returns an error message if the host name is invalid, otherwise undefined. */
export function hostNameError(host: string): string | undefined {
  const truncated = host.length > 60 ? `${host.slice(0, 60)}…` : host;
  if (host === "") return "is empty: write shop.example.com";
  if (host.length > MAX_HOST_LENGTH)
    return `'${truncated}' has ${host.length} characters: a host name has at most ${MAX_HOST_LENGTH}`;
  if (/^\[?[0-9a-f]*:[0-9a-f:.]*\]?$/i.test(host))
    return `'${truncated}' is an IPv6 address: a route needs a host name`;
  if (/^\d+(\.\d+){3}$/.test(host)) return `'${truncated}' is an IP address: a route needs a host name`;
  const urlHost = /^[a-z]+:\/\/([^/:]+)/i.exec(host)?.[1];
  if (urlHost !== undefined) return `'${truncated}' is a URL: write the host name alone, ${urlHost.toLowerCase()}`;
  if (host.includes("/")) return `'${truncated}' contains a path: move it to the key 'path'`;
  if (host.includes(":")) return `'${truncated}' has a port: ingress answers on 80 and 443; write the name alone`;
  if (host !== host.toLowerCase()) return `'${truncated}' has capital letters: write ${truncated.toLowerCase()}`;
  const labels = host.replace(/^\*\./, "").split(".");
  if (
    host.includes("*") &&
    (!host.startsWith("*.") || labels.length < 2 || labels.some((label) => label.includes("*")))
  )
    return `'${truncated}' has a * that is not exactly the first label: write *.example.com`;
  if (!labels.every((label) => HOST_LABEL_PATTERN.test(label)))
    return `'${truncated}' is not a host name: labels of a–z, 0–9 and -, at most 63 each, separated by dots`;
  return undefined;
}

/** Returns an error message if the path is invalid, otherwise undefined. */
export function pathProblem(path: string): string | undefined {
  const truncated = path.length > 60 ? `${path.slice(0, 60)}…` : path;
  if (path.length > 1_024) return `'${truncated}' has ${path.length} characters: at most 1024`;
  if (!path.startsWith("/")) return `'${truncated}' must begin with /`;
  if (DOT_SEGMENT.test(path)) return `'${truncated}' has a '.' or '..' segment: write the resolved path`;
  return PATH_PATTERN.test(path)
    ? undefined
    : `'${truncated}' is not a valid path: use letters, digits and -._~!$&()+,;=:@ without a query`;
}

/** HAProxy compares an IPv4 client with IPv6 networks as an address in this network. */
export const IPV4_MAPPED_NETWORK = "::ffff:0:0/96";
const HEADER_NAME = /^[A-Za-z0-9_-]{1,128}$/;
/** Headers that the proxy depends on, so users may not set them. */
const RESERVED_HEADERS = /^(host|connection|content-length|transfer-encoding|upgrade|te|trailer)$/i;
/** A password hash from crypt(3), such as $5$, $6$, $y$ or $2b$. Plain passwords do not match. */
export const CRYPT_HASH = /^\$[0-9a-z]{1,2}\$[^\s:\p{Cc}]{8,200}$/u;
const USER_NAME = /^[^\s:'\p{Cc}]{1,64}$/u;
// eslint-disable-next-line no-control-regex -- the pattern must match control characters
const CONTROL_CHARACTER = /[\u0000-\u0008\u000a-\u001f\u007f]/;

const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
/** The maximum tunnel timeout. The proxy stores timeouts as 31-bit milliseconds. */
const MAX_TUNNEL_TIMEOUT_MS = 24 * DAY_MS;

/** Returns an error message for each invalid option of a route. */
export function optionsProblems(options: IngressOptions): readonly string[] {
  return [
    ...addressProblems("allow", options.allow),
    ...addressProblems("deny", options.deny),
    ...headerProblems("request_headers", options.requestHeaders),
    ...headerProblems("response_headers", options.responseHeaders),
    ...(options.users ?? []).flatMap(({ name, hash }) =>
      USER_NAME.test(name) && CRYPT_HASH.test(hash)
        ? []
        : [
            `users: '${name}' must be NAME:HASH, with a hash from \`openssl passwd -6\` (in Compose files, write each $ twice)`,
          ],
    ),
    ...durationProblems("timeout", options.responseTimeoutMs, 10, DAY_MS),
    ...durationProblems("tunnel_timeout", options.tunnelTimeoutMs, 10, MAX_TUNNEL_TIMEOUT_MS),
    ...durationProblems("rate_limit.per", options.rateLimit?.perMs, 100, DAY_MS),
    ...rangeProblems("rate_limit.requests", options.rateLimit?.requests, 1, 1_000_000),
    ...rangeProblems("max_body", options.maxBodyBytes, 0, Number.MAX_SAFE_INTEGER),
    ...pageProblems(options),
  ];
}

/** Returns an error message if the route redirects to something that is not another host name. */
export function redirectProblems({ host, redirectTo }: IngressSpec): readonly string[] {
  if (redirectTo === undefined) return [];
  if (redirectTo === host) return [`${host} would redirect to itself: list only other host names`];
  if (redirectTo.startsWith("*"))
    return ["a redirect cannot lead to a wildcard: move it to a route with one host name"];
  return [hostNameError(redirectTo) ?? []].flat();
}

/**
 * The options allowed for TCP routes, which are routed by SNI. All other options apply to HTTP requests, and the proxy
 * does not parse requests on a TCP route.
 */
const TCP_OPTIONS: ReadonlySet<string> = new Set([
  "protocol",
  "allow",
  "deny",
  "tunnelTimeoutMs",
] satisfies readonly (keyof IngressOptions)[]);

/** Returns an error message for each setting that a TCP route (routed by SNI) cannot have. */
export function tcpProblems(route: IngressSpec): readonly string[] {
  if (route.protocol !== "tcp") return [];
  const unsupported = Object.keys(optionsOf(route)).filter((key) => !TCP_OPTIONS.has(key));
  return [
    ...(route.path === "/" ? [] : ["protocol tcp is routed by host name only: remove the key 'path'"]),
    ...(route.tls === "off" && route.plainHttp !== true
      ? []
      : ["protocol tcp needs the containers to handle TLS: remove the keys 'tls' and 'http'"]),
    ...unsupported.map((key) => `protocol tcp is not possible with '${toComposeKey(key)}': remove that key`),
  ];
}

/** Converts an option's name to its key in Compose files. */
function toComposeKey(key: string): string {
  if (key === "redirectTo") return "redirect_from";
  return key === "responseTimeoutMs"
    ? "timeout"
    : key.replace(/Bytes$/, "").replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

export function addressProblems(key: string, addresses: readonly string[] | undefined): readonly string[] {
  if (addresses !== undefined && (addresses.length === 0 || addresses.length > 200))
    return [`${key}: needs 1 to 200 addresses`];
  return (addresses ?? []).flatMap((text) => {
    const subject = `${key}: '${text.slice(0, 60)}'`;
    if (!isAddressOrNetwork(text))
      return [`${subject} is not an IP address or network: write 10.0.0.7, 10.0.0.0/8 or 2001:db8::/32`];
    return overlaps(text, IPV4_MAPPED_NETWORK)
      ? [
          `${subject} would also match IPv4 clients: write 2000::/3 for all public IPv6 addresses, and 10.0.0.7 for IPv4`,
        ]
      : [];
  });
}

function headerProblems(key: string, headers: Readonly<Record<string, string>> | undefined): readonly string[] {
  return Object.entries(headers ?? {}).flatMap(([name, value]) => {
    if (!HEADER_NAME.test(name)) return [`${key}: '${name.slice(0, 60)}' is not the name of a header`];
    if (RESERVED_HEADERS.test(name)) return [`${key}: davit sets ${name} itself`];
    return CONTROL_CHARACTER.test(value) || value.length > 4_096
      ? [`${key}: ${name} has a value with several lines, or one that is too long`]
      : [];
  });
}

function rangeProblems(key: string, value: number | undefined, min: number, max: number): readonly string[] {
  const isValid = value === undefined || (value >= min && value <= max);
  return isValid ? [] : [`${key}: ${value} is not from ${min} to ${max}`];
}

function durationProblems(key: string, ms: number | undefined, minMs: number, maxMs: number): readonly string[] {
  const isValid = ms === undefined || (ms >= minMs && ms <= maxMs);
  return isValid ? [] : [`${key}: must be from ${minMs}ms to ${maxMs / HOUR_MS}h`];
}

function pageProblems({ maintenancePage, errorPages }: IngressOptions): readonly string[] {
  const pages = { ...errorPages, ...(maintenancePage === undefined ? {} : { maintenance_page: maintenancePage }) };
  const unsupported = Object.keys(errorPages ?? {}).filter((status) => !ERROR_PAGE_STATUSES.includes(status));
  return [
    ...unsupported.map(
      (key) =>
        `error_pages.${key.slice(0, 60)}: this status cannot have a custom page: use one of ${ERROR_PAGE_STATUSES.join(", ")}`,
    ),
    ...Object.entries(pages).flatMap(([key, page]) => pageContentProblems(key.slice(0, 60), page)),
  ];
}

function pageContentProblems(key: string, page: string): readonly string[] {
  if (page === "") return [`${key}: the page is empty: write its HTML, or remove the key`];
  const isTooLarge = page.length > MAX_PAGE_CHARS || new TextEncoder().encode(page).length > MAX_PAGE_BYTES;
  return isTooLarge || CONTROL_CHARACTER.test(page.replace(/[\r\n]/g, ""))
    ? [`${key}: a page has at most ${MAX_PAGE_CHARS} characters in ${MAX_PAGE_BYTES} bytes, and no control characters`]
    : [];
}

/** Whether a public CA may issue a certificate for the host. If not, TLS mode `auto` uses the cluster's own CA. */
export function isPublicName(host: string): boolean {
  return host.includes(".") && !PRIVATE_DOMAIN.test(host);
}

/** Returns the key (host and path) that must be unique among all routes of a cluster. */
export function routeKey({ host, path }: Pick<IngressSpec, "host" | "path">): string {
  return `${host}${path === "/" ? "" : path}/`;
}

/** Returns the name of the route's certificate, or undefined if TLS is off. */
export function certificateName({ host, tls }: Pick<IngressSpec, "host" | "tls">): string | undefined {
  if (tls === "off") return undefined;
  return typeof tls === "string" ? host : tls.certificate;
}

/**
 * Drops error pages whose key is not a supported status. Earlier releases stored any key, and keys become part of the
 * proxy's configuration.
 */
export function withSupportedErrorPages(route: IngressSpec): IngressSpec {
  const pages = Object.entries(route.errorPages ?? {});
  const supportedPages = pages.filter(([status]) => ERROR_PAGE_STATUSES.includes(status));
  return supportedPages.length === pages.length ? route : { ...route, errorPages: Object.fromEntries(supportedPages) };
}

/**
 * Returns the route's options. A change of the options requires a reload of the proxy. Adding or removing a route
 * without options requires none.
 */
export function optionsOf(route: IngressSpec): IngressOptions {
  const { host: _host, path: _path, port: _port, tls: _tls, plainHttp: _plain, ...options } = route;
  return options;
}

/** Whether the route has options of its own. Nodes must reload their proxy to apply such a route. */
export function needsReload(route: IngressSpec): boolean {
  return Object.keys(optionsOf(route)).length > 0;
}

/** Whether a certificate for `pattern` is valid for `host`. A wildcard matches exactly one label. */
export function coversHost(pattern: string, host: string): boolean {
  if (pattern === host) return true;
  return pattern.startsWith("*.") && !host.startsWith("*.") && host.slice(host.indexOf(".")) === pattern.slice(1);
}

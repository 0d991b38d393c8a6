// Renders the complete HAProxy configuration file, for HAProxy 2.4 (Ubuntu 22.04) and later. The file always includes
// the current servers, so the proxy can be restarted without the agent's help. Pure.

import type { GlobalSettings, BackendPool } from "./backend-pool.ts";
import { DASHBOARD_BACKEND_SECTION } from "./dashboard-backend.ts";
import { DEFAULT_ERROR_PAGES } from "./error-pages.ts";
import { renderHoldBackend, USE_HOLD_BACKEND, renderRelease } from "./hold.ts";
import type { ProxyRoute } from "./proxy-config.ts";
import {
  backendInput,
  CLIENT_ADDRESS,
  DEFAULT_BACKEND_INPUT,
  LOCAL_PEER,
  renderBackendBody,
  renderCounterPeers,
  renderServers,
  renderUserList,
  ROUTE_HAS_FLAG,
  INTERNAL_HOP_TIMEOUT,
} from "./render-backend.ts";
import { renderClientHeaders, renderTrust } from "./render-client.ts";
import { CLOSE_AFTER_RESPONSE, COUNT_READ, renderBackendChoice, renderSecondPass } from "./render-second-pass.ts";

export type IngressPaths = {
  /**
   * The directory for configuration, maps and certificates. It is on disk, because the proxy starts at boot without the
   * agent.
   */
  readonly directory: string;
  /** The directory for sockets and the health map. It lasts until the host reboots. */
  readonly runtimeDirectory: string;
};

export const ROUTES_MAP = "routes.map";
export const CHALLENGES_MAP = "challenges.map";
export const HEALTH_MAP = "health.map";
export const HEALTH_PATH = "/.davit/health";
export const CERTIFICATE_LIST = "certificates.list";
export const CONFIG_FILE = "haproxy.cfg";
export const CHALLENGE_PATH = "/.well-known/acme-challenge/";

/**
 * The name of the backend for connections that match no TCP route. It forwards them to the HTTPS frontend through an
 * internal socket. That socket is always bound, because an old HAProxy worker may still need it after a reload has
 * removed the TLS passthrough frontend.
 */
export const HTTPS_BACKEND = "davit-https";
/**
 * Returns the address of the internal HTTPS socket. Only the proxy may connect to it, because clients declare their own
 * source address (PROXY protocol). The socket is therefore a file with permissions, not an abstract socket.
 */
const httpsSocket = (runtimeDirectory: string): string => `unix@${runtimeDirectory}/https.sock`;
/**
 * The number of reloads after which an old worker and its connections are stopped. That many take at least an hour.
 * Old workers have no time limit. A limit of an hour, for example, would cut a long-lived database connection an hour
 * after an unrelated change.
 */
const MAX_WORKER_RELOADS = 80;
/**
 * An overloaded task drops new connections, and looks like a dead one. Many short attempts wait for the former, and
 * still leave the latter after a second. They are attempts to connect: render-second-pass.ts repeats requests.
 */
const RETRIES = 14;
/**
 * What a client may send of an HTTP/2 upload in one round trip. The default of 64 KiB allows 1.3 MB/s at 50 ms. A window
 * above 1 MiB would delay the connection's other requests longer: they wait behind data that a slow task has not read.
 */
const UPLOAD_WINDOW_BYTES = 1024 * 1024;
/**
 * Enough for the TLS sessions of about the last thousand connections. The default of 20,000 takes 4 MiB more on every
 * node. With TLS 1.3, a visitor whose session has gone needs no further round trip.
 */
const TLS_CACHE_BLOCKS = 4_000;
/**
 * Parsed by access-log.ts: client, service, host, request, status, bytes, ms to the first byte, total ms, the
 * container's address.
 */
const LOG_FORMAT = `  log-format '%[var(txn.client)] %[var(txn.route),field(3,|)] "%[var(txn.host),json(utf8s)]" %{+Q}r %ST %B %Tr %Ta %si:%sp'`;

const HAS_ROUTE = "{ var(txn.route) -m found }";
/** Most requests: a GET over HTTPS, to a route with no flag but the redirect. */
const IS_PLAIN_READ = `{ method GET } { ssl_fc } { ${ROUTE_HAS_FLAG} |-+r| } !{ stopping }`;

/** Returns the global settings that these routes need. */
export function globalSettingsFor(routes: readonly Pick<ProxyRoute, "spec">[]): GlobalSettings {
  return {
    hasTcp: routes.some(({ spec }) => spec.protocol === "tcp"),
    isLogged: routes.some(({ spec }) => spec.accessLog === true),
  };
}

/**
 * Renders everything except the routes' backends. `signature` is a digest of these sections. It is written as the
 * proxy's description, so the agent can tell which global settings a running proxy has. Without `signature`, the result
 * is the text from which the digest is computed.
 */
export function renderGlobalSections(
  { directory, runtimeDirectory }: IngressPaths,
  { hasTcp, isLogged, hasIpv6 = false, hasOneThread = false, trusted }: GlobalSettings,
  signature?: string,
): string {
  const routesMapPath = `${directory}/${ROUTES_MAP}`;
  const challengesMapPath = `${directory}/${CHALLENGES_MAP}`;
  const internalSocket = httpsSocket(runtimeDirectory);
  const tls = `ssl crt-list ${directory}/${CERTIFICATE_LIST} alpn h2,http/1.1 strict-sni`;
  return `# Written by davit: changes are lost.
${renderProcessSettings(signature)}${hasOneThread ? "\n  nbthread 1" : ""}

${renderCounterPeers(runtimeDirectory)}

defaults
  mode http
  log global
  option dontlognull
  option http-keep-alive
  option redispatch 1
  retries ${RETRIES}
  retry-on conn-failure
  balance random
  timeout connect 1s
  timeout client 60s
  timeout server 60s
  timeout http-request 10s
  timeout http-keep-alive 60s
  timeout queue 5s
${indented(DEFAULT_ERROR_PAGES)}
# Without this option, which a frontend cannot have, 2.4 and 2.6 miss that the client of a held request has left.
listen davit
  option abortonclose
${CLOSE_AFTER_RESPONSE}
${renderBinds(80, hasIpv6)}
${hasTcp ? "" : `${renderBinds(443, hasIpv6, ` ${tls}`)}\n`}  bind ${internalSocket} mode 600 user haproxy accept-proxy ${tls}
${indented(renderTrust(trusted))}${renderHealthCheck(runtimeDirectory)}
${indented(renderClientHeaders(trusted))}  http-request return status 200 content-type text/plain lf-string "%[path,map_str(${challengesMapPath})]" if { path_beg ${CHALLENGE_PATH} } { path,map_str(${challengesMapPath}) -m found }
${renderRouteRules(routesMapPath, isLogged, IS_PLAIN_READ, [COUNT_READ])}
${hasTcp ? `  http-request return status 404 content-type text/plain string "this host is served by TLS on port 443 alone" if { ${ROUTE_HAS_FLAG} +t }\n` : ""}  http-request redirect scheme https code 308 if !{ ssl_fc } { ${ROUTE_HAS_FLAG} +r } !{ req.hdr(x-forwarded-proto) -m str https }
${renderBackendChoice(isLogged)}

${renderRelease(runtimeDirectory)}

${renderSecondPass(runtimeDirectory, renderRouteRules(routesMapPath, isLogged, HAS_ROUTE))}${hasTcp ? `\n${renderPassthroughFrontend(routesMapPath, runtimeDirectory, hasIpv6, trusted)}` : ""}`;
}

/** Renders the answer to a load balancer's checks. They often have no host name, and are never logged. */
function renderHealthCheck(runtimeDirectory: string): string {
  return `  monitor-uri ${HEALTH_PATH}
  monitor fail unless { path,map_str(${runtimeDirectory}/${HEALTH_MAP}) -m found }`;
}

/**
 * From 3.1 on, HAProxy has a large upload window by default, and buffers for it. The cache of pattern matches is off,
 * because a lookup in it takes longer than a match of these short patterns.
 */
function renderProcessSettings(signature: string | undefined): string {
  return `global${signature === undefined ? "" : `\n  description ${signature}`}
  user haproxy
  group haproxy
  log stdout format raw daemon
  localpeer ${LOCAL_PEER}
  mworker-max-reloads ${MAX_WORKER_RELOADS}
.if version_atleast(2.6)
  close-spread-time 10s
.endif
.if version_before(2.8)
  tune.h2.initial-window-size ${UPLOAD_WINDOW_BYTES}
.elif version_before(3.1)
  tune.h2.fe.initial-window-size ${UPLOAD_WINDOW_BYTES}
.endif
  tune.pattern.cache-size 0
  tune.ssl.cachesize ${TLS_CACHE_BLOCKS}
  ssl-default-bind-options ssl-min-ver TLSv1.2 no-tls-tickets`;
}

/**
 * Renders the rules with which both passes find a request's route, and log the request if the route asks for it.
 * Requests that meet `isDone` after the first lookup skip the frontend's remaining rules, unless some route is logged.
 */
function renderRouteRules(
  routesMapPath: string,
  isLogged: boolean,
  isDone: string,
  afterLookup: readonly string[] = [],
): string {
  const lookup = renderRouteLookup(routesMapPath, isLogged, isDone, afterLookup);
  if (!isLogged) return `  no log\n${lookup}`;
  return `${LOG_FORMAT}
  http-request set-var(txn.client) ${CLIENT_ADDRESS}
${lookup}
  http-request set-log-level silent unless { ${ROUTE_HAS_FLAG} +l }`;
}

function indented(lines: readonly string[]): string {
  return lines.map((line) => `  ${line}\n`).join("");
}

/** IPv6 has a socket of its own. On a shared one, IPv4 clients would appear with addresses such as ::ffff:192.0.2.1. */
function renderBinds(port: number, hasIpv6: boolean, options = ""): string {
  return `  bind :${port}${options}${hasIpv6 ? `\n  bind :::${port} v6only${options}` : ""}`;
}

/**
 * Renders the rules that find a request's route. The literal host and path are tried first, because they nearly always
 * match; normalised forms are tried only after a miss. Other spellings of a path must match the same route, or they
 * could bypass the route's password. With access logging, the host variable is always set. The rules `afterLookup`
 * follow both the literal lookup and the last one.
 */
function renderRouteLookup(
  routesMapPath: string,
  hasAccessLog: boolean,
  isDone: string,
  afterLookup: readonly string[],
): string {
  const unlessFound = `unless ${HAS_ROUTE}`;
  return `  http-request deny deny_status 400 if { hdr(host) -m sub / }
  http-request deny deny_status 400 if { path_sub % } !{ path,url_dec -m found }
  http-request deny deny_status 400 if { path_sub /. %2 } { path,url_dec -m reg (^|/)[.][.]?(/|$) }
  http-request set-var(txn.route) base,concat(/),map_beg(${routesMapPath}) unless { base_sub % // }
${indented(afterLookup)}${hasAccessLog ? "" : `  http-request allow if ${isDone}\n`}  http-request set-var(txn.host) hdr(host),field(1,:),lower,rtrim(.)${hasAccessLog ? "" : ` ${unlessFound}`}
  http-request set-var(txn.path) path,url_dec,regsub(//+,/,g) ${unlessFound}
  http-request set-var(txn.route) var(txn.host),concat(,txn.path,/),map_beg(${routesMapPath}) ${unlessFound}
  http-request set-var(txn.route) var(txn.host),regsub(^[^.]*,*),concat(,txn.path,/),map_beg(${routesMapPath}) ${unlessFound}
  http-request return status 404 content-type text/plain string "no route leads from this host and path" ${unlessFound}${afterLookup.map((rule) => `\n  ${rule}`).join("")}`;
}

/**
 * Renders the TLS passthrough frontend. It routes by SNI and passes all other connections on to the HTTPS frontend.
 * That costs a second connection through the proxy, so the frontend exists only while a route needs it.
 */
function renderPassthroughFrontend(
  routesMapPath: string,
  runtimeDirectory: string,
  hasIpv6: boolean,
  trusted: GlobalSettings["trusted"],
): string {
  return `frontend davit-tcp
  mode tcp
  no log
${renderBinds(443, hasIpv6)}
  bind unix@${runtimeDirectory}/passthrough.sock mode 600 user haproxy accept-proxy
${indented(renderTrust(trusted))}  tcp-request inspect-delay 5s
  tcp-request content set-var(txn.host) req.ssl_sni,lower
  tcp-request content set-var(txn.route) var(txn.host),concat(/),map_str(${routesMapPath})
  tcp-request content set-var(txn.route) var(txn.host),regsub(^[^.]*,*),concat(/),map_str(${routesMapPath}) unless { var(txn.route) -m found }
  tcp-request content accept if { req.ssl_hello_type 1 }
  ${USE_HOLD_BACKEND} { ${ROUTE_HAS_FLAG} +t }
  use_backend %[var(txn.route),field(1,|)] if { ${ROUTE_HAS_FLAG} +t }
  default_backend ${HTTPS_BACKEND}

backend ${HTTPS_BACKEND}
  mode tcp
  timeout server ${INTERNAL_HOP_TIMEOUT}
  timeout tunnel ${INTERNAL_HOP_TIMEOUT}
  server https ${httpsSocket(runtimeDirectory)} send-proxy-v2
`;
}

export type RenderInput = {
  readonly paths: IngressPaths;
  readonly pool: BackendPool;
  readonly routes: readonly ProxyRoute[];
  /** Returns a hex digest. */
  readonly hash: (text: string) => string;
};

/** Renders the whole configuration file. The pool's `frame` field holds the global settings. */
export function renderConfig({ paths, pool, routes, hash }: RenderInput): string {
  const byKey = new Map(routes.map((route) => [route.key, route]));
  const backendSections = pool.backends.map(({ name, slots, route: key }) => {
    const route = key === undefined ? undefined : byKey.get(key);
    const input = route === undefined ? DEFAULT_BACKEND_INPUT : backendInput(route);
    const userlistName = `users-${name}`;
    const lines = [
      ...renderBackendBody(input, hash).map((line) => line.replace("http_auth(@users)", `http_auth(${userlistName})`)),
      ...renderServers(route?.servers ?? [], slots),
    ];
    const header = route === undefined ? `backend ${name}` : `# ${route.key} of ${route.serviceName}\nbackend ${name}`;
    const hold = renderHoldBackend(name, input.options, route?.isHeld === true, paths.runtimeDirectory);
    return [...renderUserList(userlistName, input.options), header, ...lines.map((line) => `  ${line}`), "", hold].join(
      "\n",
    );
  });
  const { frame: settings } = pool;
  return `${renderGlobalSections(paths, settings, globalSettingsSignature(paths, settings, hash))}\n${[DASHBOARD_BACKEND_SECTION, ...backendSections].join("\n\n")}\n`;
}

/** Returns the digest that a running proxy reports as its description when it has these global settings. */
export function globalSettingsSignature(
  paths: IngressPaths,
  settings: GlobalSettings,
  hash: (text: string) => string,
): string {
  return hash(renderGlobalSections(paths, settings)).slice(0, 16);
}

/** Returns the digest of a backend's configuration. */
export function backendSignature(
  input: Parameters<typeof renderBackendBody>[0],
  hash: (text: string) => string,
): string {
  return hash([...renderBackendBody(input, hash), ...renderUserList("users", input.options)].join("\n")).slice(0, 10);
}

// Renders the HAProxy configuration of one backend from its route's options. The rendered text identifies the backend.
// If no running backend has the text that a route needs, the proxy is reloaded with a new backend. Pure.

import { compareBy } from "#core/base/compare.ts";
import {
  DEFAULT_RESPONSE_TIMEOUT_MS,
  DEFAULT_TUNNEL_TIMEOUT_MS,
  type IngressOptions,
  needsReload,
} from "#core/model/network/ingress.ts";
import type { ProxyRoute, ProxyServer } from "./proxy-config.ts";
import { quoteLogFormat, quoteWord } from "./quote.ts";

/**
 * The HAProxy condition that tests a flag of the request's route, such as +m for maintenance (see maps.ts). A substring
 * match is safe, because no backend or service name contains a flag.
 */
export const ROUTE_HAS_FLAG = "var(txn.route) -m sub";

/** The address of a request's client (see render-client.ts). */
export const CLIENT_ADDRESS = "req.hdr_ip(x-forwarded-for)";
/** Requests at this socket are writes that a task has left unanswered (see render-second-pass.ts). */
export const FAILED_SOCKET = "failed";
/** The largest timeout that HAProxy accepts, so an internal hop never closes an idle connection first. */
export const INTERNAL_HOP_TIMEOUT = "24d";
/** Older versions hold back the last bytes of each piece that they compress. */
export const FLUSHES_COMPRESSION = "version_atleast(2.9)";
export const COMPRESSION: readonly string[] = [
  "compression algo gzip",
  "compression type text/html text/plain text/css text/javascript text/xml text/csv text/markdown image/svg+xml",
  "compression type application/json application/javascript application/xml application/rss+xml application/atom+xml",
];

type BackendOptions = IngressOptions & Pick<ProxyRoute["spec"], "sleepsLightly">;

/** The route's options, and the other route fields that a backend's configuration depends on. */
export type BackendInput = {
  readonly options: BackendOptions;
  readonly path: string;
  readonly isTls: boolean;
  /** The route's key. The sticky cookie's name is derived from it, so it is the same on every node. */
  readonly routeKey: string;
};

/** The page served during maintenance, unless the route has its own. */
const DEFAULT_MAINTENANCE_PAGE =
  "<!doctype html><title>Maintenance</title><p>This service is being worked on. Please come back in a while.</p>";

/**
 * HAProxy's health check options. A server is marked down only after ten failed checks in a row, because single checks
 * can fail under overload. Failed requests only make the next check run sooner. If failed requests marked a server
 * down, an overload would take all servers out of service. The agents remove dead tasks sooner than these checks do.
 */
const HEALTH_CHECK_OPTIONS =
  "check inter 10s fastinter 1s downinter 2s rise 1 fall 10 observe layer4 error-limit 3 on-error fastinter";

/** The input for routes without options, and for spare backends, which are kept ready for such routes. */
export const DEFAULT_BACKEND_INPUT: BackendInput = { options: {}, path: "/", isTls: false, routeKey: "" };

/** Returns the backend input for a route. */
export function backendInput({ spec, key }: Pick<ProxyRoute, "spec" | "key">): BackendInput {
  return needsReload(spec)
    ? { options: spec, path: spec.path, isTls: spec.tls !== "off", routeKey: key }
    : DEFAULT_BACKEND_INPUT;
}

/** Renders a backend's lines, without its name and servers. `hash` returns a hex digest. */
export function renderBackendBody(input: BackendInput, hash: (text: string) => string): readonly string[] {
  const { options } = input;
  if (options.protocol === "tcp") return renderTcpBody(options);
  // The target of a redirect applies the other options.
  if (options.redirectTo !== undefined)
    return [`http-request redirect prefix %[req.hdr(x-forwarded-proto)]://${options.redirectTo} code 308`];
  return [
    `http-request return status 502 default-errorfiles if { so_name -m str ${FAILED_SOCKET} }`,
    ...renderAccessRules(options),
    `http-request return status 503 content-type text/html hdr Retry-After 60 string ${quoteWord(options.maintenancePage ?? DEFAULT_MAINTENANCE_PAGE)} if { ${ROUTE_HAS_FLAG} +m }`,
    ...renderLimits(options),
    ...renderRewrites(input),
    ...renderStickyCookie(input, hash),
    ...(options.compress === true ? [`.if ${FLUSHES_COMPRESSION}`, ...COMPRESSION, ".endif"] : []),
    `timeout server ${toInteger(options.responseTimeoutMs ?? DEFAULT_RESPONSE_TIMEOUT_MS)}ms`,
    `timeout tunnel ${toInteger(options.tunnelTimeoutMs ?? DEFAULT_TUNNEL_TIMEOUT_MS)}ms`,
    ...Object.entries(options.errorPages ?? {})
      .toSorted(compareBy(([key]) => key))
      .map(([status, page]) => `http-error status ${status} content-type text/html string ${quoteWord(page)}`),
    `default-server weight 1 ${options.protocol === "h2c" ? "proto h2 " : ""}${serverOptions(options)}`,
  ];
}

/**
 * With `sleepsLightly`, the service's tasks are frozen (paused) while it is idle. Its servers get no health checks,
 * which would wake a frozen task, and no idle connections, which would keep the agent from freezing a task.
 */
function serverOptions({ sleepsLightly }: BackendOptions): string {
  return sleepsLightly ? "pool-max-conn 0" : HEALTH_CHECK_OPTIONS;
}

/** Renders a backend for TCP passthrough. During maintenance, connections are rejected. */
function renderTcpBody(options: BackendOptions): readonly string[] {
  const { allow, deny, tunnelTimeoutMs } = options;
  const timeout = `${toInteger(tunnelTimeoutMs ?? DEFAULT_TUNNEL_TIMEOUT_MS)}ms`;
  return [
    "mode tcp",
    ...renderAddressRules("tcp-request content reject", "src", allow, deny),
    `tcp-request content reject if { ${ROUTE_HAS_FLAG} +m }`,
    "retry-on conn-failure",
    `timeout server ${timeout}`,
    `timeout tunnel ${timeout}`,
    `default-server weight 1 ${serverOptions(options)}`,
  ];
}

/** Maximum number of addresses per line. HAProxy allows at most 64 words per line. */
const ADDRESSES_PER_LINE = 50;

/** Splits a long list into several ACL lines of the same name, which HAProxy combines. */
export function renderAddressAcl(nameAndSample: string, addresses: readonly string[]): readonly string[] {
  const lines: string[] = [];
  for (let index = 0; index < addresses.length; index += ADDRESSES_PER_LINE)
    lines.push(`acl ${nameAndSample} ${addresses.slice(index, index + ADDRESSES_PER_LINE).join(" ")}`);
  return lines;
}

/** Renders the rules that reject addresses in `deny` and addresses missing from `allow`. */
function renderAddressRules(
  rejectAction: string,
  client: string,
  allow: readonly string[] | undefined,
  deny: readonly string[] | undefined,
): readonly string[] {
  const lists = [
    { name: "denied", when: "if", addresses: deny },
    { name: "allowed", when: "unless", addresses: allow },
  ];
  return lists.flatMap(({ name, when, addresses = [] }) => {
    if (addresses.length === 0) return [];
    return [...renderAddressAcl(`${name} ${client}`, addresses), `${rejectAction} ${when} ${name}`];
  });
}

/** HAProxy accepts only integers. */
function toInteger(amount: number): number {
  return Math.round(amount);
}

/**
 * Renders access control. It comes first, so that a denied client learns nothing else about the route. `@users` is a
 * placeholder that is later replaced with the name of the backend's user list.
 */
function renderAccessRules({ allow, deny, users }: IngressOptions): readonly string[] {
  return [
    ...renderAddressRules("http-request deny deny_status 403", CLIENT_ADDRESS, allow, deny),
    ...(users === undefined ? [] : ["http-request auth realm davit unless { http_auth(@users) }"]),
    ...(users === undefined ? [] : ["http-request del-header Authorization"]),
  ];
}

/** The proxy's own name in the `peers` section. The default is the host's name, which may change. */
export const LOCAL_PEER = "davit-local";
/** The name of the `peers` section, through which an old worker hands its request counters to the new one. */
const COUNTER_PEERS = "davit-counters";

/**
 * Renders the section that keeps the counters of rate limits over a reload. Its only peer is the proxy itself. Whoever
 * connects to its socket can set the counters, so only the proxy may.
 */
export function renderCounterPeers(runtimeDirectory: string): string {
  return `peers ${COUNTER_PEERS}
  bind unix@${runtimeDirectory}/peers.sock mode 600 user haproxy
  server ${LOCAL_PEER}`;
}

/**
 * Renders a limit on the requests of each client. A table of the type ipv6 also takes IPv4 addresses. An IPv6 client
 * counts by its /64 network, because it can use every address in it.
 */
export function renderRateLimit(requests: number, perMs: number): readonly string[] {
  return [
    `stick-table type ipv6 size 100k expire ${perMs * 2}ms peers ${COUNTER_PEERS} store http_req_rate(${perMs}ms)`,
    `http-request track-sc0 ${CLIENT_ADDRESS},ipmask(32,64)`,
    `http-request deny deny_status 429 if { sc_http_req_rate(0) gt ${requests} }`,
  ];
}

function renderLimits({ rateLimit, maxBodyBytes }: IngressOptions): readonly string[] {
  return [
    ...(rateLimit === undefined ? [] : renderRateLimit(rateLimit.requests, toInteger(rateLimit.perMs))),
    ...(maxBodyBytes === undefined
      ? []
      : [
          `http-request deny deny_status 413 if { req.hdr_val(content-length) gt ${toInteger(maxBodyBytes)} }`,
          'http-request return status 411 content-type text/plain string "this route wants a Content-Length" if { req.hdr(transfer-encoding) -m found }',
          'http-request return status 411 content-type text/plain string "this route wants a Content-Length" if { method POST PUT PATCH } !{ req.hdr(content-length) -m found }',
        ]),
  ];
}

function renderRewrites({ options, path }: BackendInput): readonly string[] {
  const escaped = path.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
  return [
    ...(options.stripPath === true && path !== "/"
      ? [
          `http-request set-header X-Forwarded-Prefix ${quoteLogFormat(path)}`,
          `http-request replace-path ${quoteWord(`^${escaped}/?(.*)`)} ${quoteWord("/\\1")}`,
        ]
      : []),
    ...renderHeaderRules("http-request", options.requestHeaders),
    ...renderHeaderRules("http-response", options.responseHeaders),
  ];
}

function renderHeaderRules(directive: string, values: Readonly<Record<string, string>> | undefined): readonly string[] {
  return Object.entries(values ?? {})
    .toSorted(compareBy(([key]) => key))
    .map(([name, value]) =>
      value === "" ? `${directive} del-header ${name}` : `${directive} set-header ${name} ${quoteLogFormat(value)}`,
    );
}

/**
 * Renders the sticky session cookie. Its value is derived from the server's address and HAProxy's `dynamic-cookie-key`,
 * which is the same on all nodes. Every node therefore sends a client to the same task.
 */
function renderStickyCookie(
  { options, isTls, routeKey }: BackendInput,
  hash: (text: string) => string,
): readonly string[] {
  if (options.sticky !== true) return [];
  const name = `davit-${hash(routeKey).slice(0, 8)}`;
  return [
    `cookie ${name} insert indirect nocache httponly ${isTls ? "secure " : ""}attr SameSite=Lax dynamic`,
    `dynamic-cookie-key ${hash(`cookie of ${routeKey}`).slice(0, 16)}`,
  ];
}

/** Renders the user list of a backend with basic authentication. */
export function renderUserList(name: string, { users }: IngressOptions): readonly string[] {
  if (users === undefined) return [];
  return [
    `userlist ${name}`,
    ...users.map((user) => `  user ${quoteWord(user.name)} password ${quoteWord(user.hash)}`),
    "",
  ];
}

/** Renders the server slots s1 to s<slots>: first the current servers, then disabled placeholders. */
export function renderServers(servers: readonly ProxyServer[], slots: number): readonly string[] {
  const lines = servers.map(
    ({ address, port, weight }, index) => `server s${index + 1} ${address}:${port} weight ${weight}`,
  );
  const firstFreeSlot = servers.length + 1;
  return firstFreeSlot > slots ? lines : [...lines, `server-template s ${firstFreeSlot}-${slots} 0.0.0.0:1 disabled`];
}

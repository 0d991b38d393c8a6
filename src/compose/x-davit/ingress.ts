// Reads `x-davit.ingress`: the hosts and paths that are routed to a service, and the options of each route. The result
// is sorted by host, then path.

import {
  DEFAULT_RESPONSE_TIMEOUT_MS,
  DEFAULT_TUNNEL_TIMEOUT_MS,
  hostNameError,
  type IngressOptions,
  type IngressSpec,
  type IngressTls,
  optionsProblems,
  pathProblem,
  redirectProblems,
  routeKey,
  tcpProblems,
} from "#core/model/network/ingress.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import { type KeyTable, rowsForChildKeys, keyRow } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";

/** The path of `x-davit.ingress` in the table of Compose keys. The star stands for any service name. */
const INGRESS_KEY_PATTERN = "services.*.x-davit.ingress";
/** Half of what HAProxy passes: `tune.http.maxhdr`, and `tune.bufsize` without `tune.maxrewrite`. */
const USUAL_HEADERS = { count: 50, characters: 7_680 } as const;

export const INGRESS_KEYS: KeyTable = {
  [INGRESS_KEY_PATTERN]: keyRow(
    "davit",
    "host names and paths that every node routes to the service; see [ingress.md](ingress.md)",
  ),
  [`${INGRESS_KEY_PATTERN}.host`]: keyRow("davit"),
  [`${INGRESS_KEY_PATTERN}.port`]: keyRow(
    "davit",
    "the port inside the container; default: the only TCP port in 'expose' and 'ports'",
  ),
  [`${INGRESS_KEY_PATTERN}.path`]: keyRow("davit", "default: /; matches the path and everything below it"),
  [`${INGRESS_KEY_PATTERN}.tls`]: keyRow("davit", "auto (default), internal, off or {certificate: NAME}"),
  [`${INGRESS_KEY_PATTERN}.tls.certificate`]: keyRow("davit", "a name given to `davit certificate add`"),
  [`${INGRESS_KEY_PATTERN}.http`]: keyRow(
    "davit",
    "redirect (default): redirect HTTP to HTTPS; serve: also serve plain HTTP",
  ),
  [`${INGRESS_KEY_PATTERN}.protocol`]: keyRow(
    "davit",
    "http (default); h2c for gRPC; tcp for containers that handle TLS themselves",
  ),
  [`${INGRESS_KEY_PATTERN}.redirect_from`]: keyRow("davit", "other host names, such as www, that redirect to this one"),
  [`${INGRESS_KEY_PATTERN}.compress`]: keyRow("davit", "true: compresses text with gzip"),
  [`${INGRESS_KEY_PATTERN}.sticky`]: keyRow("davit", "true: a cookie keeps each client on the same task"),
  [`${INGRESS_KEY_PATTERN}.strip_path`]: keyRow("davit", "true: removes the path from requests to the container"),
  [`${INGRESS_KEY_PATTERN}.timeout`]: keyRow("davit", "how long a container may send nothing; default: 60s"),
  [`${INGRESS_KEY_PATTERN}.tunnel_timeout`]: keyRow("davit", "how long a WebSocket may be idle; default: 1h"),
  [`${INGRESS_KEY_PATTERN}.max_body`]: keyRow("davit", "larger request bodies are refused with status 413"),
  [`${INGRESS_KEY_PATTERN}.users`]: keyRow("davit", "NAME:HASH for basic authentication"),
  ...rowsForChildKeys(
    INGRESS_KEY_PATTERN,
    keyRow("davit", "name: value; an empty value removes the header"),
    "request_headers response_headers",
  ),
  [`${INGRESS_KEY_PATTERN}.rate_limit`]: keyRow(
    "davit",
    "requests for each client address, by default per 1s; more get status 429",
  ),
  ...rowsForChildKeys(`${INGRESS_KEY_PATTERN}.rate_limit`, keyRow("davit"), "requests per"),
  ...rowsForChildKeys(
    INGRESS_KEY_PATTERN,
    keyRow("davit", "addresses or networks of clients, IPv4 or IPv6"),
    "allow deny",
  ),
  [`${INGRESS_KEY_PATTERN}.maintenance_page`]: keyRow(
    "davit",
    "HTML page that is shown after `davit service maintenance on`",
  ),
  [`${INGRESS_KEY_PATTERN}.error_pages`]: keyRow("davit", "HTML page for each status code"),
  [`${INGRESS_KEY_PATTERN}.error_pages.*`]: keyRow("davit"),
  ...rowsForChildKeys(INGRESS_KEY_PATTERN, keyRow("davit"), "request_headers.* response_headers.*"),
  [`${INGRESS_KEY_PATTERN}.access_log`]: keyRow("davit", "true: writes a line for each request to the node's journal"),
};
const PORT_RANGE = { min: 1, max: 65_535, integerOnly: true } as const;
const REQUEST_COUNT_RANGE = { min: 1, max: 1_000_000, integerOnly: true } as const;

type ContainerPorts = {
  /** The ports that a route may use. Empty if the service has no `expose`, which allows any port. */
  readonly exposed: readonly number[];
  /** The distinct TCP ports of `expose` and `ports`. */
  readonly declared: readonly number[];
};

/**
 * Reads `[{host: shop.example.com, path: /, port: 8080}]`. Returns undefined if there are no routes.
 */
export function readIngress(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
  ports: ContainerPorts,
): readonly IngressSpec[] | undefined {
  const routes = new Map<string, IngressSpec>();
  for (const [index, item] of reader.list(node, path).entries()) {
    const keyPath = `${path}[${index}]`;
    const map = reader.section(item, keyPath, INGRESS_KEY_PATTERN);
    const route = map === undefined ? undefined : readRoute(reader, map, keyPath, ports);
    if (route === undefined) continue;
    for (const each of [
      route,
      ...readRedirects(reader, get(map, "redirect_from"), `${keyPath}.redirect_from`, route),
    ]) {
      if (routes.has(routeKey(each)))
        reader.reportProblem(item.at, keyPath, `routes ${each.host}${each.path} a second time`);
      routes.set(routeKey(each), each);
    }
  }
  if (routes.size === 0) return undefined;
  return [...routes].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, route]) => route);
}

/**
 * Each name becomes a route of its own, so it is checked and gets a certificate like any other. It keeps the options,
 * because an older agent serves it instead of redirecting, and must then ask for the same password.
 */
function readRedirects(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
  target: IngressSpec,
): readonly IngressSpec[] {
  if (node === undefined) return [];
  return reader.textList(node, path).flatMap((host) => {
    const route = { ...target, host, redirectTo: target.host };
    const problem = hostNameError(host) ?? [...redirectProblems(route), ...tcpProblems(route)][0];
    if (problem === undefined) return [route];
    reader.reportProblem(node.at, path, problem);
    return [];
  });
}

function readRoute(
  reader: ComposeReader,
  map: MapNode,
  keyPath: string,
  { exposed, declared }: ContainerPorts,
): IngressSpec | undefined {
  const host = reader.text(get(map, "host"), `${keyPath}.host`);
  const port =
    get(map, "port") === undefined ? declared[0] : reader.number(get(map, "port"), `${keyPath}.port`, PORT_RANGE);
  if (get(map, "host") === undefined)
    return reader.reportProblem(map.at, keyPath, "needs 'host', such as shop.example.com");
  if (get(map, "port") === undefined && declared.length !== 1)
    return reader.reportProblem(
      map.at,
      keyPath,
      "needs 'port' (the port inside the container), unless 'expose' and 'ports' list exactly one TCP port",
    );
  const routePath = (reader.text(get(map, "path"), `${keyPath}.path`) ?? "/").replace(/(?<=.)\/+$/, "");
  if (host === undefined || port === undefined) return undefined;
  const invalidReason = hostNameError(host) ?? pathProblem(routePath);
  if (invalidReason !== undefined) return reader.reportProblem(get(map, "host")?.at ?? map.at, keyPath, invalidReason);
  if (exposed.length > 0 && !exposed.includes(port))
    return reader.reportProblem(
      get(map, "port")?.at ?? map.at,
      `${keyPath}.port`,
      `${port} is not a port of the containers (${exposed.join(", ")}): correct it, or add it to 'expose'`,
    );
  const options = readOptions(reader, map, keyPath);
  const httpMode = reader.oneOf(get(map, "http"), `${keyPath}.http`, ["redirect", "serve"]);
  const tls = readTls(reader, get(map, "tls"), `${keyPath}.tls`);
  const isTcpWithoutTlsKey = options.protocol === "tcp" && get(map, "tls") === undefined;
  const spec: IngressSpec = {
    host,
    path: routePath,
    port,
    tls: isTcpWithoutTlsKey ? "off" : tls,
    ...(httpMode === "serve" ? { plainHttp: true } : {}),
    ...options,
  };
  for (const problem of [...optionsProblems(options), ...tcpProblems(spec)])
    reader.reportProblem(map.at, keyPath, problem);
  refuseEmptyAccessLists(reader, map, keyPath);
  warnOfOptions(reader, map, keyPath, options);
  return spec;
}

function readTls(reader: ComposeReader, node: ComposeNode | undefined, path: string): IngressTls {
  if (node?.kind !== "map") return reader.oneOf(node, path, ["auto", "internal", "off"] as const) ?? "auto";
  const map = reader.section(node, path, `${INGRESS_KEY_PATTERN}.tls`);
  const certificate = reader.text(get(map, "certificate"), `${path}.certificate`);
  if (certificate === undefined || certificate === "") {
    reader.reportProblem(
      node.at,
      path,
      "must be auto, internal, off or {certificate: NAME}, a name given to `davit certificate add`",
    );
    return "auto";
  }
  return { certificate };
}

function readOptions(reader: ComposeReader, map: MapNode, keyPath: string): IngressOptions {
  const field = (key: string): readonly [ComposeNode | undefined, string] => [get(map, key), `${keyPath}.${key}`];
  const protocol = reader.oneOf(...field("protocol"), ["http", "h2c", "tcp"]);
  const rate = reader.section(...field("rate_limit"), `${INGRESS_KEY_PATTERN}.rate_limit`);
  const responseTimeoutMs = reader.duration(...field("timeout"));
  const tunnelTimeoutMs = reader.duration(...field("tunnel_timeout"));
  const options: Record<Exclude<keyof IngressOptions, "redirectTo">, unknown> = {
    protocol: protocol === "http" ? undefined : protocol,
    sticky: reader.bool(...field("sticky")) === true ? true : undefined,
    stripPath: reader.bool(...field("strip_path")) === true ? true : undefined,
    responseTimeoutMs: responseTimeoutMs === DEFAULT_RESPONSE_TIMEOUT_MS ? undefined : responseTimeoutMs,
    tunnelTimeoutMs: tunnelTimeoutMs === DEFAULT_TUNNEL_TIMEOUT_MS ? undefined : tunnelTimeoutMs,
    maxBodyBytes: reader.bytes(...field("max_body")),
    users: readUsers(reader, ...field("users")),
    requestHeaders: nonEmptyMap(reader.textMap(...field("request_headers"))),
    responseHeaders: nonEmptyMap(reader.textMap(...field("response_headers"))),
    rateLimit: rate === undefined ? undefined : readRateLimit(reader, rate, `${keyPath}.rate_limit`),
    allow: nonEmptyList(reader.textList(...field("allow"))),
    deny: nonEmptyList(reader.textList(...field("deny"))),
    maintenancePage: reader.text(...field("maintenance_page")),
    errorPages: nonEmptyMap(reader.textMap(...field("error_pages"))),
    compress: reader.bool(...field("compress")) === true ? true : undefined,
    accessLog: reader.bool(...field("access_log")) === true ? true : undefined,
  };
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
}

/** A route without these keys admits everybody, which is the opposite of what an empty list says. */
function refuseEmptyAccessLists(reader: ComposeReader, map: MapNode, keyPath: string): void {
  for (const key of ["allow", "users"]) {
    const node = get(map, key);
    if (node !== undefined && (nonNull(node) === undefined || (node.kind === "list" && node.items.length === 0)))
      reader.reportProblem(
        node.at,
        `${keyPath}.${key}`,
        "is empty, which would admit everybody: list those who may reach this route, or remove the key",
      );
  }
}

/** Warns of options that are valid, but hardly do what the user wants. */
function warnOfOptions(reader: ComposeReader, map: MapNode, keyPath: string, options: IngressOptions): void {
  const warn = (key: string, message: string): void =>
    reader.reportWarning(get(map, key)?.at ?? map.at, `${keyPath}.${key}`, message);
  for (const [key, headers] of [
    ["request_headers", options.requestHeaders],
    ["response_headers", options.responseHeaders],
  ] as const) {
    const added = Object.entries(headers ?? {}).filter(([, value]) => value !== "");
    if (added.length > USUAL_HEADERS.count || added.flat().join("").length > USUAL_HEADERS.characters)
      warn(key, "requests may fail: the proxy passes at most 100 headers and 15 KiB, with those that you do not set");
  }
}

function readUsers(reader: ComposeReader, node: ComposeNode | undefined, path: string): IngressOptions["users"] {
  const users = reader.textList(node, path).map((text) => {
    const splitIndex = text.indexOf(":");
    return { name: text.slice(0, Math.max(splitIndex, 0)), hash: text.slice(splitIndex + 1) };
  });
  return nonEmptyList(users);
}

function readRateLimit(reader: ComposeReader, map: MapNode, path: string): IngressOptions["rateLimit"] {
  const requests = reader.number(get(map, "requests"), `${path}.requests`, REQUEST_COUNT_RANGE);
  const perMs = reader.duration(get(map, "per"), `${path}.per`) ?? 1_000;
  if (requests === undefined) return reader.reportProblem(map.at, path, "must be {requests: 100, per: 10s}");
  return { requests, perMs };
}

function nonEmptyMap(map: Readonly<Record<string, string>>): Readonly<Record<string, string>> | undefined {
  return Object.keys(map).length === 0 ? undefined : map;
}

function nonEmptyList<Item>(items: readonly Item[]): readonly Item[] | undefined {
  return items.length === 0 ? undefined : items;
}

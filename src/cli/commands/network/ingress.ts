// Defines the `davit ingress` commands, which show the routes to services, their traffic statistics and their access
// logs, and set the trusted load balancers.

import { buildCommand } from "@stricli/core";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import type { TrustedProxies } from "#core/model/network/ingress.ts";
import type { TrafficStats } from "#core/model/network/traffic-stats.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { completeServiceNames, optionalRefArgument } from "../../base/refs.ts";
import { ACCESS_LOG_ALIASES, ACCESS_LOG_FLAGS, type AccessLogFlags } from "../../operations/logs/flags.ts";
import { printLogs } from "../../operations/logs/print.ts";
import { singleServiceArgument } from "../../operations/project/short-names.ts";
import { renderTable, tableWidth, truncatedInPipe } from "../../render/table.ts";

/** davit ingress ls. A route's `trouble` is the last error in obtaining its certificate. */
const ingressLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the routes (host names and paths) and their services" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const routes = await client("GET /v1/ingress");
    if (json) return printJson(this, routes);
    if (routes.length === 0) return printResult(this, "there are no routes yet: add x-davit.ingress to a service");
    const rows = routes.map((route) => [
      `${route.host}${route.path}`,
      `${route.service}:${route.port}`,
      route.tls,
      route.certificate ?? "-",
      route.maintenance ? "maintenance" : route.options.join(", ") || "-",
      truncatedInPipe(route.problem ?? route.trouble ?? "", 120),
    ]);
    printResult(
      this,
      renderTable(["ROUTE", "SERVICE", "TLS", "CERTIFICATE", "OPTIONS", "ERROR"], rows, tableWidth(this)),
    );
  },
});

const STATS_COLUMNS = [
  "REQUESTS",
  "2XX",
  "3XX",
  "4XX",
  "5XX",
  "REJECTED",
  "RETRIES",
  "FAILED",
  "OPEN",
  "IN",
  "OUT",
  "TIME",
];

/** davit ingress stats: shows the traffic of services, in total or by node. */
const ingressStats = buildCommand<
  { readonly nodes: boolean; readonly json: boolean },
  [string | undefined],
  CliContext
>({
  docs: {
    brief: "show the traffic of services through ingress routes",
    fullDescription: `Shows the traffic of services through ingress routes, since the first route of the service was created.

REJECTED  requests that a setting of the route blocked, such as a rate limit
RETRIES   further attempts to connect to a container
FAILED    requests without a reachable container or with an invalid response
TIME      time until the first byte of the response, and until its end: mean of the last 1024 requests`,
  },
  parameters: {
    positional: optionalRefArgument("SERVICE", "show only this service (name or ID)", completeServiceNames),
    flags: { nodes: booleanFlag("show each node on its own line"), json: JSON_FLAG },
  },
  async func({ nodes, json }, service) {
    const client = await this.client();
    const stats = await client("GET /v1/ingress/stats", service === undefined ? {} : { service });
    if (json) return printJson(this, stats);
    for (const { node, reason } of stats.missing) printInfo(this, `warning: ${node} is not included: ${reason}`);
    if (stats.services.length === 0) return printResult(this, "there are no statistics yet: no service has a route");
    const rows = stats.services.flatMap((serviceStats) =>
      nodes
        ? serviceStats.nodes.map(({ node, figures: nodeStats }) => [
            serviceStats.service,
            node,
            ...statsCells(nodeStats),
          ])
        : [[serviceStats.service, ...statsCells(serviceStats.total)]],
    );
    printResult(
      this,
      renderTable(
        nodes ? ["SERVICE", "NODE", ...STATS_COLUMNS] : ["SERVICE", ...STATS_COLUMNS],
        rows,
        tableWidth(this),
      ),
    );
  },
});

function statsCells(stats: TrafficStats): readonly string[] {
  const {
    answers: responsesByClass,
    requests,
    rejected,
    retries,
    unreached: connectFailures,
    broken: invalidResponses,
    open: openCount,
    bytesIn,
    bytesOut,
    firstByteMs,
    tookMs: durationMs,
  } = stats;
  const counts = [
    requests,
    responsesByClass["2"],
    responsesByClass["3"],
    responsesByClass["4"],
    responsesByClass["5"],
    rejected,
    retries,
  ];
  return [
    ...[...counts, connectFailures + invalidResponses, openCount].map(String),
    formatBytes(bytesIn),
    formatBytes(bytesOut),
    `${firstByteMs}/${durationMs} ms`,
  ];
}

/**
 * davit ingress log: shows the requests to a service's routes on all nodes. If a node is unreachable, its name is
 * printed, and the lines of the other nodes are still shown.
 */
const ingressLog = buildCommand<AccessLogFlags, [string], CliContext>({
  docs: {
    brief: "show the access log of a service's routes",
    fullDescription: `Shows the access log of a service's routes, if they have 'access_log: true'.

Each line has the client, host name, "request", status, bytes sent, milliseconds until the first byte and until the end, and the container's address.
The nodes keep the lines in their systemd journals (unit davit-ingress).`,
  },
  parameters: {
    aliases: ACCESS_LOG_ALIASES,
    positional: singleServiceArgument("read", "SERVICE", "name, ID or start of the ID"),
    flags: ACCESS_LOG_FLAGS,
  },
  async func(flags, ref) {
    await printLogs(this, flags, async (client, query, signal) => client.accessLog(ref, query, signal), "proxy");
  },
});

type TrustFlags = YesFlag & { readonly proxyProtocol: boolean; readonly none: boolean; readonly json: boolean };

const ingressTrust = buildCommand<TrustFlags, string[], CliContext>({
  docs: {
    brief: "show or replace the load balancers that may name their clients",
    fullDescription: `Replaces the list of load balancers that may name their clients. Without arguments, shows it.

From these addresses, the client is the last entry of X-Forwarded-For, and X-Forwarded-Proto says whether it used HTTPS.
Let the balancer check /.davit/health on port 80.`,
  },
  parameters: {
    positional: {
      kind: "array",
      parameter: { parse: String, placeholder: "ADDRESS", brief: "an address or network, such as 10.0.0.2" },
    },
    flags: {
      proxyProtocol: booleanFlag("they must send the PROXY protocol instead, also in checks"),
      none: booleanFlag("empty the list"),
      yes: YES_FLAG,
      json: JSON_FLAG,
    },
    aliases: { y: "yes" },
  },
  async func({ proxyProtocol, none, yes, json }, ...addresses) {
    const isSetting = addresses.length > 0 || proxyProtocol;
    if (none && isSetting)
      throw new DavitError("invalid_input", "--none takes no addresses and no --proxy-protocol", {
        hint: "leave out one or the other",
      });
    const client = await this.client();
    const before = await client("GET /v1/ingress/trust");
    if (addresses.length > 0)
      await new Consent(this, { yes }).require(lostTrustDangers(before, { addresses, proxyProtocol }));
    const trust =
      none || isSetting ? await client("PUT /v1/ingress/trust", { body: { addresses, proxyProtocol } }) : before;
    if (trust.laggingNodes !== undefined)
      throw new DavitError(
        "unavailable",
        `the list is saved, but not yet applied on ${trust.laggingNodes.join(", ")}`,
        { hint: "run `davit node ls`" },
      );
    if (json) return printJson(this, trust);
    if (trust.addresses.length === 0) return printResult(this, "the ingress trusts no load balancer");
    const source = trust.proxyProtocol ? "the PROXY protocol" : "X-Forwarded-For and X-Forwarded-Proto";
    printResult(this, `the ingress trusts ${source} from ${trust.addresses.join(", ")}`);
  },
});

function lostTrustDangers(before: TrustedProxies, after: TrustedProxies): readonly Danger[] {
  const dropped = before.addresses.filter((address) => !after.addresses.includes(address));
  const losses = [
    ...(dropped.length > 0 ? [`trust ${dropped.join(", ")}`] : []),
    ...(before.proxyProtocol && !after.proxyProtocol ? ["accept the PROXY protocol"] : []),
  ];
  if (losses.length === 0) return [];
  const words = [
    ...dropped,
    ...after.addresses,
    ...(before.proxyProtocol || after.proxyProtocol ? ["--proxy-protocol"] : []),
  ];
  const message = `the ingress would no longer ${losses.join(", and no longer ")}`;
  const hint = `the command replaces the list. To add to it, run \`davit ingress trust ${words.join(" ")}\``;
  return [{ kind: "settings_dropped", subject: "ingress", message, hint }];
}

export const INGRESS_COMMANDS: Commands = { ls: ingressLs, stats: ingressStats, log: ingressLog, trust: ingressTrust };

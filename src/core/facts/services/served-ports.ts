// Derives the container ports that a service's routes and published ports lead to, and reads what agents report about
// them. Pure.

import type { IngressSpec } from "../../model/network/ingress.ts";
import { isAnyAddress } from "../../model/network/published-port.ts";
import type { Task, TaskStatus } from "../../model/records.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";

/** This many published ports in a row are a range. Programs such as FTP servers open these ports only on demand. */
const MIN_RANGE_PORTS = 5;
/** A task's status lists at most this many ports, the lowest ones. */
export const MAX_LISTENING_PORTS = 20;
/** These runtimes (gVisor, Kata Containers) have a kernel of their own, so the host does not see their sockets. */
const SANDBOX_RUNTIME = /runsc|gvisor|kata/;

/** `address` is what clients ask for: a route, or a published port. `port` is the TCP port in the container. */
export type PortMapping = { readonly address: string; readonly port: number };

/** Returns the mappings whose ports agents can watch. */
export function portMappingsOf({ mode, template, ingress = [] }: ServiceSpec): readonly PortMapping[] {
  if (ingress.length + template.ports.length === 0) return [];
  const { networkMode, runtime } = template.container;
  if (isJobMode(mode) || networkMode !== undefined || SANDBOX_RUNTIME.test(runtime.runtimeName ?? "")) return [];
  const tcpPorts = template.ports.filter(({ protocol }) => protocol === "tcp");
  const rangePorts = portsInRanges(sortedPorts(tcpPorts.map(({ target }) => target)));
  return [
    ...ingress.map((route) => ({ address: addressOfRoute(route), port: route.port })),
    ...tcpPorts
      .filter(({ target }) => !rangePorts.has(target))
      .map(({ published: { from, to }, hostIp = "", target }) => ({
        // If davit chooses the published port, only the target tells two mappings apart.
        address: from === to ? `${hostIp}:${from}` : `${target}`,
        port: target,
      })),
  ];
}

function portsInRanges(ports: readonly number[]): ReadonlySet<number> {
  const rows = Map.groupBy(ports, (port, index) => port - index);
  return new Set([...rows.values()].filter((row) => row.length >= MIN_RANGE_PORTS).flat());
}

/** Returns why clients cannot reach a running task on one of these ports, if its agent reports one as closed. */
export function closedPortReason(status: TaskStatus | undefined, ports: readonly number[] = []): string | undefined {
  if (status?.state !== "running") return undefined;
  return status.ports?.closed.find(({ port }) => ports.includes(port))?.reason;
}

/** Returns each port once, in ascending order. */
export function sortedPorts(ports: readonly number[]): readonly number[] {
  return ports.length < 2 ? ports : [...new Set(ports)].toSorted((a, b) => a - b);
}

/** Formats ports as "port 80", "ports 80 and 443" or "ports 1, 2 and 3". */
export function formatPorts(ports: readonly number[]): string {
  const last = ports.at(-1);
  return ports.length < 2 ? `port ${last}` : `ports ${ports.slice(0, -1).join(", ")} and ${last}`;
}

/** The status with which programs answer when their own code has failed. Other errors may be a maintenance page. */
export const SERVER_ERROR_STATUS = 500;

/** Programs that listen early answer with errors for some seconds. Requests are held for longer than this. */
export const ROUTE_ANSWER_WAIT_MS = 20_000;

/** A request to another port might be logged as an attack, or be stored: log collectors share 5000 with Flask. */
const USUAL_HTTP_PORTS: ReadonlySet<number> = new Set([80, 3000, 8000, 8080]);

export type PublicRoute = Pick<IngressSpec, "host" | "path" | "port" | "tls" | "stripPath" | "requestHeaders">;

/** Returns what anybody can ask with HTTP/1.1: the routes, the shortest path first, and then the published web ports. */
export function publicRoutesOf({ ingress = [], template }: ServiceSpec): readonly PublicRoute[] {
  const routes = ingress
    .filter(({ host, protocol, redirectTo }) => !host.startsWith("*") && (protocol ?? redirectTo) === undefined)
    .filter(({ users, allow, deny }) => (users ?? allow ?? deny) === undefined)
    .toSorted((a, b) => a.path.length - b.path.length);
  const webPorts = template.ports
    .filter(({ protocol, hostIp = "" }) => protocol === "tcp" && isAnyAddress(hostIp))
    .filter(({ target, published }) => USUAL_HTTP_PORTS.has(target) || USUAL_HTTP_PORTS.has(published.from))
    .filter(({ target }) => !ingress.some(({ port }) => port === target))
    .map(({ target: port, published: { from, to } }): PublicRoute => {
      return { host: from === to ? `localhost:${from}` : `localhost:${port}`, path: "/", port, tls: "off" };
    });
  return [...routes, ...webPorts];
}

export function addressOfRoute({ host, path }: PublicRoute): string {
  return `${host}${path}`;
}

export function describeStatus(status: number): string {
  return status === 0 ? "no answer" : `status ${status}`;
}

/** Whether the task gets requests although it does not answer its route as the old task did. Its update is not done. */
export function servesWithErrors({ routeCheck }: Task): boolean {
  return routeCheck?.role === "new" && routeCheck.isServing === true;
}

/** Whether a task's `routeAnswer` shows that it serves. */
export function isGoodAnswer(status: number): boolean {
  return status > 0 && status < SERVER_ERROR_STATUS;
}

/** A status without `listeningPorts` reports only listeners on exposed ports. */
export function listensForConnections(status: TaskStatus | undefined): boolean {
  return status?.isListening === true || (status?.listeningPorts?.length ?? 0) > 0;
}

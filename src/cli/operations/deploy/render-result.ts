// Renders the lines that say how long a deployment took, and where the stack answers: one when the new version serves,
// and the last one when it has succeeded. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import type { IngressSpec } from "#contract/services/ingress-spec.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { withBrackets } from "#core/base/ip-address.ts";
import { isAnyAddress } from "#core/model/network/published-port.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { formatElapsed } from "../../render/status-lines.ts";

/** A range of ports would fill the screen. */
const MAX_ADDRESSES = 8;

type Deployment = {
  readonly stack: StackSpec;
  readonly isPartial: boolean;
  readonly services: readonly ServiceView[];
  readonly progress: readonly ProgressView[];
};

type ResultLines = {
  readonly serving: (progress: readonly ProgressView[]) => string | undefined;
  readonly deployed: (progress: readonly ProgressView[]) => string;
};

export function resultLines(
  deployment: Omit<Deployment, "progress">,
  startedAtMs: number,
  nowMs: () => number,
): ResultLines {
  return {
    serving: (progress) => renderServing({ ...deployment, progress }, nowMs() - startedAtMs),
    deployed: (progress) => renderResult({ ...deployment, progress }, nowMs() - startedAtMs),
  };
}

/** Returns nothing for a stack without an address. */
function renderServing(deployment: Deployment, tookMs: number): string | undefined {
  const list = listAddresses(deployment);
  return list === "" ? undefined : `${deployment.stack.name} is up (${formatElapsed(tookMs)})${list}`;
}

function renderResult(deployment: Deployment, tookMs: number): string {
  const { stack, isPartial, progress } = deployment;
  const time = `(${formatElapsed(tookMs)})`;
  const onTrial = progress.flatMap(({ service, state }) => (state === "trial" ? service : []));
  if (onTrial.length > 0) return `${stack.name} waits for the promotion of ${onTrial.join(", ")} ${time}`;
  const names = isPartial ? stack.services.map(({ name }) => name) : [stack.name];
  return `${names.join(", ")} ${names.length === 1 ? "is" : "are"} deployed ${time}${listAddresses(deployment)}`;
}

function listAddresses({ stack, services, progress }: Deployment): string {
  const serving = stack.services.flatMap(({ name, ingress = [] }) => {
    const service = services.find((candidate) => candidate.name === name);
    const view = progress.find((candidate) => candidate.service === name);
    return service && view && (view.healthy > 0 || service.asleep === true) ? [{ service, view, ingress }] : [];
  });
  const urls = serving.flatMap(({ service, view, ingress }) =>
    ingress.flatMap((route) => (route.redirectTo === undefined ? urlOf(route) + caveatOf(route, service, view) : [])),
  );
  const addresses = [...new Set([...urls, ...serving.flatMap(({ service, view }) => portsOf(service, view))])];
  const more = addresses.length > MAX_ADDRESSES ? ` and ${addresses.length - MAX_ADDRESSES} more` : "";
  return addresses.length === 0 ? "" : `: ${addresses.slice(0, MAX_ADDRESSES).join(", ")}${more}`;
}

function urlOf({ host, path, tls, protocol }: IngressSpec): string {
  if (protocol === "tcp") return `${host}:443`;
  return `${tls === "off" ? "http" : "https"}://${host}${path === "/" ? "" : path}`;
}

function caveatOf({ host }: IngressSpec, service: ServiceView, view: ProgressView): string {
  if (view.hostsWithoutCertificate?.includes(host)) return " (no certificate yet: see `davit certificate ls`)";
  if (service.maintenance === true) return " (in maintenance)";
  return "";
}

function portsOf({ publishedPorts = [] }: ServiceView, { tasks }: ProgressView): readonly string[] {
  const hostPorts = tasks.flatMap((task) => (task.desired === "running" ? task.hostPorts : []));
  return [...publishedPorts, ...hostPorts].map(
    ({ hostIp = "", published, protocol }) =>
      `${isAnyAddress(hostIp) ? "port " : `${withBrackets(hostIp)}:`}${published}${protocol === "udp" ? "/udp" : ""}`,
  );
}

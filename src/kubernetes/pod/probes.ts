// Converts a health check to Kubernetes probes. In Compose, one check decides whether a task has started, is ready, or
// must be restarted. So the check becomes a startup, a readiness and a liveness probe with the same handler. Pure.

import type { Probe, ProbeKind, ProbeOf } from "#core/model/services/service-spec.ts";
import type { ServiceContext } from "../base/context.ts";
import { escapeDollars, type ManifestFields, toSeconds } from "../base/manifest.ts";

/** Returns the probes of a service. `imageCheck` lists the timing fields that override the image's own HEALTHCHECK. */
export function probesOf({ spec, addNote }: ServiceContext): ManifestFields {
  const { probe, intervalMs, timeoutMs, retries, startPeriodMs, startIntervalMs } = spec.template.health;
  const { imageCheck: overrides = [] } = spec;
  const handler = handlerOf(probe);
  if (handler === undefined) {
    if (probe.kind === "image")
      addNote(
        "healthcheck",
        `Kubernetes does not run the image's own HEALTHCHECK, if it has one${overrides.length === 0 ? "" : `: ${overrides.map(composeKey).join(", ")} have no effect`}`,
        "write the check into healthcheck.test, or set healthcheck: {disable: true}",
      );
    return {};
  }
  const timeoutSeconds = atLeastOne(toSeconds(timeoutMs));
  const failureThreshold = atLeastOne(retries);
  const periodicProbe = {
    ...handler,
    periodSeconds: atLeastOne(toSeconds(intervalMs)),
    timeoutSeconds,
    failureThreshold,
  };
  const startIntervalSeconds = atLeastOne(toSeconds(startIntervalMs));
  // In Compose, failed checks do not count during the start period. So the startup probe allows for the start period
  // plus the normal number of retries.
  const startupLimitMs = startPeriodMs + Math.max(1, retries) * intervalMs;
  const startup = {
    ...handler,
    periodSeconds: startIntervalSeconds,
    timeoutSeconds,
    failureThreshold: atLeastOne(Math.ceil(startupLimitMs / (startIntervalSeconds * 1_000))),
  };
  return { startupProbe: startup, readinessProbe: periodicProbe, livenessProbe: periodicProbe };
}

/** Converts a spec field name to its Compose key: startPeriodMs → start_period. */
function composeKey(name: string): string {
  return name.replace(/Ms$/, "").replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

/** Builds the Kubernetes probe handler for each probe kind. */
const HANDLERS = {
  image: () => undefined,
  none: () => undefined,
  command: ({ argv }) => ({ exec: { command: argv.map(escapeDollars) } }),
  shell: ({ command }) => ({ exec: { command: ["/bin/sh", "-c", escapeDollars(command)] } }),
  http: ({ path, port }) => ({ httpGet: { path, port } }),
  tcp: ({ port }) => ({ tcpSocket: { port } }),
  grpc: ({ port, service }) => ({ grpc: service === "" ? { port } : { port, service } }),
} satisfies { readonly [Kind in ProbeKind]: (probe: ProbeOf<Kind>) => ManifestFields | undefined };

/** Returns undefined if there is no handler. This includes unknown probe kinds in a spec from a newer davit version. */
function handlerOf(probe: Probe): ManifestFields | undefined {
  return (HANDLERS[probe.kind] as ((probe: Probe) => ManifestFields | undefined) | undefined)?.(probe);
}

function atLeastOne(value: number): number {
  return Math.max(1, value);
}

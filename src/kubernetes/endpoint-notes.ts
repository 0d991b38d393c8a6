// Adds notes (warnings in the export) for the endpoint settings of a service that Kubernetes lacks or handles
// differently: load balancing, draining, scale to zero, links and network policy. `spec.reach` holds the settings for
// how clients reach the service. Pure.

import type { ServiceContext } from "./base/context.ts";

export function addEndpointNotes({ spec, addNote }: ServiceContext): void {
  const { endpointMode, balance, drainMs, policy } = spec.reach ?? {};
  if (endpointMode === "dnsrr")
    addNote(
      "deploy.endpoint_mode",
      "'dnsrr' has no effect: the exported Service has a cluster IP",
      "set clusterIP: None in the Service",
    );
  if (balance === "client")
    addNote(
      "x-davit.balance",
      "'client' has no effect: connections are spread at random",
      "set sessionAffinity: ClientIP in the Service",
    );
  if (drainMs !== undefined)
    addNote(
      "x-davit.drain",
      `${drainMs} ms: Kubernetes stops a pod without waiting for open connections`,
      "add a preStop hook that sleeps, and a longer stop_grace_period",
    );
  if (spec.scale !== undefined) {
    const { min, idleMs, ports, sleep } = spec.scale;
    addNote(
      "x-davit.scale",
      `{min: ${min}, idle: ${idleMs} ms${sleep === undefined ? "" : `, sleep: ${sleep}`}}, ports ${ports.join(", ")}: a Deployment does not scale to zero`,
      "use an autoscaler that can scale to zero",
    );
  }
  if (spec.template.sleepsWithStack)
    addNote(
      "x-davit.idle",
      `${spec.stackIdleMs} ms: Kubernetes does not freeze an idle stack, so its pods keep running`,
      "plan memory for all pods, or use an autoscaler that can scale to zero",
    );
  for (const { name, service } of spec.links ?? [])
    addNote(
      "links",
      `in Kubernetes, the name '${name}' does not lead to ${service}`,
      `add a Service named ${name}, or use the linked service's own name`,
    );
  if (policy === undefined) return;
  const callers = policy.map(({ from, ports }) => {
    const portTexts = ports.map(({ port, protocol }) => (protocol === "tcp" ? `${port}` : `${port}/${protocol}`));
    return `${from} (${portTexts.join(", ")})`;
  });
  addNote(
    "x-davit.policy",
    `only ${callers.join(", ") || "nobody"} may connect to it: in Kubernetes, all services on its networks can`,
    "write a NetworkPolicy for it",
  );
}

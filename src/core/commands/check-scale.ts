// Validates that a service with `x-davit.scale` can scale to zero. Pure.

import { isPort } from "../model/published-port.ts";
import { MAX_WAKING_PORTS, MIN_IDLE_MS } from "../model/scale.ts";
import type { ServiceSpec } from "../model/service-spec.ts";
import { type Fault, invalid } from "./fault.ts";

/** Returns the errors in the settings for scaling to zero. */
export function scaleFaults({ name, scale, mode, template, reach }: ServiceSpec): readonly Fault[] {
  if (scale === undefined) return [];
  const faults: string[] = [];
  if (mode.kind !== "replicated") faults.push(`is ${mode.kind}: only replicated services can scale down when idle`);
  if (scale.idleMs < MIN_IDLE_MS) faults.push(`idle is ${scale.idleMs} ms: the minimum is ${MIN_IDLE_MS / 1_000} s`);
  if (template.container.networkMode !== undefined)
    faults.push(
      `has network mode ${template.container.networkMode}: its containers have no address in davit's network, so davit does not see connections`,
    );
  if (reach?.endpointMode === "dnsrr")
    faults.push("has no address of its own (endpoint_mode: dnsrr): without tasks, clients could not connect");
  if (template.ports.some((port) => port.mode === "host"))
    faults.push("publishes ports in host mode: without tasks, nothing listens on them");
  if (scale.ports.length === 0)
    faults.push("has no TCP port that can start it again: list one in ports, expose or x-davit.ingress");
  if (scale.ports.length > MAX_WAKING_PORTS)
    faults.push(`has ${scale.ports.length} TCP ports: at most ${MAX_WAKING_PORTS} can start it again`);
  const wrong = scale.ports.find((port) => !isPort(port));
  if (wrong !== undefined) faults.push(`port ${wrong} is not from 1 to 65535`);
  return faults.map((fault) => invalid(name, `x-davit.scale: ${fault}`));
}

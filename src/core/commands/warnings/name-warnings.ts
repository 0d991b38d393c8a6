// Warns where a name does not lead where it does under Docker Compose, and says which line to change. Pure.

import { confinedPatternsOf } from "../../facts/access/confined-stacks.ts";
import { usesHostGateway } from "../../facts/network/host-gateway.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";

const SENTINEL = /(redis|valkey)-sentinel|--sentinel\b/;
/** Matches the server's image or program, but not tools such as redis-commander, nor a client's `redis://` address. */
const REDIS_SERVER = /^(\S*[/:])?(redis|valkey)([:@ ]|-\d)|\b(redis|valkey)-server\b/;

export function nameWarnings(state: State, services: readonly ServiceSpec[]): readonly string[] {
  const withoutHost = services.filter(
    ({ stack, template }) => usesHostGateway(template.container) && confinedPatternsOf(state, stack).length > 0,
  );
  return [
    ...withoutHost.map(
      ({ name }) =>
        `${name}: in a confined stack, host-gateway reaches only published ports and the ingress. Run the host's program as a service`,
    ),
    ...sentinelWarnings(services),
  ];
}

/**
 * Sentinel identifies a server by its address, and learns both the service's and the task's. The name cannot lead to
 * the task instead, because clients such as nginx would keep that address after an update.
 */
function sentinelWarnings(services: readonly ServiceSpec[]): readonly string[] {
  if (!services.some((service) => SENTINEL.test(programOf(service)))) return [];
  return services.flatMap((service) => {
    const { name, reach, mode, template } = service;
    const program = programOf(service);
    const hasTwoAddresses = reach?.endpointMode !== "dnsrr" && template.container.networkMode === undefined;
    const isOneServer =
      REDIS_SERVER.test(program) && !SENTINEL.test(program) && mode.kind === "replicated" && mode.replicas === 1;
    if (!isOneServer || !hasTwoAddresses || program.includes("-announce-ip")) return [];
    return `${name}: after a failover, Sentinel takes the addresses of this service and of its task for two servers. Unless its configuration sets it, add "--replica-announce-ip ${name}" to redis-server in its command, then send "SENTINEL RESET *" to the Sentinels that already run`;
  });
}

function programOf({ template: { container } }: ServiceSpec): string {
  return `${container.image} ${[...(container.entrypoint ?? []), ...(container.command ?? [])].join(" ")}`;
}

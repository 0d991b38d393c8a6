// Warns about Traefik's labels that no Traefik reads, and shows the routes that do the same. Pure.

import { ingressLineOf } from "../../facts/network/traefik-routes.ts";
import { membersOf } from "../../facts/stacks/companions.ts";
import { mayAffectEachOther } from "../../facts/volumes/host-folders.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";

export function traefikWarnings(state: State, services: readonly ServiceSpec[]): readonly string[] {
  const hasTraefikFor = (stack: string | undefined): boolean =>
    [...services, ...membersOf(state).map(({ spec }) => spec)].some(
      (other) => isTraefik(other) && mayAffectEachOther(state, stack, other.stack),
    );
  return services.flatMap((service) => {
    const labels = { ...service.labels, ...service.template.container.labels };
    const isRouted =
      Object.keys(labels).some((key) => key.startsWith("traefik.")) && labels["traefik.enable"] !== "false";
    if (!isRouted || service.ingress !== undefined || hasTraefikFor(service.stack)) return [];
    const advice = ingressLineOf(labels) ?? "a route in x-davit.ingress";
    return `${service.name} has Traefik's labels, but no Traefik in the cluster reads them. For the built-in ingress, give it ${advice}`;
  });
}

/** Only the last part of the image's name counts, because traefik/whoami is an example application. */
function isTraefik({ template }: ServiceSpec): boolean {
  return /traefik[^/]*$/.test(template.container.image);
}

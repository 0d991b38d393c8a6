// Finds stored settings that earlier davit releases accepted but this release rejects. These settings are left out of
// the specifications that nodes receive. The coordinator logs them at start-up. Pure.

import { specOf } from "../../facts/services/current-version.ts";
import { ERROR_PAGE_STATUSES } from "../../model/network/ingress.ts";
import { hostIpProblem } from "../../model/network/published-port.ts";
import type { State } from "../../model/world.ts";

export type IgnoredSetting = { readonly service: string; readonly reason: string };

/** Lists the invalid published ports and error pages of all services. */
export function findIgnoredSettings(state: State): readonly IgnoredSetting[] {
  return [...state.service.values()].flatMap((service) => {
    const { template, ingress = [] } = specOf(state, service);
    const ports = template.ports.flatMap(({ published, hostIp }) => {
      const problem = hostIpProblem(hostIp);
      return problem === undefined ? [] : [`port ${published.from}: ${problem}`];
    });
    const pages = ingress.flatMap(({ host, path, errorPages = {} }) =>
      Object.keys(errorPages)
        .filter((status) => !ERROR_PAGE_STATUSES.includes(status))
        .map((status) => `ingress ${host}${path}: '${status.slice(0, 60)}' is not a status code with an error page`),
    );
    return [...ports, ...pages].map((reason) => ({ service: service.name, reason }));
  });
}

// Decides whether a stack's route could get requests that are meant for another stack or for the dashboard. Pure.

import { dashboardOf } from "../facts/access/dashboard.ts";
import { coversHost, type IngressSpec } from "../model/network/ingress.ts";
import type { State } from "../model/world.ts";
import { type ByOwner, deployedByOwner } from "./deployed-by-owner.ts";
import type { Reserved } from "./reserved-after-restore.ts";

export class RouteScope {
  readonly #state: State;
  readonly #stack: string;
  readonly #reservedAfterRestore: Reserved["hosts"];
  #cachedRoutes: ByOwner<IngressSpec> | undefined;

  constructor(state: State, stack: string, reservedAfterRestore: Reserved["hosts"]) {
    this.#state = state;
    this.#stack = stack;
    this.#reservedAfterRestore = reservedAfterRestore;
  }

  /** Whether the dashboard is served at this host name. No service can have that name. */
  isDashboardHost(host: string): boolean {
    return dashboardOf(this.#state)?.host === host;
  }

  takesOthersRequests({ host, path, protocol }: IngressSpec): boolean {
    const isAlreadyDeployed = this.#deployed().own.some(
      (route) => route.host === host && route.path === path && route.protocol === protocol,
    );
    return !isAlreadyDeployed && this.isServedOutside(host);
  }

  /** Whether another stack or the dashboard has a route that overlaps with this host name. */
  isServedOutside(host: string): boolean {
    const overlaps = (other: string): boolean => coversHost(host, other) || coversHost(other, host);
    const dashboard = dashboardOf(this.#state);
    return (
      this.#deployed().others.some((route) => overlaps(route.host)) ||
      (dashboard !== undefined && overlaps(dashboard.host)) ||
      this.#reservedAfterRestore.some(overlaps)
    );
  }

  #deployed(): ByOwner<IngressSpec> {
    return (this.#cachedRoutes ??= deployedByOwner(this.#state, this.#stack, ({ ingress = [] }) => ingress));
  }
}

// Remembers since when each route has held its requests, and decides what may not wait for ever for the gap's end.

import type { NetworkView } from "#ports/node-network.ts";
import { HOLD_MS } from "./config/hold.ts";
import { type ProxyConfig, proxyConfig } from "./config/proxy-config.ts";

export class HoldTimes {
  /** By the ID of the service. */
  #sinceMs: ReadonlyMap<string, number> = new Map();

  /**
   * Returns what the proxy must serve now. A coordinator may die before it has ordered the old task to stop. So a task
   * that is still ready after the longest wait gets requests again.
   */
  configFor(view: NetworkView, nowMs: number): ProxyConfig {
    const config = proxyConfig(view);
    const heldIds = config.routes.flatMap(({ serviceId, isHeld }) => (isHeld ? serviceId : []));
    this.#sinceMs = new Map(heldIds.map((id) => [id, this.#sinceMs.get(id) ?? nowMs]));
    const isOverdue = (id: string): boolean => nowMs - (this.#sinceMs.get(id) ?? nowMs) >= HOLD_MS;
    if (!heldIds.some(isOverdue)) return config;
    const ingress = view.ingress.map((section) =>
      isOverdue(section.serviceId) ? { ...section, gap: { stoppingTaskIds: [] } } : section,
    );
    return proxyConfig({ ...view, ingress });
  }

  /** An old worker accepts no commands, so the requests that it holds could not be released after a reload. */
  reloadDelayMs(nowMs: number): number {
    return Math.max(0, Math.max(...this.#sinceMs.values()) + HOLD_MS - nowMs);
  }
}

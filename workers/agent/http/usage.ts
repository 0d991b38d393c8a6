// Returns the usage counters of this node, its tasks and its ingress. They are measured only when the coordinator
// requests them.

import { setImmediate, setTimeout } from "node:timers/promises";
import type { TaskCounters, UsageReading } from "#core/model/nodes/usage-counters.ts";
import { containerCounters, hostCounters } from "../host/usage.ts";
import type { HttpHandlerContext } from "./context.ts";

/** Timeout for the proxy's statistics. If the proxy hangs, the CPU and memory counters must still be returned. */
const PROXY_TIMEOUT_MS = 2_000;
/** The coordinator only compares container IDs, and whole ones would be a quarter of each reading. */
const SHORT_ID_CHARS = 12;

/**
 * Reads all counters. The ingress returns each service's traffic statistics in the field `figures`. There, `answers`
 * counts the responses by status class: `answers["5"]` is the number of 5xx responses.
 */
export async function readUsage({ core, ingress }: HttpHandlerContext): Promise<UsageReading> {
  const trafficStats = await Promise.race([ingress.trafficStats(), setTimeout(PROXY_TIMEOUT_MS, [], { ref: false })]);
  const services = Object.fromEntries(
    trafficStats.map(({ serviceId, figures: stats }) => [
      serviceId,
      { requests: stats.requests, errors: stats.answers["5"] },
    ]),
  );
  const routes = ingress.routeCounters();
  const host = { bootId: core.clock.bootId(), bootMs: core.clock.bootMs(), node: hostCounters("") };
  const tasks: Record<string, TaskCounters> = {};
  for (const container of core.engineView.containers) {
    const { id, labels, startedAtMs = 0 } = container;
    const [taskId, counters] = [labels["davit.task"], containerCounters("", container)];
    if (taskId === undefined || counters === undefined) continue;
    tasks[taskId] = { ...counters, containerId: id.slice(0, SHORT_ID_CHARS), ageMs: core.clock.nowMs() - startedAtMs };
    // Yield to the event loop, so that a hundred containers do not delay heartbeats and DNS responses.
    await setImmediate();
  }
  return { ...host, tasks, services, ...(Object.keys(routes).length > 0 && { routes }) };
}

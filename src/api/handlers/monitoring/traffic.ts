// Handles the API endpoints for traffic statistics, metrics and access logs.

import type * as contract from "#contract/network/ingress.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { findProblems } from "#core/problems/find-problems.ts";
import type { Handlers } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { accessLogStream } from "./access-log-stream.ts";
import { healthMetricLines } from "./health-metrics.ts";
import { collectTrafficStats, ingressStatsView } from "./ingress-stats.ts";
import { renderMetrics } from "./metrics.ts";
import { clusterViews, isProblemVisible, allowedStackOf } from "./status.ts";

export function trafficHandlers(deps: ApiDependencies) {
  const { backend } = deps;
  let inFlight: ReturnType<typeof collectTrafficStats> | undefined;
  // Concurrent requests share one query of the nodes, so that callers cannot overload the nodes.
  const collectSharedStats = (): ReturnType<typeof collectTrafficStats> =>
    (inFlight ??= collectTrafficStats(backend).finally(() => void (inFlight = undefined)));

  return {
    "GET /v1/ingress/stats": async ({ query }) => {
      const serviceId =
        query.service === undefined ? undefined : resolveService(backend.world().state, query.service).id;
      return ingressStatsView(backend.world().state, await collectSharedStats(), serviceId);
    },
    "GET /v1/metrics": async ({ actor }) => {
      const [trafficStats, readings] = await Promise.all([collectSharedStats(), backend.usage.rawCounters()]);
      const [views, allowedStack] = [clusterViews(deps), allowedStackOf(deps, actor)];
      const problems = findProblems(views, backend.nowMs()).filter((problem) =>
        isProblemVisible(problem, allowedStack),
      );
      return new Response(renderMetrics(backend.world(), trafficStats, readings, healthMetricLines(views, problems)), {
        headers: { "content-type": "text/plain; version=0.0.4; charset=utf-8", "cache-control": "no-store" },
      });
    },
    "GET /v1/services/{ref}/access-log": ({ params, query, actor }) =>
      accessLogStream(deps, actor, resolveService(backend.world().state, params.ref), query),
  } satisfies Partial<Handlers<typeof contract>>;
}

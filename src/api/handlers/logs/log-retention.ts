// Handles the API endpoints for log retention. Nodes keep the logs of removed containers, up to these limits.

import type * as contract from "#contract/monitoring/log-retention.ts";
import { logRetentionOf, setLogRetention } from "#core/commands/cluster/cluster-settings.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

export function logRetentionHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  return {
    "GET /v1/log-retention": () => logRetentionOf(deps.backend.world().state),
    "PATCH /v1/log-retention": async ({ body, actor }) =>
      (await mutate(deps, actor, "logRetention.update", setLogRetention(body))).result,
  };
}

// Defines the watch endpoint, which streams the cluster's lists (nodes, services, tasks and so on) and their changes,
// so that clients need not poll.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, integer } from "../base/response-fields.ts";
import { clusterProblemsSchema } from "../monitoring/status.ts";
import { listCertificates } from "../network/ingress.ts";
import { listNodes } from "../nodes/nodes.ts";
import { listJobs } from "../services/jobs.ts";
import { listRollouts } from "../services/rollouts.ts";
import { listServices } from "../services/services.ts";
import { listTasks } from "../services/tasks.ts";
import { listVolumes } from "../volumes/volumes.ts";

/**
 * Returns the schema for the changes to one list. `answer` is the response schema of the list's endpoint. The field
 * `set` holds the new and changed items. The field `removed` holds the keys of removed items. The whole object is
 * absent if the list is unchanged.
 */
function listChangesSchema<List extends z.ZodType>({ answer }: { readonly answer: List }) {
  return optional(z.object({ set: answer, removed: z.array(text) }));
}

const watchStateSchema = z
  .object({
    revision: integer,
    nodes: listChangesSchema(listNodes),
    services: listChangesSchema(listServices),
    tasks: listChangesSchema(listTasks),
    rollouts: listChangesSchema(listRollouts),
    jobs: listChangesSchema(listJobs),
    volumes: listChangesSchema(listVolumes),
    certificates: listChangesSchema(listCertificates),
    problems: listChangesSchema({ answer: clusterProblemsSchema }),
  })
  .openapi("WatchState");
/** Items are keyed by `id`, except rollouts (`serviceId`) and certificates (`name`). */
export type WatchState = Infer<typeof watchStateSchema>;

export const watch = endpoint("GET /v1/watch", {
  summary: "Follows the cluster: events `state` (all lists, then their changes) and `usage` (every 5 s)",
  access: "read",
  answer: watchStateSchema,
  sends: "events",
});

// The lists of the cluster as one stream of events, for programs that show them and should not poll.

import { z } from "@hono/zod-openapi";
import { optional, text, whole } from "./answer-fields.ts";
import { endpoint } from "./endpoint.ts";
import { listCertificates } from "./ingress.ts";
import { listJobs } from "./jobs.ts";
import { listNodes } from "./nodes.ts";
import type { Of } from "./of.ts";
import { listRollouts } from "./rollouts.ts";
import { listServices } from "./services.ts";
import { clusterProblemsSchema } from "./status.ts";
import { listTasks } from "./tasks.ts";
import { listVolumes } from "./volumes.ts";

/** New and changed items of a list, and the keys of those that left it. Absent if the list is unchanged. */
function changesOf<List extends z.ZodType>({ answer }: { readonly answer: List }) {
  return optional(z.object({ set: answer, removed: z.array(text) }));
}

const watchStateSchema = z
  .object({
    revision: whole,
    nodes: changesOf(listNodes),
    services: changesOf(listServices),
    tasks: changesOf(listTasks),
    rollouts: changesOf(listRollouts),
    jobs: changesOf(listJobs),
    volumes: changesOf(listVolumes),
    certificates: changesOf(listCertificates),
    problems: changesOf({ answer: clusterProblemsSchema }),
  })
  .openapi("WatchState");
/** The key of an item is its `id`; of a rollout its `serviceId`, of a certificate its `name`. */
export type WatchState = Of<typeof watchStateSchema>;

export const watch = endpoint("GET /v1/watch", {
  summary: "Follows the cluster: events `state` (all lists, then their changes) and `usage` (every 5 s)",
  access: "read",
  answer: watchStateSchema,
  sends: "events",
});

// Defines the status schema of the coordinator's controllers, which do its background work.

import { z } from "@hono/zod-openapi";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";

export const controllerStatusSchema = z
  .object({
    name: text,
    state: z.enum(["idle", "running", "stopped"]),
    /**
     * The last run. Absent if the controller has not run yet. If a piece of the controller's work has failed and is
     * waiting for a retry, this field shows that failure.
     */
    lastRun: optional(z.object({ at: timestamp, ok: z.boolean(), error: optional(text) })),
    /**
     * The number of consecutive failures. It excludes failures that are already reported for a volume, a node or an
     * image.
     */
    failures: integer,
  })
  .openapi("ControllerStatus");
export type ControllerStatus = Infer<typeof controllerStatusSchema>;

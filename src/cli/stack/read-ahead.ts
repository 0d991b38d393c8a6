// Starts all the reads that the checks before a deployment need, so that they take one round trip together. The list
// affects only speed: a check that reads something else gets its answer later.

import type { CliContext } from "../context.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";

/** `context` must share its reads. Errors are left to the check that needs the answer. */
export async function readAhead(context: CliContext, name: string, volumes: StackSpec["volumes"] = []): Promise<void> {
  const client = await context.client();
  void Promise.allSettled([
    client("GET /v1/version"),
    client("GET /v1/services", { stack: name }),
    client("GET /v1/ingress"),
    client("GET /v1/images"),
    client("GET /v1/stacks/{name}/project", { name }),
    client("GET /v1/stacks/{name}/local-paths", { name }),
    client("GET /v1/stacks/{name}/unmounted-volumes", { name }),
    client("GET /v1/volumes"),
    ...volumes.flatMap(({ name: ref, folder }) => (folder ? client("GET /v1/volumes/{ref}/listing", { ref }) : [])),
  ]);
}

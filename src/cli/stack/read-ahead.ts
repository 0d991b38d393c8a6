// Starts all the reads that the checks before a deployment need, so that they take one round trip together. The list
// affects only speed: a check that reads something else gets its answer later.

import type { CliContext } from "../context.ts";

/** `context` must share its reads. Errors are left to the check that needs the answer. */
export async function readAhead(context: CliContext, name: string): Promise<void> {
  const client = await context.client();
  const readListings = async (): Promise<unknown> => {
    const volumes = await client("GET /v1/volumes");
    const ofFolders = volumes.filter(({ stack, folder }) => stack === name && folder !== undefined);
    return await Promise.all(ofFolders.map(({ id }) => client("GET /v1/volumes/{ref}/listing", { ref: id })));
  };
  void Promise.allSettled([
    client("GET /v1/version"),
    client("GET /v1/services", { stack: name }),
    client("GET /v1/ingress"),
    client("GET /v1/images"),
    client("GET /v1/stacks/{name}/project", { name }),
    client("GET /v1/stacks/{name}/local-paths", { name }),
    client("GET /v1/stacks/{name}/unmounted-volumes", { name }),
    readListings(),
  ]);
}

// Reads which services to wait for, after the coordinator has accepted a change of their stack. If the connection breaks
// now, the user must not think that the change has failed.

import type { ServiceView } from "#contract/services/services.ts";
import type { CliContext } from "../../base/context.ts";
import { withOperationNote } from "../../base/poll.ts";

/** `operation` names the change in messages, such as "the deployment". */
export async function servicesAfterChange(
  context: CliContext,
  stack: string,
  operation: string,
): Promise<readonly ServiceView[]> {
  const client = await context.client();
  return await client("GET /v1/services", { stack }).catch((error: unknown) => {
    throw withOperationNote(error, { operation, progressCommand: `\`davit stack ps ${stack}\`` });
  });
}

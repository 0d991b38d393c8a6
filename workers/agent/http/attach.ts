// Starts the container of a one-off task (`davit run`), which the agent has already created. Connects the container's
// input and output to an upgraded HTTP connection.

import type { Duplex } from "node:stream";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import type { QueryReader } from "#core/protocol/agent-api.ts";
import type { HttpHandlerContext } from "./context.ts";
import { serveSession } from "./exec.ts";

/**
 * Runs until the container exits or the connection closes. If the container cannot be started, throws before the HTTP
 * upgrade.
 */
export async function serveAttach(
  { core, engine }: HttpHandlerContext,
  taskId: string,
  query: QueryReader<"attach">,
  socket: Duplex,
  head: Uint8Array,
): Promise<void> {
  const assignment = core.assignments.tasks.get(asId<"task">(taskId));
  const container = core.engineView.containers.find(
    ({ labels, state }) => labels["davit.task"] === taskId && state === "created",
  );
  if (assignment?.isOneOff !== true || assignment.desired !== "running" || container === undefined)
    throw new DavitError(
      "unavailable",
      `cannot start task ${taskId}: it has no prepared one-off container on this node`,
    );
  const request = {
    tty: assignment.container.tty === true,
    cols: Number(query.get("cols")),
    rows: Number(query.get("rows")),
  };
  await serveSession(socket, head, (onOutput) => engine.startAttached(container.id, request, onOutput));
}

// Connects an upgraded HTTP connection to a TCP port of a task's container, for `davit port-forward`. The data is sent
// in the same frame format as the input and output of an `exec` session.

import { once } from "node:events";
import { createConnection } from "node:net";
import type { Duplex } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import type { QueryReader } from "#core/protocol/agent-api.ts";
import { socketControls } from "../engine/exec.ts";
import { addressOf } from "../plan/base/shared-network.ts";
import { isUp } from "../plan/base/types.ts";
import type { HttpHandlerContext } from "./context.ts";
import { serveSession } from "./exec.ts";

/** The container is on this host, so it answers at once or not at all. */
const CONNECT_TIMEOUT_MS = 5_000;

/** Runs until either side closes. If the port does not accept the connection, throws before the HTTP upgrade. */
export async function serveConnect(
  context: HttpHandlerContext,
  taskId: string,
  query: QueryReader<"connect">,
  socket: Duplex,
  head: Uint8Array,
): Promise<void> {
  const address = { host: runningAddressOf(context, taskId), port: Number(query.get("port")) };
  await serveSession(socket, head, async (onOutput) => {
    const target = createConnection({ ...address, allowHalfOpen: true, noDelay: true });
    await once(target, "connect", { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) }).catch((cause: unknown) => {
      target.destroy();
      const reason = reasonOf(cause).includes("ECONNREFUSED")
        ? "nothing listens on it, or only on localhost"
        : reasonOf(cause);
      throw new DavitError("unavailable", `cannot connect to port ${address.port} of the container: ${reason}`, {
        cause,
      });
    });
    target.on("data", (bytes: Uint8Array) => onOutput("stdout", bytes));
    return {
      ...socketControls(target),
      resize: async () => {},
      exited: once(target, "end").then(() => 0),
      close: () => void target.on("error", () => {}).destroy(),
    };
  });
}

function runningAddressOf({ core }: HttpHandlerContext, taskId: string): string {
  const assignment = core.assignments.tasks.get(asId<"task">(taskId));
  const running = core.engineView.containers.find(
    (container) => container.labels["davit.task"] === taskId && isUp(container),
  );
  if (assignment === undefined || running === undefined)
    throw new DavitError("unavailable", `cannot connect to task ${taskId}: it has no running container on this node`);
  const { networkMode } = assignment.container;
  if (networkMode === "none") throw new DavitError("invalid_input", "cannot connect: the container has no network");
  return addressOf(assignment, running.labels);
}

// Opens the streams of `davit run`, `cp` and `port-forward` to a task's container. All of them use the same frame
// format as `exec`.

import type { Duplex } from "node:stream";
import { DavitError, ignoreNotFound } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import { type CopyRequest, dockerCopyArgv, type TaskStreamRequest } from "#core/protocol/task-streams.ts";
import type { AgentClient } from "./client.ts";

/** Throws `not_supported` if the node's agent is too old. */
export async function openTaskStream(
  client: AgentClient,
  node: Node,
  taskId: string,
  request: TaskStreamRequest,
): Promise<Duplex> {
  try {
    switch (request.kind) {
      case "attach":
        return await client.openFrameStream(node, "attach", {
          taskId,
          query: { cols: String(request.cols), rows: String(request.rows) },
        });
      case "connect":
        return await client.openFrameStream(node, "connect", { taskId, query: { port: String(request.port) } });
      case "copy":
        return await openCopy(client, node, request);
    }
  } catch (cause) {
    if (!(cause instanceof DavitError) || cause.code !== "not_found") throw cause;
    throw new DavitError("not_supported", `the agent of ${node.name} is too old for this command`, {
      hint: "run davit upgrade, then try again",
      cause,
    });
  }
}

async function openCopy(
  client: AgentClient,
  node: Node,
  { containerId, path, direction }: CopyRequest,
): Promise<Duplex> {
  const query = { containerId, path, direction };
  const stream = await client.openFrameStream(node, "copyFiles", { query }).catch(ignoreNotFound);
  return (
    stream ??
    (await client.openFrameStream(node, "hostStream", { query: { argv: JSON.stringify(dockerCopyArgv(query)) } }))
  );
}

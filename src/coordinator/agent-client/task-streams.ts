// Opens the streams of `davit run`, `cp` and `port-forward` to a task's container. All of them use the same frame
// format as `exec`.

import type { Duplex } from "node:stream";
import type { Node } from "#core/model/records.ts";
import type { TaskStreamRequest } from "#core/protocol/task-streams.ts";
import type { AgentClient } from "./client.ts";

export async function openTaskStream(
  client: AgentClient,
  node: Node,
  taskId: string,
  request: TaskStreamRequest,
): Promise<Duplex> {
  switch (request.kind) {
    case "attach":
      return await client.openFrameStream(node, "attach", {
        taskId,
        query: { cols: String(request.cols), rows: String(request.rows) },
      });
    case "connect":
      return await client.openFrameStream(node, "connect", { taskId, query: { port: String(request.port) } });
    case "copy": {
      const { containerId, path, direction } = request;
      return await client.openFrameStream(node, "copyFiles", { query: { containerId, path, direction } });
    }
  }
}

// Serves `davit cp`: chooses the program that reads or writes a container's files, and streams its tar archive.

import { readFileSync } from "node:fs";
import type { Duplex } from "node:stream";
import type { QueryReader } from "#core/protocol/agent-api.ts";
import { dockerCopyArgv } from "#core/protocol/task-streams.ts";
import { tryRead } from "#disk/read-file.ts";
import type { HttpHandlerContext } from "./context.ts";
import { streamProgram } from "./host-stream.ts";

export async function serveCopy(
  { engine, core }: HttpHandlerContext,
  query: QueryReader<"copyFiles">,
  socket: Duplex,
  head: Uint8Array,
): Promise<void> {
  const [containerId, path] = [query.get("containerId") ?? "", query.get("path") ?? ""];
  const direction = query.get("direction") === "upload" ? "upload" : "download";
  const pid = (await engine.inspectContainer(containerId))?.pid;
  const argv =
    pid !== undefined && sharesFilesWithHost(containerId, pid)
      ? [process.execPath, "copy-helper", direction, containerId, String(pid), path]
      : dockerCopyArgv({ containerId, path, direction });
  const copy = (): Promise<void> => streamProgram(argv, socket, head);
  const taskId = core.engineView.container(containerId)?.labels["davit.task"] ?? "";
  await (core.lightSleep?.whileThawed(taskId, copy) ?? copy());
}

/** Only Docker reaches the files of a sandbox such as gVisor, and knows the owners in a container with mapped users. */
function sharesFilesWithHost(containerId: string, pid: number): boolean {
  const read = (path: string): string => tryRead(() => readFileSync(`/proc/${path}`, "utf8")) ?? "";
  return (
    read(`${pid}/cgroup`).includes(containerId) &&
    read(`${pid}/mountinfo`).includes(" /etc/hosts ") &&
    read(`${pid}/uid_map`) === read("self/uid_map")
  );
}

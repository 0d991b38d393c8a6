// Counts the connections of a container's clients that are in use. A pool keeps its connections open for hours, so only
// their last data tells them from a request.

import { type RunHostCommand, runOrThrow } from "../os/run-command.ts";

/** A connection that has been silent for this long after the server's last data is idle. */
const IDLE_AFTER_MS = 1_000;

export async function countUsedConnections(run: RunHostCommand, pid: number): Promise<number> {
  const argv = ["nsenter", `--net=/proc/${pid}/ns/net`, "ss", "-Htnia"];
  return parseUsedConnections(await runOrThrow(run, "list the connections of a container", argv));
}

/** Reads the output of `ss -Htnia`, in which the details of a socket follow on an indented line. */
export function parseUsedConnections(output: string): number {
  const sockets = output.split(/\n(?=\S)/).map((text) => {
    const [state, , , local = "", peer = ""] = text.trim().split(/\s+/);
    // ss omits a value of 0.
    const valueOf = (name: string): number => Number(new RegExp(`\\b${name}:(\\d+)`).exec(text)?.[1] ?? 0);
    const [sentMsAgo, receivedMsAgo] = [valueOf("lastsnd"), valueOf("lastrcv")];
    const awaitsAnswer = valueOf("bytes_received") > 0 && (receivedMsAgo < sentMsAgo || valueOf("bytes_sent") === 0);
    const isUsed = awaitsAnswer || Math.min(sentMsAgo, receivedMsAgo) < IDLE_AFTER_MS;
    return { state, port: local.slice(local.lastIndexOf(":")), isRemote: hostOf(peer) !== hostOf(local), isUsed };
  });
  const ports = new Set(sockets.flatMap(({ state, port }) => (state === "LISTEN" ? port : [])));
  return sockets.filter(
    ({ state, port, isRemote, isUsed }) => state === "ESTAB" && ports.has(port) && isRemote && isUsed,
  ).length;
}

function hostOf(endpoint: string): string {
  return endpoint.slice(0, endpoint.lastIndexOf(":"));
}

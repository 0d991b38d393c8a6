// Lets another machine log in with the user's keys without having them. A socket on that machine answers like an
// ssh-agent, and this process signs. The socket is removed when the SSH connection ends.

import { dirname } from "node:path";
import { scriptArgv } from "../base/script.ts";
import type { Connection } from "../connection/connection.ts";
import { runUntilClosed } from "../connection/dial.ts";
import { serveAsAgent, type SigningKey } from "../keys/agent-protocol.ts";
import holdFolderScript from "./hold-folder.sh" with { type: "text" };

/** Creates the socket, in a folder that must not exist yet. Rejects if the SSH server does not allow that. */
export async function forwardSigningSocket(
  connection: Connection,
  path: string,
  keys: () => readonly SigningKey[],
): Promise<void> {
  const folder = await runUntilClosed(connection, scriptArgv("davit-keys", holdFolderScript, dirname(path)));
  if (!folder.isReady) throw new Error(folder.stderr.trim() || "the session has ended");
  connection.client.on("unix connection", ({ socketPath }, accept) => {
    if (socketPath === path) void serveAsAgent(accept(), keys);
  });
  await new Promise<void>((resolve, reject) => {
    connection.client.openssh_forwardInStreamLocal(path, (error) => (error ? reject(error) : resolve()));
  });
}

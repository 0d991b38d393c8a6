// Lets the coordinator log in to a host as the user, without any of the user's keys. This machine logs in, and
// authorizes a new key there until the work is done or its connection ends.

import type { JoinRequest } from "#contract/nodes/nodes.ts";
import { createKeyPair } from "../base/key-pair.ts";
import { scriptArgv } from "../base/script.ts";
import type { Connection } from "../connection/connection.ts";
import { runUntilClosed } from "../connection/dial.ts";
import holdKeyScript from "./hold-key.sh" with { type: "text" };

/**
 * Calls `send` even if this machine cannot authorize the key. The coordinator then reports a wrong address or an unknown
 * host key as usual, or else `ssh_keys_refused`.
 */
export async function withTemporaryKey<Result>(
  connection: Connection | undefined,
  request: JoinRequest,
  send: (request: JoinRequest) => Promise<Result>,
): Promise<Result> {
  const { publicKey, privateKey } = createKeyPair("davit-temporary");
  const done = new AbortController();
  try {
    if (connection !== undefined)
      await runUntilClosed(connection, scriptArgv("davit-key", holdKeyScript, publicKey), {
        onOpen: (input) => done.signal.addEventListener("abort", () => input.end()),
      }).catch(() => undefined);
    const { agentSocket: _localSocket, ...login } = request;
    return await send({ ...login, identities: [privateKey], identitiesOnly: true });
  } finally {
    done.abort();
  }
}

// Creates the API client for one login session of the dashboard that the coordinator itself serves. The client
// connects over a Unix socket and uses the session's token.

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { createClient } from "#client/client.ts";
import type { Upstream } from "./upstream.ts";

export function socketUpstream(socketPath: string, token: string, loadUpload: Upstream["loadUpload"]): Upstream {
  const dial = async (): Promise<Socket> => {
    const socket = connect(socketPath);
    await once(socket, "connect");
    return socket;
  };
  return {
    client: createClient({ kind: "dial", dial, displayAddress: socketPath, token }, { userAgent: "davit dashboard" }),
    loadUpload,
  };
}

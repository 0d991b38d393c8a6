// Connects a session of the coordinator's own dashboard to the API, over a Unix socket and with the session's token.

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { createClient } from "../client/client.ts";
import type { NextRunTime } from "../core/model/job.ts";
import type { Upstream } from "./tab.ts";

export function socketUpstream(socketPath: string, token: string, nextRunTime: NextRunTime): Upstream {
  const dial = async (): Promise<Socket> => {
    const socket = connect(socketPath);
    await once(socket, "connect");
    return socket;
  };
  return {
    client: createClient({ kind: "dial", dial, displayAddress: socketPath, token }, { userAgent: "davit dashboard" }),
    loadNextRunTime: () => Promise.resolve(nextRunTime),
  };
}

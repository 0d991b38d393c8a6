// Reaches the node on the coordinator's own machine without SSH. So a change of that machine's address or of its SSH
// server does not separate the two.

import { once } from "node:events";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { HostShell } from "#ports/host-shell.ts";
import { readFileOrEmpty } from "../base/local-file.ts";
import { NODE_FILE } from "../base/paths.ts";
import { quoteArgv } from "../base/quote.ts";
import { parseNodeFile } from "../host-files/node-file.ts";
import { SSH_COMMAND_FILE } from "../host-files/units.ts";
import { LOCAL_SHELL } from "../shell/local-shell.ts";

export type OwnNode = {
  /** Undefined if this machine is no node, or this process may not open its agent's sockets. */
  readonly id: () => string | undefined;
  readonly dial: (path: string) => Promise<Duplex>;
  /** Runs the commands that the cluster's key may run over SSH. */
  readonly shell: HostShell;
};

export const OWN_NODE: OwnNode = {
  id: () => (process.getuid?.() === 0 ? parseNodeFile(readFileOrEmpty(NODE_FILE))?.nodeId : undefined),
  dial: async (path) => {
    const socket = connect(path);
    await once(socket, "connect").catch((cause: unknown) => {
      throw new DavitError("unavailable", `cannot reach the agent on the coordinator's machine: ${reasonOf(cause)}`, {
        hint: "check that the agent is running there (`systemctl status davit-agent`)",
        cause,
      });
    });
    return socket.on("error", () => socket.destroy());
  },
  shell: {
    target: "the coordinator's machine",
    closed: new Promise(() => undefined),
    close: () => Promise.resolve(),
    exec: (argv, options) =>
      LOCAL_SHELL.exec(["env", `SSH_ORIGINAL_COMMAND=${quoteArgv(argv)}`, "/bin/sh", SSH_COMMAND_FILE], options),
  },
};

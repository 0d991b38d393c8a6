// Defines `davit port-forward`, which listens on this machine and passes each connection on to a port of a service's
// container, through the coordinator. The port need not be published.

import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { buildCommand } from "@stricli/core";
import type { ExecStream } from "#client/exec.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { YES_FLAG, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { variadicRefArgument } from "../../base/refs.ts";
import { requireOwnStack } from "../../operations/project/other-project.ts";
import {
  findService,
  PROJECT_ALIASES,
  PROJECT_FLAGS,
  type ProjectFlags,
  completeProjectServiceNames,
} from "../../operations/project/project.ts";
import { findRunningTasks, INDEX_FLAG } from "./tasks.ts";

type Flags = ProjectFlags & YesFlag & { readonly index?: number; readonly address: string };
type PortPair = { readonly local: number; readonly remote: number };

export const portForward = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "reach a service's port from this machine, even if it is not published: davit port-forward db 5432",
    fullDescription:
      "Listens on this machine until Ctrl-C, and passes each TCP connection on to a running task of the service. '15432:5432' listens on another local port, and ':5432' on any free one.",
  },
  parameters: {
    aliases: { ...PROJECT_ALIASES, y: "yes" },
    positional: {
      ...variadicRefArgument(
        "SERVICE [LOCAL:]PORT",
        "service, then ports of its container",
        completeProjectServiceNames,
      ),
      minimum: 2,
    },
    flags: {
      address: {
        kind: "parsed",
        parse: String,
        default: "127.0.0.1",
        brief: "address to listen on",
        placeholder: "IP",
      },
      index: INDEX_FLAG,
      ...PROJECT_FLAGS,
      yes: YES_FLAG,
    },
  },
  async func(flags, name = "", ...portTexts) {
    const pairs = portTexts.map(parsePortPair);
    await requireOwnStack(this, flags, [name]);
    const service = await findService(this, flags, name);
    const client = await this.client();
    // Each connection looks for a task again, so that forwarding continues after an update.
    const connect = async (port: number): Promise<ExecStream> => {
      const [task] = await findRunningTasks(this, service, flags.index);
      return await client.connect(task.id, port);
    };
    const servers: Server[] = [];
    const interrupted = Promise.withResolvers<void>();
    try {
      // Report a missing permission or a closed port now, instead of at the first connection.
      for (const { remote } of pairs) (await connect(remote)).close();
      for (const pair of pairs) {
        const server = await listen(flags.address, pair, (socket) => void forward(this, socket, connect(pair.remote)));
        servers.push(server);
        const { port } = server.address() as AddressInfo;
        printResult(this, `forwarding ${flags.address}:${port} to port ${pair.remote} of ${service.name}`);
      }
      this.onInterrupt(interrupted.resolve);
      await interrupted.promise;
    } finally {
      for (const server of servers) server.close();
    }
  },
});

function parsePortPair(text: string): PortPair {
  const [, localText, remoteText = "0"] = /^(?:(\d{0,5}):)?(\d{1,5})$/.exec(text) ?? [];
  const pair = { local: Number(localText ?? remoteText), remote: Number(remoteText) };
  if (pair.remote === 0 || Math.max(pair.local, pair.remote) > 65_535)
    throw new DavitError("invalid_input", `'${text}' is not a port: write 5432, or 15432:5432 for another local port`);
  return pair;
}

async function listen(
  host: string,
  { local, remote }: PortPair,
  onConnection: (socket: Socket) => void,
): Promise<Server> {
  const server = createServer({ allowHalfOpen: true, noDelay: true }, onConnection);
  try {
    await once(server.listen(local, host), "listening");
    return server;
  } catch (cause) {
    throw new DavitError("conflict", `cannot listen on ${host}:${local}: ${reasonOf(cause)}`, {
      hint: `write :${remote} to use any free port of this machine`,
      cause,
    });
  }
}

/** Never rejects: a failed connection is reported, and the others continue. */
async function forward(context: CliContext, socket: Socket, streamPromise: Promise<ExecStream>): Promise<void> {
  socket.on("error", () => socket.destroy());
  try {
    const stream = await streamPromise;
    if (socket.destroyed) return stream.close();
    socket.on("close", () => stream.close());
    socket.on("drain", () => stream.setOutputPaused(false));
    stream.onOutput((_name, bytes) => {
      if (!socket.write(bytes)) stream.setOutputPaused(true);
    });
    stream
      .writeAll(socket.iterator({ destroyOnReturn: false }) as AsyncIterable<Uint8Array>)
      .catch(() => socket.destroy());
    await stream.exited;
    socket.end(() => socket.destroy());
  } catch (error) {
    if (!socket.destroyed) printInfo(context, `davit: a connection failed: ${reasonOf(error)}`);
    socket.destroy();
  }
}

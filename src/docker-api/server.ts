// Serves the Docker API on a Unix socket that only this user can open, because whoever connects has the user's rights
// in the cluster.

import { lstatSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { stageSocket } from "#api/server/private-socket.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { createDockerApi } from "./api.ts";
import type { DockerApiOptions } from "./handler.ts";

export type DockerServer = { readonly stop: () => Promise<void> };

/** Replaces a socket that a killed server has left behind, but no other file. */
export async function serveDockerApi(path: string, options: DockerApiOptions): Promise<DockerServer> {
  try {
    const existing = lstatSync(path, { throwIfNoEntry: false });
    if (existing?.isSocket() === false) throw new Error("it exists and is not a socket");
    if (existing !== undefined && !(await isAbandoned(path))) throw new Error("another program listens on it");
    using staged = stageSocket(path);
    const answer = createDockerApi(options);
    // Logs and events can be silent for a long time. On a Unix socket, `server.timeout` has no effect.
    const withoutTimeout: object = { idleTimeout: 0 };
    const server = Bun.serve({ ...withoutTimeout, unix: staged.tempPath, fetch: (request) => answer(request) });
    staged.publish();
    return {
      stop: async () => {
        rmSync(path, { force: true });
        await server.stop(true);
      },
    };
  } catch (cause) {
    throw new DavitError("invalid_input", `cannot listen on ${path}: ${reasonOf(cause)}`, {
      hint: "choose another path with `davit docker serve --socket PATH`",
      cause,
    });
  }
}

function isAbandoned(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    socket.once("connect", () => (socket.destroy(), resolve(false)));
    socket.once("error", ({ code }: NodeJS.ErrnoException) => resolve(code === "ECONNREFUSED" || code === "ENOENT"));
  });
}

// Provides a fake engine on a real Unix socket. It answers `/_ping` like Docker and passes all other requests to the
// test.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

export type SocketEngine = {
  readonly socketPath: string;
  /** Aborts open responses and stops accepting requests. */
  readonly kill: () => Promise<void>;
  /** Like `kill`, and also deletes the socket's folder. */
  readonly stop: () => Promise<void>;
};

/** Starts the engine. The caller must stop it. */
export async function startSocketEngine(
  answer: (request: Request) => Response | Promise<Response>,
): Promise<SocketEngine> {
  const folder = await mkdtemp(join(tmpdir(), "davit-engine-"));
  const socketPath = join(folder, "engine.sock");
  const server = Bun.serve({
    unix: socketPath,
    fetch: (request) =>
      new URL(request.url).pathname === "/_ping"
        ? new Response("OK", { headers: { "api-version": "1.41" } })
        : answer(request),
  });
  const kill = (): Promise<void> => server.stop(true);
  const stop = async (): Promise<void> => {
    await kill();
    await rm(folder, { recursive: true });
  };
  return { socketPath, kill, stop };
}

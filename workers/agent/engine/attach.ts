// Attaches to the input and output of a created container, and then starts it, so that no output is lost.

import { type AttachRequest, type ContainerEngine, EngineError, type ExecSession } from "#ports/container-engine.ts";
import { forwardOutput, socketControls, openUpgradedConnection, waitForClose } from "./exec.ts";
import { CALL_TIMEOUT_MS, type EngineHttp } from "./http-client.ts";

/**
 * How often to ask Docker whether the container has exited. Docker closes the connection first and records the exit
 * shortly afterwards.
 */
const EXIT_POLL_INTERVAL_MS = 50;

type Engine = Pick<ContainerEngine, "startContainer" | "stopContainer" | "inspectContainer">;

/** Closing the session stops the container, so that the container ends even if the coordinator is gone. */
export async function startAttached(
  http: EngineHttp,
  engine: Engine,
  id: string,
  { tty, cols, rows }: AttachRequest,
  onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void,
): Promise<ExecSession> {
  const path = await http.path(`/containers/${id}/attach`);
  const query = "stream=1&stdin=1&stdout=1&stderr=1";
  const socket = await openUpgradedConnection(
    http,
    `${path}?${query}`,
    "",
    `attach to ${id.slice(0, 12)}`,
    CALL_TIMEOUT_MS,
  );
  const closed = waitForClose(socket);
  forwardOutput(socket, tty, onOutput);
  const close = (): void => {
    socket.destroy();
    // If the stop fails, the agent stops the container when the coordinator removes its task.
    engine.stopContainer(id).catch(() => {});
  };
  await engine.startContainer(id).catch((error: unknown) => {
    close();
    throw error;
  });
  const resize = async (width: number, height: number): Promise<void> => {
    await http.json(`/containers/${id}/resize`, {
      method: "POST",
      query: { w: String(width), h: String(height) },
      description: "resize the terminal",
    });
  };
  // Resizing fails if the command has already exited.
  if (tty && cols > 0 && rows > 0) await resize(cols, rows).catch(() => {});
  const exited = closed.then(() => waitForExit(engine, id));
  exited.catch(() => {});
  return { ...socketControls(socket), resize, exited, close };
}

async function waitForExit(engine: Engine, id: string): Promise<number> {
  for (;;) {
    const container = await engine.inspectContainer(id);
    if (container === undefined) throw new EngineError("not_found", "the container was removed");
    if (["exited", "dead", "removing"].includes(container.state)) return container.exitCode ?? 1;
    await Bun.sleep(EXIT_POLL_INTERVAL_MS);
  }
}

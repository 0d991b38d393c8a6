// Lets a serverless function finish its work. While work that was passed to `waitUntil` goes on, a file tells the agent
// that the function is not idle. When its task stops, open requests and that work get the time that the agent allows.

import { rmSync, writeFileSync } from "node:fs";
import {
  BACKGROUND_WORK_FILE,
  FUNCTION_IMAGE,
  RUNTIME_VARIABLES,
  stopTimeoutMs,
} from "../../../src/core/model/function.ts";
import { DEFAULT_STOP_GRACE_MS } from "../../../src/core/model/service-spec.ts";
import type { FunctionServer, ServerInput } from "./fetch-server.ts";
import { BackgroundTasks, type LogError } from "./handler.ts";

/** Most work ends sooner and needs no file. A function sleeps after 10 s at the earliest. */
const MARK_INTERVAL_MS = 1_000;
/** The runtime ends this much before it would be killed, so that it can log what is lost. */
const EXIT_MARGIN_MS = 500;
/** A request that times out needs a moment for its answer. */
const ANSWER_MARGIN_MS = 1_000;

/** Creates the tracker of `waitUntil` for a function that serves requests. `isLocal` means that there is no agent. */
export function createBackgroundTasks(logError: LogError, isLocal: boolean): BackgroundTasks {
  let timer: Timer | undefined;
  const mark = (): void => {
    try {
      if (background.pendingCount > 0) return writeFileSync(BACKGROUND_WORK_FILE, "");
      rmSync(BACKGROUND_WORK_FILE, { force: true });
    } catch (error) {
      logError("the function may go to sleep although work passed to waitUntil goes on", error);
    }
    clearInterval(timer);
    timer = undefined;
  };
  const background = new BackgroundTasks(logError, () => {
    if (!isLocal) timer ??= setInterval(mark, MARK_INTERVAL_MS).unref();
  });
  // If /tmp is a volume, an earlier container may have left the file.
  if (!isLocal) mark();
  process.once("exit", () => {
    if (background.pendingCount > 0)
      logError("the task ends before work passed to waitUntil has finished. A stop_grace_period gives it more time");
  });
  return background;
}

/**
 * Stops the server and waits for its work. A stream may never end, so requests get only the grace period, or the rest of
 * the request timeout.
 */
export async function finishWork(
  server: FunctionServer,
  { background, watchdog, timeoutMs }: ServerInput,
): Promise<void> {
  const stopGraceMs = Number(process.env[RUNTIME_VARIABLES.stopGraceMs] ?? DEFAULT_STOP_GRACE_MS);
  const env = { [RUNTIME_VARIABLES.timeoutMs]: String(timeoutMs) };
  const requestsMs = Math.max(stopGraceMs, watchdog.lastRequestAtMs + timeoutMs + ANSWER_MARGIN_MS - performance.now());
  await Promise.race([
    Promise.race([server.stop(), after(requestsMs)]).then(() => background.finish()),
    after(stopTimeoutMs({ image: FUNCTION_IMAGE, env, stopGraceMs }) - EXIT_MARGIN_MS),
  ]);
}

/** Resolves after the delay. The timer does not keep the process alive. */
export function after(delayMs: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, Math.max(delayMs, 0)).unref());
}

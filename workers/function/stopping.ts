// Lets a serverless function finish its open requests and its background work (promises passed to `waitUntil`) before
// its container stops. While background work runs, a marker file tells the agent that the function is not idle.

import { rmSync, writeFileSync } from "node:fs";
import {
  BACKGROUND_WORK_FILE,
  FUNCTION_IMAGE,
  RUNTIME_VARIABLES,
  stopTimeoutMs,
} from "#core/model/functions/function.ts";
import { DEFAULT_STOP_GRACE_MS } from "#core/model/services/service-spec.ts";
import type { FunctionServer, ServerInput } from "./fetch-server.ts";
import { BackgroundTasks, type LogError } from "./handler.ts";

/**
 * How often the marker file is updated. Most background work ends within this time and needs no file. The delay is
 * safe, because a function is scaled to zero only after at least 10 s without activity.
 */
const MARK_INTERVAL_MS = 1_000;
/** The runtime exits this long before it would be killed, so that it can log that work is unfinished. */
const EXIT_MARGIN_MS = 500;
/** Extra time to send the error response of a request that has timed out. */
const ANSWER_MARGIN_MS = 1_000;

/** Creates the tracker of `waitUntil` for a function that serves requests. `isLocal` means that there is no agent. */
export function createBackgroundTasks(logError: LogError, isLocal: boolean): BackgroundTasks {
  let timer: Timer | undefined;
  const updateMarkerFile = (): void => {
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
    if (!isLocal) timer ??= setInterval(updateMarkerFile, MARK_INTERVAL_MS).unref();
  });
  // If /tmp is a volume, an earlier container may have left the file.
  if (!isLocal) updateMarkerFile();
  process.once("exit", () => {
    if (background.pendingCount > 0)
      logError("the task ends before work passed to waitUntil has finished. A stop_grace_period gives it more time");
  });
  return background;
}

/**
 * Stops the server and waits for its work. A stream may never end, so the wait for requests is limited to the grace
 * period or the rest of the latest request's timeout, whichever is longer.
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

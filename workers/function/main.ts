// Implements the runtime for serverless functions: `davit run-function FOLDER` loads a bundle, then serves its requests
// or calls its `scheduled` handler once. It is PID 1 in a function's container, and `davit function dev` runs it on the
// user's machine.

import {
  DEFAULT_MAX_BODY_BYTES,
  DEFAULT_REQUEST_TIMEOUT_MS,
  FUNCTION_PORT,
  RUNTIME_VARIABLES,
  type WorkerSettings,
} from "#core/model/functions/function.ts";
import { type Handlers, loadBundle, type ModuleExports, unpackBundle } from "./bundle.ts";
import { runSnapshotCommand } from "./data.ts";
import { SERVING_FOREVER_EVENT } from "./deno.ts";
import { type FunctionServer, serveHandlers, serveOwnServer, type ServerInput } from "./fetch-server.ts";
import { installGlobals, readVariables } from "./globals.ts";
import { BackgroundTasks, type LogError } from "./handler.ts";
import { openOtherVersions } from "./other-versions.ts";
import { type OwnServer, OwnServers } from "./own-servers.ts";
import { exportsFetch, findHandlers, findIgnoredOptions, findNodeApp, type NodeApp } from "./program.ts";
import { openAssets } from "./static-folder.ts";
import { after, createBackgroundTasks, finishWork } from "./stopping.ts";
import { WatchdogSharedState } from "./watchdog-shared-state.ts";
import { adviceForWrite, createWorkingDirectory } from "./working-directory.ts";

/**
 * Timeout for loading the bundle. It must be under one minute, because after a minute davit treats a task as ready even
 * if it is not listening on its port.
 */
const LOAD_TIMEOUT_MS = 30_000;
/** How long a program's own SIGTERM listener may work after the last request. It is half the default grace period. */
const CLEANUP_TIMEOUT_MS = 5_000;
/**
 * Matches the lines to remove from an error's text: stack frames inside davit, and the code excerpt (its line numbers
 * refer to the bundle).
 */
const INTERNAL_ERROR_LINES = /^(?: *\d+ \|.*| *\^| +at .*workers\/function\/.*)\n/gm;
const SIGTERM_EXIT_CODE = 143;

/** Resolves with the exit code. */
export async function runFunction([bundleFolder = ".", ...command]: readonly string[]): Promise<number> {
  const snapshotExitCode = await runSnapshotCommand(bundleFolder);
  if (snapshotExitCode !== undefined) return snapshotExitCode;
  let folder = bundleFolder;
  const logError: LogError = (text, ...errors) => {
    const errorTexts = errors.map((error) =>
      Bun.inspect(error).replaceAll(INTERNAL_ERROR_LINES, "").replaceAll(`${folder}/`, "").trimEnd(),
    );
    console.error(["davit", text, ...errorTexts].join(": "));
    const advice = adviceForWrite(errorTexts.join(), process.env);
    if (advice !== undefined) console.error(`davit: ${advice}`);
  };
  if (command.length > 0) logError(`the command '${command.join(" ")}' has no effect on a function`);
  // PID 1 ignores signals for which it has no handler
  const stopped = new Promise<void>((resolve) => void process.once("SIGTERM", () => resolve()));
  try {
    folder = createWorkingDirectory(unpackBundle(bundleFolder), process.env, logError);
    process.chdir(folder);
    // `dueAtMs` is the scheduled time of a run. Without it, the function serves requests.
    if (runtimeVariable("dueAtMs") === undefined) return await serve(folder, logError, stopped);
    return await Promise.race([runScheduled(folder, logError), stopped.then(() => SIGTERM_EXIT_CODE)]);
  } catch (error) {
    logError("the function cannot start", error);
    return 1;
  }
}

function runtimeVariable(name: keyof typeof RUNTIME_VARIABLES): string | undefined {
  return process.env[RUNTIME_VARIABLES[name]];
}

function workerSettings(): WorkerSettings | undefined {
  const json = runtimeVariable("worker");
  return json === undefined ? undefined : (JSON.parse(json) as WorkerSettings);
}

/** Runs the program's top-level code. */
function loadProgram(folder: string, background: BackgroundTasks): Promise<ModuleExports> {
  installGlobals(folder, workerSettings(), background.context);
  const servingForever = new Promise<ModuleExports>((resolve) => {
    process.once(SERVING_FOREVER_EVENT, () => setImmediate(resolve, {}));
  });
  const loaded = loadBundle(folder);
  // If loading fails after the program has begun to wait for its server, the error becomes an unhandled rejection, and
  // is logged.
  void servingForever.then(() => loaded);
  return Promise.race([loaded, servingForever]);
}

async function runScheduled(folder: string, logError: LogError): Promise<number> {
  const background = new BackgroundTasks(logError);
  // `davit function dev --scheduled` must not open the program's servers to the network
  if (runtimeVariable("localPort") !== undefined) OwnServers.record(FUNCTION_PORT, true, logError);
  const handlers = findHandlers(await loadProgram(folder, background));
  if (!hasScheduledHandler(handlers, logError)) return 1;
  const event = { scheduledTime: Number(runtimeVariable("dueAtMs")), cron: runtimeVariable("cron") ?? "" };
  try {
    await handlers.scheduled?.(event, readVariables(workerSettings()), background.context);
  } catch (error) {
    logError("scheduled failed", error);
    return 1;
  }
  return (await background.finish()) ? 0 : 1;
}

async function serve(folder: string, logError: LogError, stopped: Promise<void>): Promise<number> {
  const input = startServerInput(logError);
  const { port, timeoutMs, watchdog, background } = input;
  const isLocal = runtimeVariable("localPort") !== undefined;
  // exit if the parent process, `davit function dev`, is killed
  if (isLocal) process.once("disconnect", () => process.exit(0));
  process.channel?.unref();
  const ownServers = OwnServers.record(port, isLocal, logError);
  const exports = await loadProgram(folder, background);
  const handlers = findHandlers(exports);
  const hasSchedule = runtimeVariable("hasSchedule") !== undefined;
  if (hasSchedule && !hasScheduledHandler(handlers, logError)) return 1;
  if (handlers.scheduled !== undefined && !hasSchedule)
    logError("the 'scheduled' handler is not called: there is no schedule");
  const server = await startServer(input, exports, handlers, ownServers);
  if (server === undefined) {
    logError(
      "the function cannot start: it exports no handler and starts no HTTP server. Write export default { fetch(request) { … } }",
    );
    return 1;
  }
  // one unhandled error must not abort the requests of other clients
  process.on("unhandledRejection", (error) => logError("a promise was rejected and not handled", error));
  process.on("uncaughtException", (error) => logError("an error was not caught", error));
  watchdog.startHeartbeat(timeoutMs);
  process.send?.(port);
  // Find out whether the program has its own SIGTERM listeners. Count them before they run, because some remove
  // themselves. One listener is the runtime's.
  const cleanup = { isNeeded: false };
  process.prependOnceListener("SIGTERM", () => void (cleanup.isNeeded = process.listenerCount("SIGTERM") > 1));
  await stopped;
  await finishWork(server, input);
  ownServers.unref();
  if (cleanup.isNeeded) await untilIdleOr(watchdog, after(CLEANUP_TIMEOUT_MS));
  return 0;
}

/** Reads the settings, and starts the watchdog. */
function startServerInput(logError: LogError): ServerInput {
  const timeoutMs = Number(runtimeVariable("timeoutMs") ?? DEFAULT_REQUEST_TIMEOUT_MS);
  const localPort = runtimeVariable("localPort");
  const port = Number(localPort ?? FUNCTION_PORT);
  return {
    hostname: localPort === undefined ? "0.0.0.0" : "127.0.0.1",
    port,
    timeoutMs,
    maxBodyBytes: Number(runtimeVariable("maxBodyBytes") ?? DEFAULT_MAX_BODY_BYTES),
    addressPool: runtimeVariable("addressPool"),
    assets: openAssets(process.env),
    otherVersions: openOtherVersions(process.env),
    isWorker: workerSettings() !== undefined,
    watchdog: WatchdogSharedState.startWatchdog({ port, timeoutMs, loadTimeoutMs: LOAD_TIMEOUT_MS }),
    background: createBackgroundTasks(logError, localPort !== undefined),
    logError,
    setTimer: (delayMs, run) => {
      const timer = setTimeout(run, delayMs);
      return () => clearTimeout(timer);
    },
  };
}

/**
 * Listens on the function's port. Requests go to the first of these that exists: `fetch` of the default export, a
 * server that the program has started, another exported handler, and a server that the program starts later. Returns
 * undefined if the program ends without any.
 */
async function startServer(
  input: ServerInput,
  exports: ModuleExports,
  handlers: Handlers,
  ownServers: OwnServers,
): Promise<FunctionServer | undefined> {
  const bunServers = ownServers.running.map(({ server }) => server);
  const own = exportsFetch(exports, bunServers) ? undefined : ownServers.choose();
  if (own !== undefined) return await startForOwnServer(input, own);
  const hasHandler = (handlers.fetch ?? handlers.routes) !== undefined;
  const nodeApp = hasHandler ? undefined : await findNodeApp(exports);
  if (nodeApp !== undefined) return await startForNodeApp(input, nodeApp, ownServers.firstStart);
  if (hasHandler || runtimeVariable("hasSchedule") !== undefined) {
    for (const key of findIgnoredOptions(exports)) input.logError(`'${key}' of the default export has no effect`);
    void ownServers.firstStart.then(({ requestedPort }) =>
      input.logError(`requests go to the exported handler, not to the server on port ${requestedPort}`),
    );
    return serveHandlers(input, handlers, readVariables(workerSettings()));
  }
  await untilIdleOr(input.watchdog, ownServers.firstStart);
  const lateServer = ownServers.choose();
  return lateServer === undefined ? undefined : await startForOwnServer(input, lateServer);
}

async function startForOwnServer(input: ServerInput, own: OwnServer): Promise<FunctionServer> {
  if (own.nodeServer !== undefined) return await startForNodeApp(input, await own.nodeServer);
  const maxBodyBytes = Number(runtimeVariable("maxBodyBytes") ?? own.options.maxRequestBodySize ?? input.maxBodyBytes);
  return serveOwnServer({ ...input, maxBodyBytes }, own);
}

async function startForNodeApp(input: ServerInput, app: NodeApp, late?: Promise<OwnServer>): Promise<FunctionServer> {
  const { serveNodeApp } = await import("./node-server.ts");
  return await serveNodeApp(input, app, Promise.resolve(late?.then(({ nodeServer }) => nodeServer)));
}

/** Waits until `event` resolves, or until the program has nothing left to do. */
async function untilIdleOr(watchdog: WatchdogSharedState, event: Promise<unknown>): Promise<void> {
  const idle = new Promise((resolve) => void process.once("beforeExit", resolve));
  await watchdog.whileUnreferenced(() => Promise.race([event, idle]));
}

function hasScheduledHandler({ scheduled }: Handlers, logError: LogError): boolean {
  if (scheduled === undefined)
    logError(
      "the function cannot start: its default export has no scheduled handler. Write export default { scheduled(event) { … } }",
    );
  return scheduled !== undefined;
}

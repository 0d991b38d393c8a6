// Implements the runtime for serverless functions: `davit run-function FOLDER` loads a bundle, then serves its `fetch`
// handler or calls its `scheduled` handler once. It is PID 1 in a function's container, and `davit function dev` runs
// it on the user's machine.

import { DEFAULT_REQUEST_TIMEOUT_MS, FUNCTION_PORT, RUNTIME_VARIABLES } from "../../../src/core/model/function.ts";
import { type Handlers, loadHandlers, unpackBundle } from "./bundle.ts";
import { BackgroundTasks, createHandler, type LogError } from "./handler.ts";
import { WatchdogSharedState } from "./watchdog-shared-state.ts";
import { clientAddressOf, originalRequestOf } from "./client-request.ts";

/**
 * Timeout for loading the bundle. It must be under one minute, because after a minute davit treats a task as ready even
 * if it is not listening on its port.
 */
const LOAD_TIMEOUT_MS = 30_000;
/** Options of Bun.serve that a default export may contain. davit ignores them and uses its own values. */
const SERVER_OPTIONS = ["port", "hostname", "tls", "unix", "routes", "error", "idleTimeout", "maxRequestBodySize"];
/**
 * Matches the lines to remove from an error's text: stack frames inside davit, and the code excerpt (its line numbers
 * refer to the bundle).
 */
const INTERNAL_ERROR_LINES = /^(?: *\d+ \|.*| *\^| +at .*workers\/agent\/function\/.*)\n/gm;
const SIGTERM_EXIT_CODE = 143;

/** Resolves with the exit code. */
export async function runFunction([bundleFolder = ".", ...command]: readonly string[]): Promise<number> {
  let folder = bundleFolder;
  const logError: LogError = (text, ...errors) => {
    const errorTexts = errors.map((error) =>
      Bun.inspect(error).replaceAll(INTERNAL_ERROR_LINES, "").replaceAll(`${folder}/`, "").trimEnd(),
    );
    console.error(["davit", text, ...errorTexts].join(": "));
  };
  if (command.length > 0) logError(`the command '${command.join(" ")}' has no effect on a function`);
  // PID 1 ignores signals for which it has no handler
  const stopped = new Promise<void>((resolve) => void process.once("SIGTERM", () => resolve()));
  try {
    folder = unpackBundle(bundleFolder);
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

async function runScheduled(folder: string, logError: LogError): Promise<number> {
  const handlers = await loadHandlers(folder);
  if (!hasRequiredHandler(handlers, true, logError)) return 1;
  const background = new BackgroundTasks(logError);
  const event = { scheduledTime: Number(runtimeVariable("dueAtMs")), cron: runtimeVariable("cron") ?? "" };
  try {
    await handlers.scheduled?.(event, { ...process.env }, background.context);
  } catch (error) {
    logError("scheduled failed", error);
    return 1;
  }
  return (await background.finish()) ? 0 : 1;
}

async function serve(folder: string, logError: LogError, stopped: Promise<void>): Promise<number> {
  const timeoutMs = Number(runtimeVariable("timeoutMs") ?? DEFAULT_REQUEST_TIMEOUT_MS);
  const localPort = runtimeVariable("localPort");
  const port = Number(localPort ?? FUNCTION_PORT);
  // exit if the parent process, `davit function dev`, is killed
  if (localPort !== undefined) process.once("disconnect", () => process.exit(0));
  const watchdog = WatchdogSharedState.startWatchdog({ port, timeoutMs, loadTimeoutMs: LOAD_TIMEOUT_MS });
  const handlers = await loadHandlers(folder);
  const hasSchedule = runtimeVariable("hasSchedule") !== undefined;
  if (!hasRequiredHandler(handlers, hasSchedule, logError)) return 1;
  if (handlers.scheduled !== undefined && !hasSchedule)
    logError("the 'scheduled' handler is not called: there is no schedule");
  // Skip array values. An app of the Hono framework has its own `routes` array, which is not a server option.
  const ignoredOptions = Object.entries(handlers).filter(
    ([key, value]) => SERVER_OPTIONS.includes(key) && !Array.isArray(value),
  );
  for (const [key] of ignoredOptions) logError(`'${key}' of the default export has no effect`);
  // one unhandled error must not abort the requests of other clients
  process.on("unhandledRejection", (error) => logError("a promise was rejected and not handled", error));
  process.on("uncaughtException", (error) => logError("an error was not caught", error));
  const background = new BackgroundTasks(logError);
  const setTimer = (delayMs: number, run: () => void): (() => void) => {
    const timer = setTimeout(run, delayMs);
    return () => clearTimeout(timer);
  };
  const handle = createHandler({ handlers, background, timeoutMs, logError, setTimer });
  const server: Bun.Server<unknown> = Bun.serve<unknown>({
    hostname: localPort === undefined ? "0.0.0.0" : "127.0.0.1",
    port,
    development: false,
    reusePort: false,
    // Only clients close idle connections. If the server closed one, it could lose a request that is in transit.
    idleTimeout: 0,
    websocket: handlers.websocket ?? { message: () => undefined },
    fetch: (request) => watchdog.trackRequest(server.requestIP(request), () => handle(request, env)),
  });
  const env = createFetchEnv(server);
  watchdog.startHeartbeat(timeoutMs);
  process.send?.(server.port);
  await stopped;
  await server.stop();
  await background.finish();
  return 0;
}

function hasRequiredHandler(handlers: Handlers, hasSchedule: boolean, logError: LogError): boolean {
  const name = hasSchedule ? "scheduled" : "fetch";
  if (typeof handlers[name] === "function") return true;
  const example = hasSchedule ? "scheduled(event) { … }" : "fetch(request) { … }";
  logError(`the function cannot start: its default export has no ${name} handler. Write export default { ${example} }`);
  return false;
}

/**
 * Builds the second argument of the `fetch` handler. Code for Cloudflare Workers expects environment variables there,
 * and code for Bun expects the server. The object therefore has both the variables and server methods.
 */
function createFetchEnv(server: Bun.Server<unknown>): object {
  const methods: Pick<typeof server, "upgrade" | "requestIP" | "publish"> = {
    upgrade: (request, ...options) => server.upgrade(originalRequestOf(request), ...options),
    requestIP: (request) =>
      clientAddressOf(request, server.requestIP(originalRequestOf(request)), runtimeVariable("addressPool")),
    publish: server.publish.bind(server),
  };
  // the methods are not enumerable, so that `env` still lists only variables
  const properties = Object.entries(methods).map(([name, value]) => [name, { value }]);
  return Object.defineProperties({ ...process.env }, Object.fromEntries(properties));
}
